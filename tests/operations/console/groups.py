"""The pages, actions and JSON of groups."""

import re
import shlex
import subprocess
import tempfile
import time
import urllib.parse
from contextlib import closing

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.harness.broker import yeoul_binary
from tests.harness.checks import check, same, wait_until
from tests.harness.clusters import Cluster
from tests.harness.kafka_tools import KafkaTools
from tests.operations.console.members import Member, commit, connect, form_group
from tests.operations.console.web import SECONDS_MAX, Browser, add_console, console_broker
from tests.operations.security.guarded import Client, acl

MINUTE_MS, HOUR_MS = 60_000, 3_600_000
# Each partition of these topics has 10 messages. The first is an hour old, and they are a minute apart.
OLD_TOPICS = {"orders": 2, "refunds": 1, "busy": 4, "skewed": 2, "trimmed": 1, "short-lived": 1}
BEGIN_MS = int(time.time()) * 1000 - HOUR_MS
ODD_IDS = [
    "a/b c?d#e%2F",
    "<script>alert(1)</script>",
    "--all-groups",
    "it's $(id)",
    "주문 처리",
    "..",
    "line\nbreak",
    "long-" * 1000,
]
GROUP_AUTHORIZATION_FAILED = 30
GROUP_TOOL = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand"


class PatientBrowser(Browser):
    """Waits for a new sample before it reads. On a busy machine, the broker reuses a sample for some seconds."""

    def request(self, method, path, body=None, headers=None):
        if method == "GET" and not path.startswith("/login"):
            # A sample has the time of its end, so only the second one has surely begun after this call.
            self.await_sample()
            self.await_sample()
        return super().request(method, path, body, headers)

    def await_sample(self):
        send = super().request
        now_ms = int(time.time() * 1000)
        wait_until(
            lambda: send("GET", "/api/v1/groups?limit=1").expect(200).json()["sampled_ms"] > now_ms,
            SECONDS_MAX,
            "a new sample",
        )


class Setup:
    """A broker with the old topics, and its clients."""

    def __init__(self, broker):
        self.broker, self.browser = broker, PatientBrowser(broker)
        self.admin, self.producer = (kind({"bootstrap.servers": broker.bootstrap}) for kind in (AdminClient, Producer))
        retention = {"short-lived": {"retention.ms": 3 * HOUR_MS}}
        topics = [
            NewTopic(name, count, 1, config=retention.get(name, {"retention.ms": -1}))
            for name, count in {**OLD_TOPICS, "wide": 120}.items()
        ]
        for created in self.admin.create_topics(topics).values():
            created.result(SECONDS_MAX)
        for number in range(10):
            self.produce(
                {(topic, index): 1 for topic, count in OLD_TOPICS.items() for index in range(count)},
                BEGIN_MS + number * MINUTE_MS,
            )

    def produce(self, counts, timestamp_ms=0):
        for (topic, index), count in counts.items():
            for _ in range(count):
                self.producer.produce(topic, b"message", partition=index, timestamp=timestamp_ms)
        check(self.producer.flush(SECONDS_MAX) == 0, "the broker did not acknowledge all messages")

    def offsets(self, group):
        return committed(self.admin, group)

    def group_ids(self):
        return {group.group_id for group in self.admin.list_consumer_groups().result(SECONDS_MAX).valid}


def committed(admin, group):
    """The committed offsets, as librdkafka reads them."""
    found = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group].result(SECONDS_MAX)
    return {(row.topic, row.partition): row.offset for row in found.topic_partitions}


def orders(first, second):
    return {("orders", 0): first, ("orders", 1): second}


def run_command(line):
    """Runs a command of a page in a shell."""
    done = subprocess.run(
        ["bash", "-c", f'yeoul() {{ "$0" "$@"; }}; {line}', yeoul_binary()],
        capture_output=True,
        text=True,
        timeout=SECONDS_MAX,
    )
    check(done.returncode == 0, f"{line} failed: {done.stdout}{done.stderr}")


def command_of(answer):
    return answer.page.one("div", **{"class": "code"}).one("code").characters()


