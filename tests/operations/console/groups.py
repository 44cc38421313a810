"""The pages, actions and JSON of groups."""

import re
import shlex
import subprocess
import time
import urllib.parse
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.harness.broker import yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.clusters import Cluster
from tests.harness.commands import yeoul
from tests.harness.console.members import Member, commit, commit_request, connect, form_group
from tests.harness.console.web import SECONDS_MAX, Browser, add_console, console_broker
from tests.harness.kafka_tools import KafkaTools
from tests.harness.security.acls import Client, acl

MINUTE_MS, HOUR_MS = 60_000, 3_600_000
# Each partition of these topics has 10 messages. The first is an hour old, and they are a minute apart.
OLD_TOPICS = {"orders": 2, "refunds": 1, "busy": 4, "skewed": 2, "trimmed": 1, "short-lived": 1}
ODD_IDS = {
    "address": "a/b c?d#e%2F",
    "markup": "<script>alert(1)</script>",
    "flag": "--all-groups",
    "shell": "it's $(id)",
    "korean": "주문 처리",
    "dots": "..",
    "two-lines": "line\nbreak",
    "long": "long-" * 1000,
}
GROUP_AUTHORIZATION_FAILED = 30
CLAIM_OFFSET, RELEASE_OFFSET = -2, -3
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
        self.begin_ms = int(time.time()) * 1000 - HOUR_MS
        self.admin, self.producer = (kind({"bootstrap.servers": broker.bootstrap}) for kind in (AdminClient, Producer))
        retention = {"short-lived": {"retention.ms": 3 * HOUR_MS, "yeoul.retention.arrival.enable": "false"}}
        topics = [
            NewTopic(name, count, 1, config=retention.get(name, {"retention.ms": -1}))
            for name, count in {**OLD_TOPICS, "wide": 120}.items()
        ]
        for created in self.admin.create_topics(topics).values():
            created.result(SECONDS_MAX)
        for number in range(10):
            self.produce(
                {(topic, index): 1 for topic, count in OLD_TOPICS.items() for index in range(count)},
                self.begin_ms + number * MINUTE_MS,
            )

    def produce(self, counts, timestamp_ms=0):
        for (topic, index), count in counts.items():
            for _ in range(count):
                self.producer.produce(topic, b"message", partition=index, timestamp=timestamp_ms)
        assert self.producer.flush(SECONDS_MAX) == 0, "the broker did not acknowledge all messages"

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
    assert done.returncode == 0, f"{line} failed: {done.stdout}{done.stderr}"
    return done.stdout + done.stderr


def command_of(answer):
    return answer.page.one("div", **{"class": "code"}).one("code").characters()


class Causes:
    """A group for each cause of lag. Rates need seconds, so the groups work while the other tests run."""

    def __init__(self, setup):
        self.setup, self.round = setup, 0
        busy = {"busy": range(4)}

        def form(group, *clients):
            return form_group(setup.broker, group, clients)

        commit(setup.broker, "unassigned", {("refunds", 0): 0})
        stalled = form("stalled", ("worker-1", {"orders": [0]}), ("worker-2", {"orders": [1]}))
        shared = form("shared", ("export-1", {"orders": [0]}), ("report-job-a", {"orders": [1]}))
        # Each member commits the number of the round times its speed, plus its start.
        self.speeds = [
            *zip(stalled, [(0, 10), (0, 3)], strict=True),
            *zip(shared, [(0, 10), (0, 0)], strict=True),
            (*form("slow", ("slow-1", busy)), (1, 0)),
            (*form("hot", ("hot-1", {"skewed": [1]})), (1, 0)),
            (*form("unassigned", ("reader-1", {"orders": [0]})), (0, 10)),
            (*form("late", ("late-1", {"short-lived": [0]})), (0, 0)),
        ]
        self.advance()

    def advance(self):
        """Commits only old messages, so that the lag stays above a minute."""
        self.setup.produce(
            {**{("busy", index): 3 for index in range(4)}, ("skewed", 1): 30}, self.setup.begin_ms + 10 * MINUTE_MS
        )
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

    def wait(self):
        """Lets the groups work until the console has found each cause."""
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


