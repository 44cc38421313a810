"""Restores of a cluster with `yeoul.backup.enable=true`, also on bad days."""

import os
import shutil
import subprocess
import time
from pathlib import Path

import pytest

from tests.harness.broker import yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.clusters import COMBINED, SECONDS_MAX, WITH_WITNESS
from tests.harness.erasures import erase_offsets, files_below, receipt
from tests.harness.isolation import check_none_hangs, read_committed
from tests.harness.layouts import on
from tests.harness.mounts import small_tmpfs
from tests.harness.object_stores import SeaweedFs
from tests.harness.streams_messages import HEARTBEAT, joining, subtopology
from tests.harness.tier.clusters import TieredCluster, single_node
from tests.harness.tier.histories import UNTIERED, History
from tests.harness.tier.offsets import commit, committed
from tests.harness.tier.restores import (
    BACKUP,
    PROPERTIES,
    check_needs_no_reset,
    commands_of,
    rehearse,
    restore,
    restore_with_config,
)
from tests.harness.topics import LATEST
from tests.storage.tiering import total_loss
from tests.storage.tiering.layouts import AUTHORIZER, SINGLE, THREE, Layout
from tests.storage.tiering.recovery import OPEN_WITHOUT_ACLS

COMPACTED = UNTIERED | {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0, "delete.retention.ms": 0}
SLOW_STORE = Layout("restore, slow store", SINGLE, SeaweedFs, PROPERTIES)


def wait_for_copy(cluster, *topics, **expected):
    ends = {(topic.name, 0): topic.offset(LATEST) for topic in topics}

    def is_stored():
        report, found = rehearse(cluster, "--accept-data-loss")
        return (
            report
            and all(found.get(key, -1) >= end for key, end in ends.items())
            and all(report[key] == value for key, value in expected.items())
        )

    cluster.wait_for_point()
    wait_until(is_stored, SECONDS_MAX, f"the backup has {ends} and {expected}", pause=0.5)


def wait_for_omission(cluster, partition):
    """Waits until the restore point lacks exactly this partition."""
    cluster.wait_for_point()
    cluster.until(
        lambda: restore(cluster, cluster.store, "--dry-run", "--accept-data-loss")["offMoment"] == [partition],
        f"the point omits {partition}",
    )


def follow_steps(report, folder):
    """Runs the printed commands of Yeoul in a shell."""
    environment = os.environ | {"PATH": f"{Path(yeoul_binary()).resolve().parent}:{os.environ['PATH']}"}
    for command in (command for command in commands_of(report) if command.startswith("yeoul ")):
        done = subprocess.run(
            ["bash", "-c", command], cwd=folder, env=environment, capture_output=True, text=True, timeout=SECONDS_MAX
        )
        assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"


def state_of(topic):
    """{key: (offset, value)} without the deleted keys."""
    newest = {it.key(): (it.offset(), it.value()) for it in read_committed(topic.cluster.bootstrap, topic.name)}
    return {key: record for key, record in newest.items() if record[1] is not None}


def contents(store):
    return {path: path.read_bytes() for path in files_below(store.path)}


@on(
    Layout("restore", SINGLE, properties=PROPERTIES),
    at_night=[
        Layout("restore, S3 cluster", THREE, SeaweedFs, PROPERTIES),
        Layout("restore, witness", WITH_WITNESS, properties=PROPERTIES),
    ],
)
def test_a_compacted_topic_returns_with_its_offsets_and_only_with_its_committed_keys(cluster):
    """A compacted topic returns with its offsets, without deleted keys and without aborted or open transactions."""
    stock = History(cluster, "stock", configs=COMPACTED).add(100)
    orders = History(cluster, "orders", configs=UNTIERED).add()
    producer = cluster.transactional_producer("stock")
    for key, end in (("k0", producer.commit_transaction), ("k1", producer.abort_transaction)):
        producer.begin_transaction()
        producer.produce("stock", None, key)
        stock.send(producer, 5, key="k2")
        end(SECONDS_MAX)
    stock.add(200, key="k3")
    cluster.until(
        lambda: next(read_committed(cluster.bootstrap, "stock")).offset() > 0, "the cleaner removes the deleted key"
    )
    expected = state_of(stock)
    producer.begin_transaction()
    stock.send(producer, 5, key="k4")
    commit(cluster, "orders", 50)
    wait_for_copy(cluster, stock, orders, groups=1)
    cluster.kill()

    # The new cluster takes the setting from the backup.
    with TieredCluster(f"{cluster.home}/new", [node.roles for node in cluster.nodes], cluster.store) as new:
        stock.cluster = orders.cluster = new
        report, _ = restore_with_config(new)
        assert state_of(stock) == expected
        assert len(expected) == 99
        assert committed(new, "orders")[0] == 50
        check_needs_no_reset(report)
        check_none_hangs(new, "stock")
        orders.add().check_records()

        (erasure_id,) = erase_offsets(orders.leader(), "orders", [0])
        new.until(
            lambda: "restored from the backup" in str(receipt(orders.leader(), erasure_id)),
            "the receipt names the source",
        )

        if len(new.brokers) > 1:
            new.wait_until_in_sync()
            stock.leader().stop()
            assert state_of(stock) == expected