def no_groups_yet(setup):
    setup.browser.get("/groups").says("0 groups", "There are no groups yet")
    setup.browser.get("/groups/absent", 404).says("There is no group named “absent”")
    setup.browser.get("/topics/orders/groups").says("No group reads this topic")
    check("__consumer_offsets" not in setup.admin.list_topics().topics, "a page created a topic")


class Causes:
    """A group for each cause of lag. Rates need seconds, so the groups work while the other checks run."""

    def __init__(self, setup):
        self.setup, self.round = setup, 0
        busy = {"busy": range(4)}

        def form(group, *clients):
            return form_group(setup.broker, group, clients)

        commit(setup.broker, "unassigned", {("refunds", 0): 0})
        # Each member commits the number of the round times its speed, plus its start.
        self.speeds = [
            *zip(form("stalled", ("worker-1", {"orders": [0]}), ("worker-2", {"orders": [1]})), [(0, 10), (0, 3)]),
            *zip(form("shared", ("export-1", {"orders": [0]}), ("report-job-a", {"orders": [1]})), [(0, 10), (0, 0)]),
            (*form("slow", ("slow-1", busy)), (1, 0)),
            (*form("hot", ("hot-1", {"skewed": [1]})), (1, 0)),
            (*form("unassigned", ("reader-1", {"orders": [0]})), (0, 10)),
            (*form("late", ("late-1", {"short-lived": [0]})), (0, 0)),
        ]
        self.advance()

    def advance(self):
        """Commits only old messages, so that the lag stays above a minute."""
        self.setup.produce({**{("busy", index): 3 for index in range(4)}, ("skewed", 1): 30}, BEGIN_MS + 10 * MINUTE_MS)
        for member, (speed, start) in self.speeds:
            member.commit(
                {
                    (topic, index): start + speed * self.round
                    for topic, indexes in member.partitions.items()
                    for index in indexes
                }
            )
        self.round += 1
        self.setup.browser.api("/groups")

    def check(self):
        expected = {
            "stalled": "stalled_member",
            "shared": "other_application",
            "slow": "too_slow",
            "hot": "hot_partition",
            "unassigned": "unassigned",
        }

        def are_found():
            self.advance()
            return all(
                (self.setup.browser.api(f"/groups/{group}")["diagnosis"] or {}).get("kind") == kind
                for group, kind in expected.items()
            )

        wait_until(are_found, SECONDS_MAX, f"the causes are {expected}", 0.25)
        get = self.setup.browser.get
        get("/groups/stalled").says(
            "Member worker-2 (127.0.0.1) has committed no progress in 1 of 2 partitions", "Restart the member"
        )
        get("/groups/shared").says(
            "Two applications share group shared", "contain different names", "report-job-a, 127.0.0.1"
        )
        get("/groups/slow").says("slow is too slow", "A busy member reads", "What to do")
        get("/groups/hot").says("Partition 1 gets 100 % of the messages of skewed")
        get("/groups/late").says(
            "will lose unread messages of short-lived in 1 h 5",
            "deletes messages after 3 h",
            "3 h: messages are deleted",
        )
        run_command(command_of(get("/groups/unassigned").says("offsets for refunds, but no member reads them")))
        same(self.setup.offsets("unassigned"), {("orders", 0): 10})


def skip_by_form(setup):
    browser, path = setup.browser, "/groups/skipper/skip?topic=orders&partition=0&offset=4"
    commit(setup.broker, "skipper", orders(4, 10))
    preview = browser.get(path).says("will not process the message at offset 4")
    same(setup.offsets("skipper"), orders(4, 10))
    browser.submit(preview, "Skip 1 message").says("has skipped")
    browser.submit(preview, "Skip 1 message", 409).says("Nothing was skipped")
    browser.submit(preview, "Skip 1 message", 409, partition="1", offset="10")
    same(setup.offsets("skipper"), orders(5, 10))
    (member,) = form_group(setup.broker, "exposed", [("reader", {"orders": [0, 1]})])
    member.commit({("orders", 0): 4})
    browser.get(path.replace("skipper", "exposed"), 409).says("no offset in partition 1 of orders")