@pytest.fixture(scope="module")
def setup():
    """The first three tests count all groups of this broker, so new tests go behind them."""
    with console_broker() as broker:
        yield Setup(broker)


@pytest.fixture(scope="module")
def causes(setup):
    return Causes(setup)


@pytest.fixture(scope="module")
def diagnosed(causes):
    causes.wait()


@pytest.fixture(scope="module")
def billing(setup):
    """A group without members."""
    commit(setup.broker, "billing", {**orders(4, 10), ("refunds", 0): 9})


def test_pages_without_groups_say_so_and_create_nothing(setup):
    setup.browser.get("/groups").says("0 groups", "There are no groups yet")
    setup.browser.get("/groups/absent", 404).says("There is no group named “absent”")
    setup.browser.get("/topics/orders/groups").says("No group reads this topic")

    assert "__consumer_offsets" not in setup.admin.list_topics().topics, "a page created a topic"


@pytest.mark.usefixtures("causes", "billing")
def test_lag_and_offsets_equal_those_of_the_partitions(setup):
    before_ms, group, after_ms = time.time() * 1000, setup.browser.api("/groups/billing"), time.time() * 1000
    rows = [
        (row["topic"], row["partition"], row["committed_offset"], row["messages_behind"]) for row in group["partitions"]
    ]
    assert rows == [("orders", 0, 4, 6), ("refunds", 0, 9, 1), ("orders", 1, 10, 0)]

    written_ms = setup.begin_ms + 4 * MINUTE_MS
    assert before_ms - 10_000 <= written_ms + group["lag"]["ms"] <= after_ms, (
        f"the lag is not the age of the next message: {group['lag']}"
    )

    setup.browser.get("/groups/billing").says("billing has no running consumer", "7 messages", "Partitions of 2 topics")
    listed = setup.browser.get("/groups?q=BILL").page.one(id="groups").rows()
    assert [row[:1] + row[3:] for row in listed] == [["billing", "no members", "7", "0"]]

    in_topic = {row["id"]: row["messages_behind"] for row in setup.browser.api("/topics/refunds/groups")["groups"]}
    assert in_topic == {"billing": 1, "unassigned": 10}
    Browser(setup.broker, {"Accept-Language": "ko"}).get("/groups/billing").says("랙", "메시지 7개", "조치 방법")


@pytest.mark.usefixtures("causes", "billing")
def test_the_list_is_filtered_sorted_and_cut(setup):
    def ids(query):
        return [row["id"] for row in setup.browser.api(f"/groups?{query}")["groups"]]

    everything = sorted(setup.group_ids())
    assert ids("sort=name") == everything
    assert ids("sort=name&order=descending&from=2&limit=2") == everything[::-1][1:3]
    assert ids("show=stopped") == ["billing"]
    assert ids("sort=members&limit=2") == ["shared", "stalled"]
    setup.browser.get("/groups?q=nothing").says("No group name contains “nothing”")


def test_a_real_consumer_appears_prevents_changes_and_continues_at_a_reset_offset(setup):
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
        assert member["client_id"] == "real-1"
        assert "principal" not in member
        assert member["host"] == "127.0.0.1"
        assert member["assignment"] == {"refunds": [0]}
        assert member["software"].startswith("confluent-kafka-python"), f"{member}"

        preview = setup.browser.get("/groups/real/reset?to=newest").says(
            "Skips 9 unread messages", "The group has 1 member. Stop it"
        )
        assert not preview.page.all("form", method="post"), "the page offers to reset a group with members"

        setup.browser.api("/groups/real/reset", "POST", {"to": "newest"}, 409)
        setup.browser.api("/groups/real", "DELETE", status=409)
        assert setup.offsets("real") == {("refunds", 0): 1}

    setup.browser.api("/groups/real/reset", "POST", {"to": "offset", "offset": 7})
    with closing(Consumer(settings)) as consumer:
        consumer.subscribe(["refunds"])
        assert wait_until(lambda: consumer.poll(0.1), SECONDS_MAX, "the consumer reads a message").offset() == 7