@pytest.mark.nightly
@on(Layout("restore, running clients", SINGLE, properties=PROPERTIES | AUTHORIZER))
def test_the_printed_steps_replace_a_topic_that_a_client_has_created_and_set_the_passwords(cluster):
    """The printed steps replace a topic that a client has created, set the passwords, and stay done after a
    repetition.
    """
    orders = History(cluster, "new.orders", configs=UNTIERED).add()
    cluster.yeoul("configs", "--alter", "--user", "the shop", "--add-config", "SCRAM-SHA-512=[password=secret]")
    # The new cluster rejects the ACL, so its restore always fails, and never becomes final.
    cluster.yeoul("acls", "--add", "--allow-principal", "User:shop", "--topic", "other")
    commit(cluster, orders.name, 50)
    wait_for_copy(cluster, orders, groups=1, acls=1)
    cluster.kill()

    with single_node(cluster, "new", BACKUP | {"auto.create.topics.enable": "true"}) as new:
        orders.cluster = new
        orders.send(new.producer(), 1, key="early")
        new.create_topic("new-orders", partitions=1)
        report = restore(new, cluster.store, code=1)
        assert "firewall" in report["steps"][0]["text"], str(report)
        follow_steps(report, new.home)
        assert "early" in Path(new.home, "new.orders.txt").read_text(), "the new record was not saved"

        report = restore(new, cluster.store, code=1)
        assert committed(new, orders.check_records().name)[0] == 50
        follow_steps(report, new.home)
        assert "SCRAM-SHA-512" in new.yeoul("configs", "--describe", "--user", "the shop").stdout, (
            "the user has no password"
        )

        commit(new, orders.name, 0)
        restore(new, cluster.store, code=1)
        assert committed(new, orders.name)[0] == 0
        assert new.yeoul("topics", "--list", "--exclude-internal").stdout.split() == ["new-orders", "new.orders"]


@pytest.mark.nightly
@on(Layout("restore, early offsets", SINGLE, properties=PROPERTIES))
def test_an_early_commit_fails_the_restore_until_the_printed_command_replaces_it(cluster):
    """An early commit fails the restore until the printed command replaces it, a reservation comes last, and a
    repetition notices a newer backup.
    """
    orders = History(cluster, "orders", configs=UNTIERED).add()
    commit(cluster, "orders", 50)
    reservation = ["--group", "billing", "--owner", "payments", "--client-id", "invoicer"]
    cluster.yeoul("consumer-groups", "--reserve", "--adopt", *reservation)
    History(cluster, "after-the-reservation", configs=UNTIERED)
    wait_for_copy(cluster, orders, groups=1, topics=2)

    with single_node(cluster, "new") as new:
        # This member keeps the first run from committing.
        join = joining("billing", "early", [subtopology("0", ["orders"])])
        new[1].ask("FindCoordinator", 3, {"key": "billing"})
        new.until(lambda: not new[1].ask(HEARTBEAT, 0, join)["error_code"], "the member joins")
        restore(new, cluster.store, code=1)
        new[1].ask(HEARTBEAT, 0, {"group_id": "billing", "member_id": "early", "member_epoch": -1})

        commit(new, "orders", 200)
        follow_steps(restore(new, cluster.store, code=1), new.home)
        restore(new, cluster.store)
        assert committed(new, "orders") == (50, "note")
        assert "invoicer" in new.yeoul("configs", "--describe", "--group", "billing").stdout, (
            "the reservation is missing"
        )

        wait_for_copy(cluster, orders.add(1))
        assert "the restore point of topic `orders`" in str(restore(new, cluster.store, code=1)["problems"]), (
            "the new record passes for restored"
        )


@pytest.mark.nightly
@on(Layout("restore, changed source", SINGLE, properties=PROPERTIES | AUTHORIZER))
def test_a_repetition_names_the_settings_quotas_acls_and_erasures_that_the_source_has_changed(cluster):
    orders = History(cluster, "orders", configs=UNTIERED).add(10)
    wait_for_copy(cluster, orders)

    with single_node(cluster, "new") as new:
        for _ in range(2):
            restore(new, cluster.store)

        orders.configure({"max.message.bytes": "123456"})
        cluster.yeoul("configs", "--alter", "--broker-defaults", "--add-config", "log.retention.ms=999999999999999")
        cluster.yeoul("configs", "--alter", "--user", "guest", "--add-config", "producer_byte_rate=1000")
        cluster.yeoul("acls", "--add", "--deny-principal", "User:guest", "--topic", "secrets")
        erase_offsets(orders.leader(), "orders", [3])
        wait_for_copy(cluster, orders, erasures=1)

        for _ in range(2):
            parts = [it.split(":")[0] for it in restore(new, cluster.store, code=1)["problems"]]
            assert parts == ["settings", "quotas", "ACLs", "erasures", "settings of topic `orders`"]
        restore(new, cluster.store, "--accept-data-loss")