def reserve_by_button(setup):
    browser = setup.browser
    page = browser.get("/groups/shared").page
    same([section["id"] for section in page.all("section")][:2], ["history", "problem"])
    (button,) = [link for link in page.all("a") if link.text == "Reserve group"]
    preview = browser.get(button["href"]).says("rejects 1 current member", "report-job-a")
    browser.submit(preview, "Reserve group", 409, rejected="0")
    browser.submit(preview, "Reserve group").says("The group is reserved")
    with closing(connect(setup.broker, "shared")) as stranger:
        join = {"group_id": "shared", "session_timeout_ms": MINUTE_MS, "protocol_type": "consumer"}
        wait_until(
            lambda: stranger.ask("JoinGroup", 5, join)["error_code"] == GROUP_AUTHORIZATION_FAILED,
            SECONDS_MAX,
            "a stranger is rejected",
        )


def traffic_charts(setup):
    """Checks the history first, because the page of a topic fetches its messages, which counts as a read."""
    history = setup.browser.api("/topics/busy")["history"]
    check(any(point["value"] for point in history["produced"]), "the chart has no traffic")
    check(not any(point["value"] for point in history["consumed"]), f"an unread topic has reads: {history['consumed']}")
    for path in ("/topics/busy", "/brokers"):
        same(len(setup.browser.get(path).page.one(id="traffic").all("svg", role="img")), 2)


def figures(setup):
    commit(setup.broker, "billing", {**orders(4, 10), ("refunds", 0): 9})
    before_ms, group, after_ms = time.time() * 1000, setup.browser.api("/groups/billing"), time.time() * 1000
    same(
        [
            (row["topic"], row["partition"], row["committed_offset"], row["messages_behind"])
            for row in group["partitions"]
        ],
        [("orders", 0, 4, 6), ("refunds", 0, 9, 1), ("orders", 1, 10, 0)],
    )
    written_ms = BEGIN_MS + 4 * MINUTE_MS
    check(
        before_ms - 10_000 <= written_ms + group["lag"]["ms"] <= after_ms,
        f"the lag is not the age of the next message: {group['lag']}",
    )
    setup.browser.get("/groups/billing").says("billing has no running consumer", "7 messages", "Partitions of 2 topics")
    same(
        [row[:1] + row[3:] for row in setup.browser.get("/groups?q=BILL").page.one(id="groups").rows()],
        [["billing", "no members", "7", "0"]],
    )
    in_topic = {row["id"]: row["messages_behind"] for row in setup.browser.api("/topics/refunds/groups")["groups"]}
    same(in_topic, {"billing": 1, "unassigned": 10})
    Browser(setup.broker, {"Accept-Language": "ko"}).get("/groups/billing").says("랙", "메시지 7개", "조치 방법")


def lists(setup):
    def ids(query):
        return [row["id"] for row in setup.browser.api(f"/groups?{query}")["groups"]]

    everything = sorted(setup.group_ids())
    same(ids("sort=name"), everything)
    same(ids("sort=name&order=descending&from=2&limit=2"), everything[::-1][1:3])
    same((ids("show=stopped"), ids("sort=members&limit=2")), (["billing"], ["shared", "stalled"]))
    setup.browser.get("/groups?q=nothing").says("No group name contains “nothing”")


def real_consumer(setup):
    settings = {
        "bootstrap.servers": setup.broker.bootstrap,
        "group.id": "real",
        "client.id": "real-1",
        "auto.offset.reset": "earliest",
    }
    with closing(Consumer({**settings, "enable.auto.commit": False})) as consumer:
        consumer.subscribe(["refunds"])
        consumer.commit(
            wait_until(lambda: consumer.poll(0.1), SECONDS_MAX, "the consumer reads a message"), asynchronous=False
        )
        (member,) = setup.browser.api("/groups/real")["members"]["members"]
        same((member["client_id"], member["host"], member["assignment"]), ("real-1", "127.0.0.1", {"refunds": [0]}))
        check(member["software"].startswith("confluent-kafka-python"), f"{member}")
        preview = setup.browser.get("/groups/real/reset?to=newest").says(
            "Skips 9 unread messages", "The group has 1 member. Stop it"
        )
        check(not preview.page.all("form", method="post"), "the page offers to reset a group with members")
        setup.browser.api("/groups/real/reset", "POST", {"to": "newest"}, 409)
        setup.browser.api("/groups/real", "DELETE", status=409)
        same(setup.offsets("real"), {("refunds", 0): 1})
    setup.browser.api("/groups/real/reset", "POST", {"to": "offset", "offset": 7})
    with closing(Consumer(settings)) as consumer:
        consumer.subscribe(["refunds"])
        same(wait_until(lambda: consumer.poll(0.1), SECONDS_MAX, "the consumer reads a message").offset(), 7)