def test_a_group_with_the_consumer_protocol_appears_and_can_be_reset_and_deleted(setup):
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
        assert member["client_id"] == "modern-1"
        assert member["assignment"] == {"refunds": [0]}
        assert member["software"].startswith("confluent-kafka-python"), f"{member}"

        setup.browser.get("/groups").says("modern")
        setup.browser.api("/groups/modern/reset", "POST", {"to": "newest"}, 409)

    setup.browser.api("/groups/modern/reset", "POST", {"to": "offset", "offset": 7})
    assert setup.offsets("modern") == {("refunds", 0): 7}
    setup.browser.api("/groups/modern", "DELETE")


def test_connect_workers_idle_members_a_rebalance_and_lost_messages_are_explained(setup):
    broker, get = setup.broker, setup.browser.get
    form_group(broker, "workers", [("connect-1", {"orders": [0]})], "connect")
    assert "Lag" not in get("/groups/workers").says("is not a group of consumers", "connect-1").text, (
        "workers of Connect have a lag"
    )

    form_group(
        broker, "crowd", [(f"reader-{number:02}", {"refunds": [0] if number == 0 else []}) for number in range(52)]
    )
    get("/groups/crowd").says(
        "has not committed an offset in a topic that you may describe",
        "51 members have no partition",
        "Show all 52 members",
    )
    last_members = get("/groups/crowd/members?from=51").page.one(id="members").rows()
    assert [row[0] for row in last_members] == ["reader-50", "reader-51"]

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
    assert "continues at the committed offsets" not in loser.text, "the advice promises deleted offsets"
    get("/groups/loser/reset?to=newest").says("Skips 3 unread messages")