@pytest.mark.nightly
@on(Layout("restore, streams", SINGLE, properties=PROPERTIES))
def test_the_offsets_of_a_streams_group_return_with_its_state(cluster):
    """The offsets of a streams group return with its state, and a member can join without a reset."""

    def heartbeat(fields):
        cluster[1].ask("FindCoordinator", 3, {"key": "billing"})
        cluster.until(
            lambda: not cluster[1].ask(HEARTBEAT, 0, fields)["error_code"], "the coordinator accepts the heartbeat"
        )

    orders = History(cluster, "orders", configs=UNTIERED).add()
    state = History(cluster, "billing-sums-changelog", configs=COMPACTED).add()
    join = joining("billing", "first", [subtopology("0", ["orders"], changelogs=[state.name])])
    heartbeat(join)
    heartbeat({"group_id": "billing", "member_id": "first", "member_epoch": -1})
    commit(cluster, "orders", 50)
    assert "billing" in cluster.yeoul("streams-groups", "--list").stdout, "the group has another type"
    wait_for_copy(cluster, orders, state, groups=1)

    cluster.lose_all_disks()
    report = restore(cluster, cluster.store)

    state.check_records()
    assert committed(cluster, "orders")[0] == 50
    check_needs_no_reset(report)
    assert "state.dir" in str(report["steps"])
    heartbeat(join)
    assert committed(cluster, "orders")[0] == 50


@pytest.mark.nightly
@on(Layout("restore, lost state", SINGLE))
def test_a_topic_without_a_copy_fails_the_command_and_a_step_warns_of_the_lost_state(cluster):
    """A topic without a copy fails the command, the groups get their offsets, and a step warns of the lost state."""
    orders = History(cluster, "orders").add()
    History(cluster, "billing-sums-changelog", configs=COMPACTED).add()
    commit(cluster, "orders", 50)
    wait_for_copy(cluster, orders, topics=2, groups=1)

    cluster.lose_all_disks()
    for _ in range(2):
        assert len(restore(cluster, cluster.store, code=1)["losses"]) == 1

    report = restore(cluster, cluster.store, "--accept-data-loss")
    assert committed(cluster, orders.check_records().name)[0] == 50
    assert "had no copy also needs a reset" in str(report["steps"]), str(report)


@pytest.mark.nightly
@on(Layout("restore, unfinished", SINGLE))
def test_an_unfinished_first_copy_fails_the_restore(cluster):
    stock = History(cluster, "stock", configs=COMPACTED).add(100, key="same").add(400, padding_bytes=50_000)
    cluster.until(lambda: next(read_committed(cluster.bootstrap, "stock")).offset() > 0, "the log has a gap")
    cluster.yeoul(
        "configs", "--alter", "--broker-defaults", "--add-config", "remote.log.manager.copy.max.bytes.per.second=1000"
    )
    stock.configure(BACKUP)
    cluster.until(lambda: stock.objects(".manifest"), "the copy begins")
    wait_for_omission(cluster, "stock-0")

    cluster.lose_all_disks()
    report = restore(cluster, cluster.store, code=1)

    assert "first copy is unfinished" in str(report["problems"]), str(report)
    assert not report["topics"], str(report)


@pytest.mark.nightly
@on(Layout("restore, refusals", SINGLE, properties=PROPERTIES))
def test_a_wrong_address_a_missing_permission_a_small_disk_and_damage_each_get_an_error(cluster):
    """A wrong address, a missing permission, a small disk and damage each get an error, and the source stays
    unchanged.
    """

    def fails(new, text, url=cluster.store.url):
        said = new.yeoul("backup", "restore", "--from", url, code=1).stderr
        assert text in said, said
        assert "stock" not in new.yeoul("topics", "--list").stdout, said

    stock = History(cluster, "stock", configs=COMPACTED).add(1500, padding_bytes=50_000)
    wait_for_copy(cluster, stock)
    cluster.until(lambda: len(stock.objects(".index")) > 3, "the store has several objects")
    cluster.kill()
    key = stock.objects(".log")[0]
    damaged = cluster.store.path / key
    damaged.write_bytes(damaged.read_bytes().replace(b"....", b"..!.", 1))
    source = contents(cluster.store)

    small = single_node(cluster, "small")
    with small_tmpfs(small[1].data, 64), small:
        fails(small, "the disk of broker 1 is too small")

    with single_node(cluster, "secured", OPEN_WITHOUT_ACLS) as new:
        new.yeoul("acls", "--add", "--allow-principal", "User:admin", "--cluster", "--operation", "Alter")
        fails(new, "Alter")

    with single_node(cluster, "new") as new:
        fails(new, "/typo", f"{cluster.store.url}/typo")
        fails(new, key)
        assert "deleted keys" in str(restore(new, cluster.store, "--accept-data-loss")["missing"]), (
            "the report hides the effect"
        )
        stock.cluster = new
        stock.check_records(int(Path(stock.objects(".log")[0]).name[:20]))

    assert contents(cluster.store) == source, "the source has changed"