def consumer_protocol(setup):
    settings = {
        "bootstrap.servers": setup.broker.bootstrap,
        "group.id": "modern",
        "client.id": "modern-1",
        "group.protocol": "consumer",
    }
    with closing(Consumer({**settings, "auto.offset.reset": "earliest"})) as consumer:
        consumer.subscribe(["refunds"])
        consumer.commit(
            wait_until(lambda: consumer.poll(0.1), SECONDS_MAX, "the consumer reads a message"), asynchronous=False
        )
        (member,) = setup.browser.api("/groups/modern")["members"]["members"]
        same((member["client_id"], member["assignment"]), ("modern-1", {"refunds": [0]}))
        check(member["software"].startswith("confluent-kafka-python"), f"{member}")
        setup.browser.get("/groups").says("modern")
        setup.browser.api("/groups/modern/reset", "POST", {"to": "newest"}, 409)
    setup.browser.api("/groups/modern/reset", "POST", {"to": "offset", "offset": 7})
    same(setup.offsets("modern"), {("refunds", 0): 7})
    setup.browser.api("/groups/modern", "DELETE")


def other_states(setup):
    broker, get = setup.broker, setup.browser.get
    form_group(broker, "workers", [("connect-1", {"orders": [0]})], "connect")
    check(
        "Lag" not in get("/groups/workers").says("is not a group of consumers", "connect-1").text,
        "workers of Connect have a lag",
    )
    form_group(
        broker, "crowd", [(f"reader-{number:02}", {"refunds": [0] if number == 0 else []}) for number in range(52)]
    )
    get("/groups/crowd").says(
        "has not committed an offset in a topic that you may describe",
        "51 members have no partition",
        "Show all 52 members",
    )
    same(
        [row[0] for row in get("/groups/crowd/members?from=51").page.one(id="members").rows()],
        ["reader-50", "reader-51"],
    )
    form_group(broker, "moving", [("mover-1", {"orders": [0]})])[0].commit({("orders", 0): 0})
    newcomer = Member(broker, "moving", "mover-2", {"orders": []})
    newcomer.start_join()
    wait_until(
        lambda: "The members wait for a new assignment" in get("/groups/moving").text,
        SECONDS_MAX,
        "the group rebalances",
    )
    commit(broker, "loser", {("trimmed", 0): 2})
    (deleted,) = setup.admin.delete_records([TopicPartition("trimmed", 0, 7)]).values()
    deleted.result(SECONDS_MAX)
    loser = get("/groups/loser").says(
        "loser lost 5 unread messages", "Topic trimmed deleted messages", "Start the application."
    )
    check("continues at the committed offsets" not in loser.text, "the advice promises deleted offsets")
    get("/groups/loser/reset?to=newest").says("Skips 3 unread messages")