def resets(setup):
    """(fields of the form, effects, offsets afterwards) for a group at the offsets 2 and 8."""
    moment = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime((setup.begin_ms + 5 * MINUTE_MS) // 1000))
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
        assert setup.offsets(group) == orders(2, 8)
        apply(preview)
        assert setup.offsets(group) == expected


def confirm_reset(browser, preview, status=200):
    (button,) = [it.text for it in preview.page.all("button") if it.text.startswith("Reset offsets")]
    return browser.submit(preview, button, status)


def test_each_kind_of_reset_applies_its_preview(setup):
    check_resets(
        setup,
        "by-form",
        lambda preview: confirm_reset(setup.browser, preview).says("You can start the consumers now"),
    )


def test_the_command_of_each_preview_makes_the_same_change(setup):
    check_resets(setup, "by-command", lambda preview: run_command(command_of(preview)))


def test_a_reset_applies_exactly_the_previewed_offsets_or_nothing(setup):
    browser, group = setup.browser, "exact"
    commit(setup.broker, group, {("wide", index): 0 for index in range(120)})
    setup.produce({("wide", 119): 2})
    preview = browser.get("/groups/exact/reset?to=newest").says("Skips 2 unread messages", "1 to 50 of 120")
    other_tab = browser.get(preview.path)
    setup.produce({("wide", 119): 5})
    browser.submit(preview, "Reset offsets and skip 2 messages").says("The offsets of 120 partitions were reset")
    assert setup.offsets(group)["wide", 119] == 2

    commit(setup.broker, group, {("wide", 119): 4})
    refused = confirm_reset(browser, other_tab, 409).says("the committed offsets differ from the preview")
    assert refused.page.one("form", action="/groups/exact/reset").fields()["to"] == "newest"
    preview = browser.get("/groups/exact/reset?to=oldest")
    form_group(setup.broker, group, [("returned-1", {"wide": [119]})])
    confirm_reset(browser, preview, 409).says("the group has members")
    assert setup.offsets(group)["wide", 119] == 4


def test_pages_and_commands_count_messages_and_not_markers(setup):
    """Each transaction has one message and its marker. The group has no offset in partition 1."""
    setup.admin.create_topics([NewTopic("paid", 2, 1)])["paid"].result(SECONDS_MAX)
    producer = Producer({"bootstrap.servers": setup.broker.bootstrap, "transactional.id": "paid"})
    producer.init_transactions(SECONDS_MAX)
    for _ in range(5):
        producer.begin_transaction()
        producer.produce("paid", b"message", partition=0)
        producer.commit_transaction(SECONDS_MAX)
    setup.produce({("paid", 1): 3})
    commit(setup.broker, "payer", {("paid", 0): 4})

    for path, on_page, printed in [
        ("reset?to=oldest", "Reads 2 messages again", "read again: 2. Unread records to skip: 0."),
        ("reset?to=offset&offset=8", "Skips 2 unread messages", "Unread records to skip: 2."),
        ("reset?to=newest&topic=paid", "Skips up to 6 unread messages", "Unread records to skip: up to 6."),
        ("delete", "has not read up to 6 messages", "Unread records: up to 6."),
    ]:
        preview = setup.browser.get(f"/groups/payer/{path}").says(on_page)
        assert printed in run_command(command_of(preview).removesuffix(" --execute"))

    skip = f"yeoul groups skip payer --bootstrap-server {setup.broker.bootstrap} --to-offset 8 --save-to paid.skipped"
    assert run_command(skip).splitlines()[1].split()[-3:] == ["4", "8", "2"]
    setup.browser.get("/groups/payer/skip?topic=paid&partition=0&offset=4").says("gets a copy")
    commit(setup.broker, "payer", {("paid", 0): 5})
    setup.browser.get("/groups/payer/skip?topic=paid&partition=0&offset=5").says("has no committed message")


def test_a_reset_in_json_has_a_dry_run_and_rejects_invalid_input_completely(setup):
    def reset(body, status=200):
        return setup.browser.api("/groups/script/reset", "POST", body, status)

    commit(setup.broker, "script", orders(2, 8))
    result = reset({"to": "offset", "offset": 4, "dry_run": True})
    assert result["applied"] is False
    assert result["plan"]["skipped"] == 2
    assert result["plan"]["repeated"] == 4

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
    assert setup.offsets("script") == orders(2, 8)
    assert reset({"offsets": result["plan"]["partitions"]})["applied"], "the reset was not applied"
    assert setup.offsets("script") == orders(4, 4)


def test_a_deletion_has_a_preview_and_a_dry_run(setup):
    browser = setup.browser
    for group in ("old-1", "old-2"):
        commit(setup.broker, group, orders(2, 8))
    preview = browser.get("/groups/old-1/delete").says("offsets in 2 partitions of orders", "has not read 10 messages")
    assert browser.api("/groups/old-2?dry_run=true", "DELETE")["applied"] is False

    browser.api("/groups/old-2?dryrun=true", "DELETE", status=400)
    assert {"old-1", "old-2"} <= setup.group_ids(), "a preview deleted a group"

    digest = browser.api("/groups/old-1?dry_run=true", "DELETE")["offsets_digest"]
    commit(setup.broker, "old-1", orders(3, 8))
    browser.submit(preview, "Delete group and 2 offsets", 409).says("differ from the preview")
    browser.api(f"/groups/old-1?offsets_digest={digest}", "DELETE", status=409)
    browser.submit(browser.get("/groups/old-1/delete"), "Delete group and 2 offsets").says("The group was deleted")
    assert browser.api("/groups/old-2", "DELETE")["applied"] is True
    assert not {"old-1", "old-2"} & setup.group_ids(), "a group still exists"

    browser.get("/groups/old-1", 404)
    browser.submit(preview, "Delete group and 2 offsets", 404)


@pytest.mark.parametrize("group", ODD_IDS.values(), ids=ODD_IDS)
def test_any_id_works_in_addresses_pages_and_commands(setup, group):
    commit(setup.broker, group, orders(2, 8))
    listed = setup.browser.get(f"/groups?q={urllib.parse.quote(group[:20], safe='')}")
    path = listed.page.one(id="groups").one("tbody").one("a")["href"]
    assert b"<script>alert" not in setup.browser.get(path).body, "an id is not escaped"
    assert setup.browser.api(path)["id"] == group

    confirm_reset(setup.browser, setup.browser.get(f"{path}/reset?to=oldest"))
    assert setup.offsets(group) == orders(0, 0)

    run_command(command_of(setup.browser.get(f"{path}/delete")))
    assert group not in setup.group_ids(), f"the command did not delete {group!r}"


@pytest.fixture
def guarded():
    with console_broker(has_logins=True) as broker:
        yield broker


def test_pages_and_actions_need_kafkas_permissions(guarded, tmp_path):
    setup, alice = Setup(guarded), PatientBrowser(guarded).sign_in("alice")
    offsets = {**orders(9, 10), ("refunds", 0): 0, ("busy", 0): 10}
    commit(guarded, "billing", offsets)
    commit(guarded, "secret", orders(0, 0))

    def allow(*more):
        with Client(guarded.port) as admin:
            rules = [
                ("DESCRIBE", "GROUP", "billing"),
                ("DESCRIBE", "TOPIC", "orders"),
                ("DESCRIBE", "TOPIC", "busy"),
                *more,
            ]
            admin.set_acls(*(acl("alice", *rule) for rule in rules))

    def as_alice(line, code=0):
        flags = "--bootstrap-server", f"127.0.0.1:{guarded.login_port}", "--command-config", login
        return yeoul(*line.split(), *flags, code=code).stderr

    login = tmp_path / "alice.properties"
    login.write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=org.apache.kafka.common.security.plain."
        'PlainLoginModule required username="alice" password="alice-secret";'
    )
    alice.get("/groups").says("only the groups for which you have the permission")

    allow()
    assert [(row["id"], row["messages_behind"]) for row in alice.api("/groups")["groups"]] == [("billing", 1)]

    for path in (
        "/groups",
        "/groups/billing",
        "/groups/billing/reset?to=oldest",
        "/groups/billing/delete",
        "/topics/orders/groups",
    ):
        for body in (alice.get(path).body, alice.get("/api/v1" + path).body):
            assert b"refunds" not in body, f"{path} names a hidden topic or group"
            assert b"secret" not in body, f"{path} names a hidden topic or group"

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
    warning = "covers only the topics that you may describe"
    for path, line in (
        ("reset?to=oldest", "reset-offsets billing --all-topics --to-earliest"),
        ("delete", "delete billing"),
    ):
        alice.get(f"/groups/billing/{path}").says(warning)
        assert warning in as_alice(f"groups {line}")
    assert warning not in alice.get("/groups/billing/reset?to=oldest&topic=orders").text
    assert warning not in PatientBrowser(guarded).sign_in("admin").get("/groups/billing/delete").text

    allow(("READ", "GROUP", "billing"), ("READ", "TOPIC", "busy"))
    assert alice.api("/groups/billing/reset", "POST", {"to": "oldest"}, 403)["error"] == "TOPIC_AUTHORIZATION_FAILED"
    assert "Read on the topic orders" in as_alice(
        "groups reset-offsets billing --all-topics --to-earliest --execute", 1
    )
    assert setup.offsets("billing") == offsets

    allow(
        ("READ", "GROUP", "billing"),
        ("READ", "TOPIC", "busy"),
        ("READ", "TOPIC", "orders"),
        ("DELETE", "GROUP", "billing"),
    )
    alice.api("/groups/billing/reset", "POST", {"to": "oldest"})
    assert setup.offsets("billing") == dict.fromkeys(offsets, 0)

    alice.api("/groups/billing", "DELETE")
    assert setup.group_ids() == {"secret"}


