"""Kappa and the reservation service lose all three nodes under load. After the restore, both continue without a replay."""

import contextlib
import importlib
import os
import shutil
import tempfile
from pathlib import Path

import pytest

from tests.harness.broker import REPOSITORY, yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.clusters import COMBINED
from tests.harness.isolation import read_committed
from tests.harness.tier.clusters import Directory, TieredCluster
from tests.harness.tier.restores import PROPERTIES, check_needs_no_reset, restore

REQUESTS, HISTORY, PORTION = 100_000, 2_000, 100


def start_shop(nodes, folder, cleanup):
    main = importlib.import_module("runner.main")
    supervisor = main.Supervisor(folder)
    cleanup.callback(supervisor.stop_all)
    tools = main.Tools(supervisor)
    with main.locked_cache():
        tools.install(["kappa"], True)
    cluster = main.Cluster(supervisor, yeoul_binary(), nodes.bootstrap, None, False)
    shop = main.Scenario(main.Site(supervisor, tools, cluster, cleanup, REQUESTS), ["kappa"], REQUESTS, True)
    shop.start(HISTORY)
    shop.compare("before the loss")
    return shop


def lose_under_load(nodes, shop):
    producer = shop.producer()

    def send_and_check():
        producer.send(shop.requests[shop.sent : shop.sent + PORTION])
        shop.sent += PORTION
        return shop.architectures[0].progress(1) > 5 * HISTORY

    wait_until(send_and_check, 300, "kappa follows the load", pause=0.2)
    nodes.kill()
    for process in (producer.process, shop.service, shop.architectures[0].job):
        process.stop()
    nodes.lose_all_disks()


@pytest.mark.nightly
@pytest.mark.area("restore")
def test_kappa_loses_all_nodes_under_load_and_has_the_exact_stock_of_the_restored_orders(monkeypatch):
    """Kappa loses all nodes under load, and has the exact stock of the restored orders without a replay."""
    # The example is a program, not a package.
    monkeypatch.syspath_prepend(REPOSITORY / "examples" / "inventory")

    with contextlib.ExitStack() as cleanup:
        home = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="yeoul-inventory-")))
        os.chmod(home, 0o755)
        properties = PROPERTIES | {"yeoul.tier.backup.interval.ms": 5_000}
        nodes = cleanup.enter_context(
            TieredCluster(home / "nodes", [COMBINED] * 3, Directory(home, "store"), properties)
        )
        shop = start_shop(nodes, home, cleanup)
        lose_under_load(nodes, shop)
        check_needs_no_reset(restore(nodes, nodes.store))
        shutil.rmtree(home / "kafka-streams")
        # The database has totals from after the moment. Without its group, the sink copies the compacted answers again.
        (kappa,) = shop.architectures
        kappa.database.run("truncate kappa.results")
        nodes.yeoul("consumer-groups", "--delete", "--group", f"{shop.cluster.name('kappa-1')}-sink")
        shop.service.start()
        kappa.job.start()

        parse = importlib.import_module("runner.cluster").parse
        restored = sorted(
            parse(it.value())
            for it in read_committed(nodes.bootstrap, shop.site.requests_topic, shop.cluster.partitions)
        )
        assert len(restored) > HISTORY, f"only {len(restored)} requests have returned"
        assert restored == [shop.requests[number] for number in sorted({it.id for it in restored})]

        result = f"{len(restored):,} of {shop.sent:,} requests have returned"
        shop.events, shop.sent = importlib.import_module("reference").decisions(restored), len(restored)
        shop.compare("after the restore")
        shop.check_decisions()
        print(result)