@pytest.mark.nightly
@on(Layout("restore, interrupted", SINGLE, properties=PROPERTIES))
def test_a_restore_continues_after_kills_of_the_command_and_of_the_broker(cluster):
    topics = [
        History(cluster, name, configs=configs).add(600, padding_bytes=50_000)
        for name, configs in (("stock", COMPACTED), ("orders", UNTIERED))
    ]
    wait_for_copy(cluster, *topics)
    cluster.kill()

    with single_node(cluster, "new") as new:
        source = ["--from", cluster.store.url]
        command = [yeoul_binary(), "backup", "restore", *source, "--bootstrap-server", new.bootstrap]
        for has_begun in (
            lambda: any(key.endswith(".log") for key in new.store.keys()),
            lambda: any(new[1].data.glob("stock-0*")),
        ):
            with subprocess.Popen(command, stdout=subprocess.DEVNULL) as running:
                new.until(has_begun, "the next phase begins")
                running.kill()
            new.restart()
        restore(new, cluster.store)

        # The replicas must not need either store.
        shutil.rmtree(cluster.store.path)
        new.store.path.rename(new.store.path.with_name("hidden"))
        for topic in topics:
            topic.cluster = new
            topic.check_records()


@pytest.mark.nightly
@on(SLOW_STORE)
def test_an_idle_topic_causes_no_uploads(cluster):
    stock = History(cluster, "idle", configs=COMPACTED).add()
    busy = History(cluster, "busy", configs=UNTIERED)
    wait_for_copy(cluster, stock)
    folder, requests = stock.objects()[0].split("/")[1], cluster[1].link.requests

    def uploads_after(intervals):
        for _ in range(intervals):
            wait_for_copy(cluster, busy.add(1))
        return [line for line in requests if line.startswith(("PUT", "POST")) and folder in line]

    before = uploads_after(5)
    assert before, f"no request names {folder}"
    assert uploads_after(15) == before


@pytest.mark.nightly
@on(SLOW_STORE)
def test_the_command_waits_for_a_load_that_takes_longer_than_the_clients_timeout(cluster):
    stock = History(cluster, "stock", configs=COMPACTED).add(1500, padding_bytes=50_000)
    wait_for_copy(cluster, stock)
    cluster.kill()
    settings = Path(cluster.home, "client.properties")
    settings.write_text("default.api.timeout.ms=8000\nrequest.timeout.ms=8000")

    with TieredCluster(f"{cluster.home}/new", [COMBINED], cluster.store) as stock.cluster:
        stock.cluster[1].link.delay_seconds = 0.5
        source = ["--from", cluster.store.url, "--from-config", cluster[1].home / "server.properties"]
        begin = time.monotonic()
        stock.cluster.yeoul("backup", "restore", *source, "--command-config", settings)
        seconds = time.monotonic() - begin
        stock.check_records()

    assert seconds > 8, f"the load took only {seconds:.0f} s"


@pytest.mark.nightly
@on(Layout("restore, default timing", THREE, properties=BACKUP))
def test_with_the_default_intervals_the_backup_has_each_record_that_is_older_than_70_s(cluster):
    """With the default intervals, the backup always has each record that is older than 70 s."""
    for name, partitions, policy in (("orders", 3, "compact"), ("payments", 1, "delete"), ("quiet", 1, "compact")):
        cluster.create_topic(
            name,
            partitions=partitions,
            configs={"cleanup.policy": policy, "segment.bytes": 1 << (30 if name == "quiet" else 20)},
        )
    commit(cluster, History(cluster, "idle", configs=UNTIERED).add().name, 7)

    load = total_loss.Load(cluster)
    lost_at, age = total_loss.lose_under_load(cluster, load, 2 * total_loss.LOST_SECONDS_MAX)

    with TieredCluster(f"{cluster.home}/new", [node.roles for node in cluster.nodes], cluster.store, BACKUP) as new:
        _, ends = restore_with_config(new)
        total_loss.check_records(new, load, ends)
    age = max(age, load.check_ages(ends, lost_at))
    print(f"{sum(ends.values()):,} offsets; the store was at most {age:.0f} s behind")