def test_a_read_only_console_shows_previews_and_changes_nothing():
    with console_broker({"yeoul.console.readonly": "true"}) as broker:
        setup = Setup(broker)
        commit(broker, "billing", orders(2, 8))

        for path in ("reset?to=oldest", "delete"):
            preview = setup.browser.get(f"/groups/billing/{path}").says("Changes are switched off")
            assert not preview.page.all("form", method="post"), "a form remains"

        setup.browser.api("/groups/billing/reset", "POST", {"to": "oldest"}, 403)
        setup.browser.api("/groups/billing", "DELETE", status=403)

        assert setup.offsets("billing") == orders(2, 8)


@pytest.mark.usefixtures("diagnosed")
def test_each_cause_of_lag_has_its_advice(setup):
    get = setup.browser.get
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

    assert setup.offsets("unassigned") == {("orders", 0): 10}


@pytest.mark.usefixtures("diagnosed")
def test_the_button_of_the_advice_reserves_a_group_after_a_preview(setup):
    browser = setup.browser
    page = browser.get("/groups/shared").page
    assert [section["id"] for section in page.all("section")][:3] == ["problem", "collision", "history"]

    (button,) = [link for link in page.all("a") if link.text == "Reserve group"]
    preview = browser.get(button["href"]).says("rejects 1 current member", "report-job-a")
    browser.submit(preview, "Reserve group and reject 1 member", 409, rejected="0")
    browser.submit(preview, "Reserve group and reject 1 member").says("The group is reserved")

    with closing(connect(setup.broker, "shared")) as stranger:
        join = {"group_id": "shared", "session_timeout_ms": MINUTE_MS, "protocol_type": "consumer"}
        wait_until(
            lambda: stranger.ask("JoinGroup", 5, join)["error_code"] == GROUP_AUTHORIZATION_FAILED,
            SECONDS_MAX,
            "a stranger is rejected",
        )


