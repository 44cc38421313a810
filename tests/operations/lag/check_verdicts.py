"""Compares the verdicts of `yeoul status`, `yeoul lag` and the console with what real clients experience, for several users."""

import json
import os
import subprocess
import tempfile
import time
from contextlib import closing

from confluent_kafka import Consumer, Producer, TopicPartition

from tests.harness.broker import yeoul_binary
from tests.harness.checks import check, same, wait_until
from tests.harness.clusters import Cluster, Node
from tests.operations.console.web import Browser, add_console, basic, console_broker, wait_for_console
from tests.operations.lag.applications import SECONDS_MAX, Case, needs
from tests.operations.security.guarded import JAAS, Client, acl, add_logins

# The topics that decide each user's verdict. Bob monitors the cluster, and carol has no permission.
TOPICS = {"admin": ["orders", "single"], "bob": ["orders", "single"], "alice": ["orders"], "carol": []}
ACLS = [acl("bob", "DESCRIBE", "CLUSTER"), acl("alice", "DESCRIBE", "TOPIC", "orders")]
# The name, the fault, its nodes, and the topics that still work.
SHORT_OUTAGES = [("no outage", None, [], {"orders", "single"}), ("two killed nodes", Node.kill, [2, 3], set())]
LONG_OUTAGES = [
    ("a killed node", Node.kill, [2], {"orders", "single"}),
    ("a killed only replica", Node.kill, [3], {"orders"}),
    ("a stopped only replica", Node.stop, [3], {"orders"}),
    ("a paused node", Node.pause, [2], {"orders", "single"}),
    ("two paused nodes", Node.pause, [2, 3], set()),
]


def yeoul(node, user, *words, locale="C"):
    login = node.home / f"{user}.properties"
    login.write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=org.apache.kafka.common.security.plain."
        f'PlainLoginModule required username="{user}" password="{user}-secret";\n'
    )
    return subprocess.run(
        [yeoul_binary(), *words, "--bootstrap-server", f"127.0.0.1:{node.login_port}", "--command-config", login],
        capture_output=True,
        text=True,
        timeout=SECONDS_MAX,
        env={**os.environ, "LC_ALL": locale},
    )


def works(node, topic, seconds):
    """Whether a new producer writes a record with acks=all, and a new consumer reads it."""
    settings = {"bootstrap.servers": node.bootstrap, "log_level": 0}
    results = []
    producer = Producer({**settings, "acks": "all", "message.timeout.ms": seconds * 1000})
    producer.produce(topic, b"probe", partition=0, on_delivery=lambda *result: results.append(result))
    producer.flush(SECONDS_MAX)
    ((error, written),) = results
    if error:
        return False
    with closing(Consumer({**settings, "group.id": "probe", "enable.auto.commit": False})) as consumer:
        consumer.assign([TopicPartition(topic, 0, written.offset())])
        read = consumer.poll(seconds)
        return read is not None and read.value() == b"probe"


def verdicts(node, user):
    done = yeoul(node, user, "status", "--output", "json")
    verdict = json.loads(done.stdout)["clientsWork"] if done.stdout else done.stderr
    same(done.returncode, 0 if verdict is True else 1)
    overview = Browser(node, basic(user)).api("/overview")
    check(overview["clients_work"] or "consumers work" not in str(overview["problems"]), overview["problems"])
    return verdict, overview["clients_work"]


def outage(cluster, fault, ids, working):
    for node in cluster.nodes:
        if node.is_paused:
            node.resume()
    cluster.start().wait_until_in_sync()
    for node_id in ids:
        fault(cluster[node_id])
    same({topic for topic in TOPICS["admin"] if works(cluster[1], topic, 60 if topic in working else 1)}, working)
    for user, topics in TOPICS.items():
        truth = working >= set(topics) if topics else None
        cluster.until(
            lambda user=user, truth=truth: verdicts(cluster[1], user) == (truth, truth),
            f"{user} gets the verdict {truth}",
        )
    if not working:
        same(yeoul(cluster[1], "admin", "lag").returncode, 1)


def checklist(cluster):
    def checks(user="admin"):
        done = yeoul(cluster[1], user, "status", "--production", "--output", "json")
        same(done.returncode, 1)
        return {found["name"]: found for found in json.loads(done.stdout)["checks"]}

    failing = {
        name
        for name, found in checks().items()
        if found["passes"] is False and any(line.startswith("  ") for line in found["fix"])
    }
    same(failing - {"disk space"}, {"replicas", "racks", "logins", "topic creation", "store", "backup"})
    backup = yeoul(cluster[1], "admin", "backup", "--output", "json")
    same(
        (backup.returncode, {it["name"]: it["passes"] for it in json.loads(backup.stdout)["checks"]}),
        (1, {"store": False, "backup": False}),
    )
    same(yeoul(cluster[1], "alice", "backup").returncode, 1)
    check(not checks("alice") and "orders" not in str(checks("bob")), "the checklist shows too much")
    korean = yeoul(cluster[1], "admin", "status", locale="ko_KR.UTF-8").stdout
    check(
        "클라이언트가" in korean and "동기화된 파티션" in korean and "problems." not in korean,
        f"the summary is not Korean: {korean}",
    )