def resets(setup):
    """(fields of the form, effects, offsets afterwards) for a group at the offsets 2 and 8."""
    moment = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime((BEGIN_MS + 5 * MINUTE_MS) // 1000))
    return [
        ({"to": "oldest"}, ["Reads 10 messages again. This affects partitions 0, 1."], orders(0, 0)),
        ({"to": "newest", "topic": ""}, ["Skips 10 unread messages"], orders(10, 10)),
        (
            {"to": "time", "time": moment},
            ["Skips 3 unread messages. This affects partition 0.", "Reads 3 messages again"],
            orders(5, 5),
        ),
        ({"to": "time", "time": "2100-01-01T00:00"}, ["Skips 10 unread messages"], orders(10, 10)),
        (
            {"to": "offset", "offset": "99", "partitions": "1"},
            ["Skips 2 unread messages", "outside the log"],
            orders(2, 10),
        ),
        ({"to": "shift", "shift": "-3"}, ["Reads 5 messages again"], orders(0, 5)),
        (
            {"to": "oldest", "topic": "refunds"},
            ["where the group has none yet", "10 to read"],
            {**orders(2, 8), ("refunds", 0): 0},
        ),
    ]


def check_resets(setup, group, apply):
    for fields, effects, expected in resets(setup):
        commit(setup.broker, group, orders(2, 8))
        preview = setup.browser.submit(setup.browser.get(f"/groups/{group}/reset"), "Preview", **fields).says(*effects)
        same(setup.offsets(group), orders(2, 8))
        apply(preview)
        same(setup.offsets(group), expected)


def reset_by_form(setup):
    check_resets(
        setup,
        "by-form",
        lambda preview: setup.browser.submit(preview, "Reset offsets").says("You can start the consumers now"),
    )


def reset_by_command(setup):
    check_resets(setup, "by-command", lambda preview: run_command(command_of(preview)))


def kafka_tools_agree(setup):
    with KafkaTools() as tools:

        def call(answer):
            code, output, errors = tools.call(GROUP_TOOL, shlex.split(command_of(answer))[2:], "")
            check(code == 0, f"{command_of(answer)} failed: {output}{errors}")

        check_resets(setup, "by-kafka", call)
        described = tools.call(
            GROUP_TOOL, ["--bootstrap-server", setup.broker.bootstrap, "--describe", "--group", "by-kafka"], ""
        )[1]
        lags = {
            (topic, int(index)): int(lag)
            for topic, index, lag in re.findall(r"^by-kafka +(\S+) +(\d+) +\d+ +\d+ +(\d+)", described, re.MULTILINE)
        }
        same(
            {
                (row["topic"], row["partition"]): row["messages_behind"]
                for row in setup.browser.api("/groups/by-kafka")["partitions"]
            },
            lags,
        )
        call(setup.browser.get("/groups/by-kafka/delete"))
        check("by-kafka" not in setup.group_ids(), "the group still exists")


def reset_is_exact(setup):
    browser, group = setup.browser, "exact"
    commit(setup.broker, group, {("wide", index): 0 for index in range(120)})
    setup.produce({("wide", 119): 2})
    preview = browser.get("/groups/exact/reset?to=newest").says("Skips 2 unread messages", "1 to 50 of 120")
    setup.produce({("wide", 119): 5})
    browser.submit(preview, "Reset offsets").says("The offsets of 120 partitions were reset")
    same(setup.offsets(group)["wide", 119], 2)
    commit(setup.broker, group, {("wide", 119): 4})
    browser.submit(preview, "Reset offsets", 409).says("the committed offsets differ from the preview")
    preview = browser.get("/groups/exact/reset?to=oldest")
    form_group(setup.broker, group, [("returned-1", {"wide": [119]})])
    browser.submit(preview, "Reset offsets", 409).says("the group has members")
    same(setup.offsets(group)["wide", 119], 4)


def reset_by_json(setup):
    def reset(body, status=200):
        return setup.browser.api("/groups/script/reset", "POST", body, status)

    commit(setup.broker, "script", orders(2, 8))
    result = reset({"to": "offset", "offset": 4, "dry_run": True})
    same((result["applied"], result["plan"]["skipped"], result["plan"]["repeated"]), (False, 2, 4))
    valid = {"topic": "orders", "partition": 0, "current_offset": 2, "new_offset": 1}
    for body, status in [
        ({}, 400),
        ({"to": "oldest", "dryrun": True}, 400),
        ({"to": "offset", "offset": -1}, 400),
        ({"to": "time", "time": "1969-12-31T23:59:59.999Z"}, 400),
        ({"to": "oldest", "topic": "absent"}, 404),
        ({"to": "oldest", "topic": "orders", "partitions": [2]}, 400),
        ({"to": "oldest", "topic": "orders", "partitions": []}, 400),
        ({"to": "shift", "shift": 1, "topic": "refunds"}, 400),
        ({"offsets": [valid, {**valid, "partition": 7}]}, 400),
        ({"offsets": [{**valid, "new_offset": -1}]}, 400),
    ]:
        reset(body, status)
    setup.browser.get("/groups/script/reset?to=offset&offset=x", 400).says("Enter an offset of 0 or more")
    setup.browser.api("/groups/absent/reset", "POST", {"to": "oldest", "topic": "orders"}, 404)
    same(setup.offsets("script"), orders(2, 8))
    check(reset({"offsets": result["plan"]["partitions"]})["applied"], "the reset was not applied")
    same(setup.offsets("script"), orders(4, 4))


def deletions(setup):
    browser = setup.browser
    for group in ("old-1", "old-2"):
        commit(setup.broker, group, orders(2, 8))
    preview = browser.get("/groups/old-1/delete").says("offsets in 2 partitions of orders", "has not read 10 messages")
    same(browser.api("/groups/old-2?dry_run=true", "DELETE")["applied"], False)
    browser.api("/groups/old-2?dryrun=true", "DELETE", status=400)
    check({"old-1", "old-2"} <= setup.group_ids(), "a preview deleted a group")
    digest = browser.api("/groups/old-1?dry_run=true", "DELETE")["offsets_digest"]
    commit(setup.broker, "old-1", orders(3, 8))
    browser.submit(preview, "Delete group", 409).says("differ from the preview")
    browser.api(f"/groups/old-1?offsets_digest={digest}", "DELETE", status=409)
    browser.submit(browser.get("/groups/old-1/delete"), "Delete group").says("The group was deleted")
    same(browser.api("/groups/old-2", "DELETE")["applied"], True)
    check(not {"old-1", "old-2"} & setup.group_ids(), "a group still exists")
    browser.get("/groups/old-1", 404)
    browser.submit(preview, "Delete group", 404)


def odd_ids(setup):
    for group in ODD_IDS:
        commit(setup.broker, group, orders(2, 8))
        listed = setup.browser.get(f"/groups?q={urllib.parse.quote(group[:20], safe='')}")
        path = listed.page.one(id="groups").one("tbody").one("a")["href"]
        check(b"<script>alert" not in setup.browser.get(path).body, "an id is not escaped")
        same(setup.browser.api(path)["id"], group)
        setup.browser.submit(setup.browser.get(f"{path}/reset?to=oldest"), "Reset offsets")
        same(setup.offsets(group), orders(0, 0))
        run_command(command_of(setup.browser.get(f"{path}/delete")))
        check(group not in setup.group_ids(), f"the command did not delete {group!r}")


def permissions(broker):
    setup, alice = Setup(broker), PatientBrowser(broker).sign_in("alice")
    offsets = {**orders(9, 10), ("refunds", 0): 0, ("busy", 0): 10}
    commit(broker, "billing", offsets)
    commit(broker, "secret", orders(0, 0))

    def allow(*more):
        with Client(broker.port) as admin:
            rules = [
                ("DESCRIBE", "GROUP", "billing"),
                ("DESCRIBE", "TOPIC", "orders"),
                ("DESCRIBE", "TOPIC", "busy"),
                *more,
            ]
            admin.set_acls(*(acl("alice", *rule) for rule in rules))

    allow()
    same([(row["id"], row["messages_behind"]) for row in alice.api("/groups")["groups"]], [("billing", 1)])
    for path in (
        "/groups",
        "/groups/billing",
        "/groups/billing/reset?to=oldest",
        "/groups/billing/delete",
        "/topics/orders/groups",
    ):
        for body in (alice.get(path).body, alice.get("/api/v1" + path).body):
            check(b"refunds" not in body and b"secret" not in body, f"{path} names a hidden topic or group")
    for path in (
        "/groups/secret",
        "/groups/absent",
        "/groups/secret/members",
        "/groups/secret/reset",
        "/groups/billing/reset?to=oldest&topic=refunds",
    ):
        alice.api(path, status=403)
    alice.get("/groups/billing/reset?to=oldest").says("--operation Read --group billing")
    alice.api("/groups/billing", "DELETE", status=403)
    allow(("READ", "GROUP", "billing"), ("READ", "TOPIC", "busy"))
    same(alice.api("/groups/billing/reset", "POST", {"to": "oldest"}, 403)["error"], "TOPIC_AUTHORIZATION_FAILED")
    same(setup.offsets("billing"), offsets)
    allow(
        ("READ", "GROUP", "billing"),
        ("READ", "TOPIC", "busy"),
        ("READ", "TOPIC", "orders"),
        ("DELETE", "GROUP", "billing"),
    )
    alice.api("/groups/billing/reset", "POST", {"to": "oldest"})
    same(setup.offsets("billing"), dict.fromkeys(offsets, 0))
    alice.api("/groups/billing", "DELETE")
    same(setup.group_ids(), {"secret"})


def check_permissions():
    with console_broker(has_logins=True) as broker:
        permissions(broker)


def readonly():
    with console_broker({"yeoul.console.readonly": "true"}) as broker:
        setup = Setup(broker)
        commit(broker, "billing", orders(2, 8))
        for path in ("reset?to=oldest", "delete"):
            check(
                not setup.browser.get(f"/groups/billing/{path}")
                .says("Changes are switched off")
                .page.all("form", method="post"),
                "a form remains",
            )
        setup.browser.api("/groups/billing/reset", "POST", {"to": "oldest"}, 403)
        setup.browser.api("/groups/billing", "DELETE", status=403)
        same(setup.offsets("billing"), orders(2, 8))


def any_node_changes_a_group(cluster):
    """The group has the same coordinator in each round, and each broker leads a partition."""
    cluster.create_topic("orders", [[1], [2], [3]], {"min.insync.replicas": 1})
    admin, producer = (kind({"bootstrap.servers": cluster.bootstrap}) for kind in (AdminClient, Producer))
    for index in (0, 1, 1, 2, 2, 2):
        producer.produce("orders", b"message", partition=index)
    check(producer.flush(SECONDS_MAX) == 0, "the brokers did not acknowledge all messages")
    for node in cluster.nodes:
        start = ConsumerGroupTopicPartitions("billing", [TopicPartition("orders", index, 0) for index in range(3)])
        admin.alter_consumer_group_offsets([start])["billing"].result(SECONDS_MAX)
        browser = Browser(node)
        browser.submit(browser.get("/groups/billing/reset?to=newest").says("Skips 6 unread messages"), "Reset offsets")
        same(committed(admin, "billing"), {("orders", index): index + 1 for index in range(3)})
        browser.submit(browser.get("/groups/billing/delete"), "Delete group")
        browser.get("/groups/billing", 404)


def check_cluster():
    with tempfile.TemporaryDirectory(prefix="yeoul-console-") as home:
        cluster = Cluster(home, kinds=["yeoul"] * 3)
        for node in cluster.nodes:
            add_console(node)
        with cluster:
            any_node_changes_a_group(cluster)


def run(suite):
    with console_broker() as broker:
        setup = Setup(broker)
        suite.step("groups: pages without groups say so, and create nothing", no_groups_yet, setup)
        causes = Causes(setup)
        for title, action in [
            ("lag and offsets equal those of the partitions", figures),
            ("the list is filtered, sorted and cut", lists),
            ("a real consumer appears, prevents changes, and continues at a reset offset", real_consumer),
            ("a group with the consumer protocol appears, and can be reset and deleted", consumer_protocol),
            ("Connect workers, idle members, a rebalance and lost messages are explained", other_states),
            ("each kind of reset applies its preview", reset_by_form),
            ("the command of each preview makes the same change", reset_by_command),
            ("a reset applies exactly the previewed offsets, or nothing", reset_is_exact),
            ("a reset in JSON has a dry run, and rejects invalid input completely", reset_by_json),
            ("a deletion has a preview and a dry run", deletions),
            ("any id works in addresses, pages and commands", odd_ids),
        ]:
            suite.step(f"groups: {title}", action, setup)
        suite.step("groups: pages and actions need Kafka's permissions", check_permissions)
        suite.step("groups: a read-only console shows previews, and changes nothing", readonly)
        suite.step("groups: each cause of lag has its advice", causes.check)
        suite.step("groups: the button of the advice reserves a group after a preview", reserve_by_button, setup)
        suite.step("groups: a skip moves a group by exactly the previewed message", skip_by_form, setup)
        suite.step("groups: their topics and brokers have charts", traffic_charts, setup)
        suite.nightly_step("groups: Kafka's tool runs the commands, and shows the same lag", kafka_tools_agree, setup)
        suite.nightly_step("groups: each node of a cluster resets and deletes a group", check_cluster)
        suite.last_words_of(broker)