def test_a_skip_moves_a_group_by_exactly_the_previewed_message(setup):
    browser, path = setup.browser, "/groups/skipper/skip?topic=orders&partition=0&offset=4"
    commit(setup.broker, "skipper", orders(4, 10))
    preview = browser.get(path).says("will not process the message at offset 4")
    assert setup.offsets("skipper") == orders(4, 10)
    assert "orders.skipped" not in setup.admin.list_topics(timeout=SECONDS_MAX).topics

    other_tab = browser.get(path)
    browser.submit(preview, "Skip 1 message with a copy").says("has saved a copy", "has skipped")
    browser.submit(other_tab, "Skip 1 message with a copy", 409).says("Nothing was skipped")
    browser.submit(preview, "Skip 1 message with a copy", 409, partition="1", offset="10")
    assert setup.offsets("skipper") == orders(5, 10)

    # The command of a preview saves its copy in the same topic. Both copies keep their timestamps.
    run_command(command_of(browser.get(path.replace("offset=4", "offset=5"))))
    assert setup.offsets("skipper") == orders(6, 10)
    copies = browser.api("/topics/orders.skipped/messages")["messages"]
    assert [copy["timestamp_ms"] for copy in copies] == [setup.begin_ms + number * MINUTE_MS for number in (5, 4)]

    (member,) = form_group(setup.broker, "exposed", [("reader", {"orders": [0, 1]})])
    member.commit({("orders", 0): 4})
    browser.get(path.replace("skipper", "exposed"), 409).says("no offset in partition 1 of orders")


def test_simultaneous_skips_save_a_single_copy(setup):
    browser, path, people = setup.browser, "/groups/racers/skip", 6
    setup.admin.create_topics([NewTopic("raced", 1, 1), NewTopic("raced.skipped", 1, 1)])["raced"].result(SECONDS_MAX)
    setup.produce({("raced", 0): 2})
    commit(setup.broker, "racers", {("raced", 0): 0})
    forms = [
        browser.get(f"{path}?topic=raced&partition=0&offset=0").page.one("form", action=path) for _ in range(people)
    ]

    with ThreadPoolExecutor(people) as pool:
        statuses = sorted(pool.map(lambda form: browser.post(path, form.fields()).status, forms))

    assert len(browser.api("/topics/raced.skipped/messages")["messages"]) == 1
    assert statuses == [303] + [409] * (people - 1)
    assert setup.offsets("racers") == {("raced", 0): 1}


def test_the_command_saves_nothing_while_another_skip_has_claimed_the_group(setup):
    commit(setup.broker, "claimed", {("busy", 0): 4})
    skip = f"groups skip claimed --bootstrap-server {setup.broker.bootstrap} --records 1 --save-to claimed --execute"
    with closing(connect(setup.broker, "claimed")) as rival:

        def send(offset):
            request = commit_request("claimed", {("busy", 0): offset})
            rival.ask("OffsetCommit", 8, {**request, "member_id": "yeoul-skip", "generation_id_or_member_epoch": 1})

        send(CLAIM_OFFSET)
        assert "Another skip of this group is in progress" in yeoul(*skip.split(), code=1).stderr
        assert "claimed" not in setup.admin.list_topics(timeout=SECONDS_MAX).topics
        send(RELEASE_OFFSET)

    for offset in (5, 6):
        yeoul(*skip.split())
        assert setup.offsets("claimed") == {("busy", 0): offset}


