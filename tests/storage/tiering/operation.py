"""The feature, the default store, and the figures for operators."""

import pytest

from tests.harness.broker import yeoul_binary
from tests.harness.commands import yeoul
from tests.harness.console.web import Browser
from tests.harness.layouts import on
from tests.harness.logs import spawn_logged
from tests.harness.tier.histories import History
from tests.storage.tiering.layouts import ONE_BROKER, SINGLE, Layout

pytestmark = pytest.mark.nightly

FEATURE, KAFKA = "yeoul.tier.version", "apache-kafka"
STORE_SETTINGS = ("remote.log.storage.system.enable", "rsm.config.url")
NO_STORE = {"remote.log.storage.system.enable": "false"}


def create(cluster, name, code=0):
    flags = ["--replica-assignment", 1, "--config", "remote.storage.enable=true"]
    done = cluster.yeoul("topics", "--create", "--topic", name, *flags, code=code)
    return done.stdout + done.stderr


def metric(node, name):
    lines = Browser(node).get("/metrics").body.decode().splitlines()
    return next(float(line.split()[-1]) for line in lines if line.startswith(name))


def disables_feature(node):
    done = yeoul("features", "--bootstrap-server", node.bootstrap, "disable", "--feature", FEATURE, code=None)
    return done.returncode == 0


@on(Layout("operation, feature", ONE_BROKER))
def test_only_an_apache_kafka_node_prevents_the_first_tiered_topic(cluster):
    """An Apache Kafka node prevents the first tiered topic, but neither a stopped node nor a controller without a
    store does.
    """
    cluster.controllers[0].extra |= NO_STORE
    cluster.restart()

    guest = cluster.add(kind=KAFKA, extra=NO_STORE)
    cluster.start()
    guest.stop()
    assert "Apache Kafka" in create(cluster, "first", code=1), "the refusal does not name Apache Kafka"

    guest.extra = {}
    cluster.replace(guest.id, "yeoul")
    guest.stop()
    assert [FEATURE in create(cluster, name) for name in ("first", "second")] == [True, False]
    cluster.until(lambda: FEATURE in cluster[1].log.read_text(), "the log names the feature")
    assert FEATURE in cluster.yeoul("migrate", "check", "--to", KAFKA, code=1).stdout, (
        "migrate check does not name the feature"
    )

    topic = History(cluster, "gone", [1]).add().wait_until_only_in_tier()
    cluster.yeoul("topics", "--delete", "--topic", topic.name)
    cluster.until(lambda: not topic.objects(), "a broker deletes the objects")


@on(Layout("operation, figures", SINGLE))
def test_the_console_the_metrics_and_yeoul_status_show_the_tier(cluster):
    """The console, the metrics and yeoul status show the tier, and a broker that has lost its settings."""
    node = cluster[1]
    topic = History(cluster, "shown").add().wait_until_only_in_tier()
    size = sum((cluster.store.path / key).stat().st_size for key in topic.objects(".log"))

    def shown(*keys):
        return tuple(map(Browser(node).get("/api/v1/topics/shown").json().get, keys))

    cluster.until(
        lambda: shown("tier") == ({"local_bytes": 0, "tiered_bytes": size, "waiting_since_ms": None},),
        "the console shows the tier",
    )
    assert shown("size_bytes", "messages") == (size, topic.count)
    names = (
        "kafka_server_brokertopicmetrics_remotelogsizebytes",
        'kafka_log_log_logstartoffset{topic="shown"',
        "yeoul_tier_failing",
    )
    assert [metric(node, name) for name in names] == [size, 0, 0]

    settings, node.extra = node.extra, node.extra | NO_STORE
    cluster.restart()
    topic.add()
    assert metric(node, "yeoul_tier_failing") == 1
    status = yeoul("status", "--bootstrap-server", node.bootstrap, code=None).stdout
    for text in (status, Browser(node).get("/").text, node.log.read_text()):
        assert "rsm.config.url" in text, f"the missing setting is not named in: {text}"

    node.extra = settings
    cluster.restart()
    topic.wait_until_only_in_tier().check_records()


@on(Layout("operation, default", SINGLE))
def test_a_single_node_without_a_properties_file_has_a_store(cluster):
    """A single node without a properties file has a store, which is gone before Apache Kafka takes over."""
    node = cluster[1]

    def spawn():
        overrides = [
            f"--override={key}={value}" for key, value in node.properties().items() if key not in STORE_SETTINGS
        ]
        node.process = spawn_logged([yeoul_binary(), "server", "--data", node.data, *overrides], node.log)

    node.spawn, folder = spawn, node.data / "yeoul.tier"
    cluster.restart()
    assert not folder.exists()

    topic = History(cluster, "default").add().wait_until_only_in_tier()
    cluster.replace(1, "yeoul")
    topic.check_records()
    assert any(folder.rglob("*.log"))
    assert not disables_feature(node)

    topic.configure({"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"})
    cluster.until(lambda: disables_feature(node), "the feature is disabled")

    start = topic.count
    topic.add()
    del node.spawn
    node.extra |= NO_STORE
    cluster.replace(1, KAFKA)
    topic.check_records(start)