def outages(suite, home):
    cluster = Cluster(home, properties={"offsets.topic.num.partitions": 3})
    for node in cluster.nodes:
        node.extra = {"listener.name.users.plain.sasl.jaas.config": JAAS.replace(";", ' user_carol="carol-secret";')}
        add_console(add_logins(node))
    with cluster:
        wait_for_console(cluster[1])
        cluster.create_topic("orders", [[2, 3, 1]])
        cluster.create_topic("single", [[3]])
        with Client(cluster[1].port) as client:
            client.set_acls(*ACLS)
        suite.step("verdicts: the launch checklist", checklist, cluster)
        for step, table in ((suite.step, SHORT_OUTAGES), (suite.nightly_step, LONG_OUTAGES)):
            for name, *row in table:
                step(f"verdicts: {name}", outage, cluster, *row)


def start_groups(case, waits):
    """Starts a consumer for each group. `waits` gets the seconds for which its last record has waited."""

    def note(group, seconds=0):
        def work(record, stopping):
            waits[group] = time.monotonic() - float(record.value())
            needs(seconds)(record, stopping)

        return work

    def checkpoints(stopping):
        with closing(Consumer({**case.servers, "group.id": "checkpoints", "enable.auto.commit": False})) as consumer:
            consumer.assign([TopicPartition(case.name, 0, 0)])
            while not stopping.is_set():
                for record in consumer.consume(10, 0.2):
                    note("checkpoints")(record, stopping)
                    if record.offset() == 0:
                        consumer.commit(record, asynchronous=False)

    def write(stopping):
        case.write(1, "replay", str(time.monotonic()))
        stopping.wait(0.5)

    case.keep_writing(10, lambda _: {"timestamp": 0, "value": str(time.monotonic())})
    case.background(write)
    case.background(checkpoints)
    for group, topic, seconds, commit_ms in [
        ("rare", case.name, 0, 30_000),
        ("old-times", "replay", 0, 5000),
        ("slow", case.name, 0.35, 500),
    ]:
        case.member(note(group, seconds), {"group.id": group, "auto.commit.interval.ms": commit_ms}, topic=topic)


def groups():
    with console_broker(has_logins=True) as broker, Case(broker, "orders") as case, Client(broker.port) as client:
        client.set_acls(*ACLS, acl("alice", "DESCRIBE", "GROUP", "*"))
        for topic in (case.name, "replay"):
            case.create(1, topic)
        waits = {}
        start_groups(case, waits)
        wait_until(lambda: len(waits) == 4, SECONDS_MAX, "all consumers read")

        def compare(user):
            forecasts = {
                row["id"]: row["forecast"]["kind"] for row in Browser(broker, basic(user)).api("/groups")["groups"]
            }
            for group in json.loads(yeoul(broker, user, "lag", "--no-wait", "--output", "json").stdout)["groups"]:
                name = group["group"]
                if waits[name] < 3:
                    check(
                        group["cause"] in (None, "measuring") and forecasts.get(name) in (None, "keeps_up", "unknown"),
                        (group, forecasts),
                    )
                if waits[name] > 20:
                    check(
                        group["headline"].startswith(("slow falls behind", "slow is too slow"))
                        and forecasts[name] != "keeps_up",
                        group,
                    )
            return waits["slow"] > 65

        wait_until(
            lambda: all([compare("admin"), compare("alice")]), 3 * SECONDS_MAX, "the slow group is a minute behind", 2
        )
        problems = json.loads(yeoul(broker, "admin", "status", "--output", "json").stdout)["problems"]
        same({problem["facts"].get("group") for problem in problems} - {None}, {"slow"})
        check(
            "slow 그룹이 너무 느립니다" in yeoul(broker, "alice", "lag", "slow", locale="ko_KR.UTF-8").stdout,
            "the advice is not Korean",
        )
        report = case.until(lambda group: "--keep-key-order" in str(group["steps"]), "the backlog has lasted", "slow")
        check("has grown from 1 to" in case.follow(report, "--keep-key-order"), "the preview or the growth is wrong")


def run(suite):
    with tempfile.TemporaryDirectory(prefix="yeoul-verdicts-") as home:
        outages(suite, home)
    suite.nightly_step("verdicts: only the slow group gets a cause, and more partitions after a minute", groups)