def test_a_skip_whose_copy_is_unsafe_needs_consent(setup):
    browser, path = setup.browser, "/groups/careful/skip?topic=refunds&partition=0&offset=4"
    commit(setup.broker, "careful", {("refunds", 0): 4})
    promise = browser.get(path)
    compacted = NewTopic("refunds.skipped", 1, 1, config={"cleanup.policy": "compact"})
    setup.admin.create_topics([compacted])["refunds.skipped"].result(SECONDS_MAX)
    preview = browser.get(path).says("cannot save a copy", "could delete the copy")

    browser.submit(promise, "Skip 1 message with a copy", 409).says("Nothing was skipped")
    assert setup.offsets("careful") == {("refunds", 0): 4}

    browser.submit(preview, "Skip 1 message without a copy").says("has skipped")
    assert setup.offsets("careful") == {("refunds", 0): 5}
    assert browser.api("/topics/refunds.skipped/messages")["messages"] == []


def test_topics_and_brokers_have_charts(setup):
    """Checks the history first, because the page of a topic fetches its messages, which counts as a read."""
    setup.admin.create_topics([NewTopic("charted", 1, 1)])["charted"].result(SECONDS_MAX)

    def history_with_traffic():
        setup.produce({("charted", 0): 1})
        history = setup.browser.api("/topics/charted")["history"]
        values = [point["value"] for point in history["produced"]]
        # A chart needs two points.
        return history if len(values) > 1 and any(values) else None

    history = wait_until(history_with_traffic, SECONDS_MAX, "the chart has traffic", 0.25)
    assert not any(point["value"] for point in history["consumed"]), f"an unread topic has reads: {history['consumed']}"
    for path in ("/topics/charted", "/brokers"):
        assert len(setup.browser.get(path).page.one(id="traffic").all("svg", role="img")) == 2


@pytest.mark.nightly
def test_kafkas_tool_runs_the_commands_and_shows_the_same_lag(setup):
    with KafkaTools() as tools:

        def call(answer):
            _, _, verb, group, *flags = shlex.split(command_of(answer))
            if verb == "delete":
                flags.remove("--execute")
            code, output, errors = tools.call(GROUP_TOOL, [f"--{verb}", "--group", group, *flags], "")
            assert code == 0, f"{command_of(answer)} failed: {output}{errors}"

        check_resets(setup, "by-kafka", call)
        described = tools.call(
            GROUP_TOOL, ["--bootstrap-server", setup.broker.bootstrap, "--describe", "--group", "by-kafka"], ""
        )[1]
        lags = {
            (topic, int(index)): int(lag)
            for topic, index, lag in re.findall(r"^by-kafka +(\S+) +(\d+) +\d+ +\d+ +(\d+)", described, re.MULTILINE)
        }
        rows = setup.browser.api("/groups/by-kafka")["partitions"]
        assert {(row["topic"], row["partition"]): row["messages_behind"] for row in rows} == lags

        call(setup.browser.get("/groups/by-kafka/delete"))
        assert "by-kafka" not in setup.group_ids(), "the group still exists"


@pytest.fixture
def cluster(tmp_path):
    cluster = Cluster(tmp_path, kinds=["yeoul"] * 3)
    for node in cluster.nodes:
        add_console(node)
    with cluster:
        yield cluster


@pytest.mark.nightly
def test_each_node_of_a_cluster_resets_and_deletes_a_group(cluster):
    """The group has the same coordinator in each round, and each broker leads a partition."""
    cluster.create_topic("orders", [[1], [2], [3]], {"min.insync.replicas": 1})
    admin, producer = (kind({"bootstrap.servers": cluster.bootstrap}) for kind in (AdminClient, Producer))
    for index in (0, 1, 1, 2, 2, 2):
        producer.produce("orders", b"message", partition=index)
    assert producer.flush(SECONDS_MAX) == 0, "the brokers did not acknowledge all messages"

    for node in cluster.nodes:
        start = ConsumerGroupTopicPartitions("billing", [TopicPartition("orders", index, 0) for index in range(3)])
        admin.alter_consumer_group_offsets([start])["billing"].result(SECONDS_MAX)
        browser = Browser(node)
        confirm_reset(browser, browser.get("/groups/billing/reset?to=newest").says("Skips 6 unread messages"))
        assert committed(admin, "billing") == {("orders", index): index + 1 for index in range(3)}
        browser.submit(browser.get("/groups/billing/delete"), "Delete group and 3 offsets")
        browser.get("/groups/billing", 404)
