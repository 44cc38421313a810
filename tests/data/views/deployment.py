"""The runner where users run it: with few permissions, under Prometheus, and beside Apache Kafka."""

import re
import shlex
import types

import pytest

from tests.harness.broker import REPOSITORY, Broker
from tests.harness.checks import wait_until
from tests.harness.clusters import SECONDS_MAX
from tests.harness.commands import yeoul
from tests.harness.console.web import Browser
from tests.harness.erasures import erase_json, receipt
from tests.harness.ports import reserve_port
from tests.harness.security.acls import guarded_broker
from tests.harness.security.settings import jaas, write_settings
from tests.harness.sql_shell import Shell
from tests.harness.views import Views, produce, query

pytestmark = pytest.mark.yeoul_only

SELECTS = {
    "sold": "select item, sum(units) as units from sales group by all",
    "revenue": "select s.item, s.units * p.price as revenue from sold s join prices p on p._key = s.item",
}


def open_shop(broker):
    for words in ["sales"], ["prices", "--config=cleanup.policy=compact"]:
        yeoul("topics", "create", *words, "--bootstrap-server", broker.bootstrap)
    produce(broker, "prices", {"price": 3}, key="pen")
    produce(broker, "sales", {"item": "pen", "units": 2}, key="alice")
    produce(broker, "sales", {"item": "pen", "units": 5}, key="bob")


def test_the_acls_that_check_prints_suffice_for_steps_a_changed_query_and_an_erasure(tmp_path):
    login = {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.jaas.config": jaas("PLAIN", username="alice", password="alice-secret"),
    }
    as_alice = ["--command-config", write_settings(tmp_path / "alice.properties", login)]
    with guarded_broker(tmp_path) as broker:
        open_shop(broker)
        as_admin = Views(broker, "shop", SELECTS)
        listener = types.SimpleNamespace(home=broker.home, bootstrap=f"127.0.0.1:{broker.login_port}")
        views = Views(listener, "shop", SELECTS, *as_alice)
        views.run("run", *as_alice, code=1)

        for line in re.findall(r"^ *yeoul (acls .*)", as_admin.run("check").stdout, re.MULTILINE):
            yeoul(*shlex.split(line.replace("User:NAME", "User:alice")))
        wait_until(lambda: views.run("check", *as_alice, code=None).returncode == 0, SECONDS_MAX, "the ACLs apply")

        with views:
            produce(broker, "sales", {"item": "pen", "units": 10}, key="carol")
            as_admin.wait_until_current()
            assert as_admin.rows("revenue") == [{"item": "pen", "revenue": "51"}]
            views.stop()

        views.write(SELECTS | {"sold": "select item, max(units) as units, count(*) as n from sales group by all"})
        with views:
            assert as_admin.rows("revenue") == [{"item": "pen", "revenue": "30"}]

            (erasure,) = erase_json(broker, "--topic", "sales", "--key", "carol", "--execute")["erasures"]
            wait_until(lambda: receipt(broker, erasure["id"]).get("state") == "complete", SECONDS_MAX, "a receipt", 0.2)
            assert as_admin.rows("revenue") == [{"item": "pen", "revenue": "15"}]
            assert "authoriz" not in views.messages().lower()


def test_the_runner_has_the_metrics_of_the_alerts_and_of_the_manual(cluster):
    cluster.create_topic("measured")
    produce(cluster, "measured", {"n": 1})
    port = reserve_port()
    browser = Browser(types.SimpleNamespace(http_port=port))
    selects = {"measured_count": "select n, count(*) as records from measured group by all"}

    def metrics():
        return dict(re.findall(r"^(yeoul_views_\w+) (.*)", browser.get("/metrics").body.decode(), re.MULTILINE))

    with Views(cluster, "measured", selects, f"--metrics=127.0.0.1:{port}"):
        found = wait_until(lambda: "yeoul_views_age_seconds" in (it := metrics()) and it, SECONDS_MAX, "an age")
        for check in "live", "ready":
            assert browser.get(f"/health/{check}").json() == {"status": check}

    def names_in(path):
        return set(re.findall(r"yeoul_views_\w+", (REPOSITORY / path).read_text()))

    assert names_in("docs/reference/metrics.md") == set(found)
    assert set() < names_in("examples/monitoring/alerts.yml") <= set(found)
    assert found["yeoul_views_standby"] == "0"
    assert int(found["yeoul_views_steps_total"]) > 0


@pytest.mark.nightly
def test_views_follow_the_committed_records_of_apache_kafka_through_kills(own_cluster, tmp_path):
    with Broker(tmp_path / "source", "apache-kafka", {"transaction.state.log.num.partitions": 1}) as source:
        open_shop(source)
        till = Shell(source).producer(**{"transactional.id": "till", "log_level": 0})
        till.init_transactions(SECONDS_MAX)
        for units, end in (100, till.abort_transaction), (10, till.commit_transaction):
            till.begin_transaction()
            till.produce("sales", f'{{"item": "pen", "units": {units}}}')
            till.flush(SECONDS_MAX)
            end(SECONDS_MAX)

        with Views(own_cluster, "shop", SELECTS, "--source", source.bootstrap) as views:

            def has_revenue(revenue):
                expected = [{"item": "pen", "revenue": str(revenue)}]
                wait_until(lambda: views.rows("revenue") == expected, SECONDS_MAX, f"the revenue is {revenue}", 0.2)

            has_revenue(51)

            views.kill()
            produce(source, "sales", {"item": "pen", "units": 3})
            views.start()
            has_revenue(60)

            source.kill()
            source.restart()
            produce(source, "prices", {"price": 5}, key="pen")
            produce(source, "sales", {"item": "pen", "units": 1}, {"item": "ink", "units": 4})
            has_revenue(105)

            views.wait_until_current()
            assert views.rows("sold") == query(source, SELECTS["sold"])

        topics = yeoul("topics", "--list", "--exclude-internal", "--bootstrap-server", source.bootstrap).stdout
        assert sorted(topics.split()) == ["prices", "sales"]
