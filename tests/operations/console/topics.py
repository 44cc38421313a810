"""The pages, changes and JSON of topics. Real Kafka clients write the messages and verify each change."""

import base64
import os
import re
import socket
import subprocess
import tempfile
import time
import urllib.parse
import zlib
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic, OffsetSpec
from kafka.partitioner import murmur2
from kafka.record.default_records import DefaultRecordBatchBuilder

from tests.harness.broker import yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.clusters import Cluster
from tests.harness.commands import yeoul
from tests.harness.console.web import SECONDS_MAX, Browser, add_console, basic, console_broker, wait_for_console
from tests.harness.security.acls import PREFIXED, Client, acl

HOUR_MS = 3_600_000
# No log may contain this part of a value.
SECRET = "s3cr3t-value"
LOGIN = """security.protocol=SASL_PLAINTEXT
sasl.mechanism=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="admin-secret";
"""
# Retention must not delete the old messages that the previews count.
SETTINGS = {
    "auto.create.topics.enable": "false",
    "log.cleaner.backoff.ms": 50,
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "log.initial.task.delay.ms": HOUR_MS,
    "log.retention.check.interval.ms": HOUR_MS,
}


def partition_for(key, count):
    return (murmur2(key) & 0x7FFFFFFF) % count


class Topics:
    """A broker with a browser and Kafka clients."""

    def __init__(self, broker, browser):
        self.broker, self.browser = broker, browser
        self.settings = {"bootstrap.servers": broker.bootstrap, "log_level": 2}
        self.admin = AdminClient(self.settings)

    def create(self, name, partitions=1, **configs):
        topic = NewTopic(name, partitions, 1, config={key.replace("_", "."): value for key, value in configs.items()})
        self.admin.create_topics([topic])[name].result(SECONDS_MAX)

    def produce(self, topic, messages, **settings):
        """Produces dictionaries with the arguments of `Producer.produce`."""
        errors = []
        producer = Producer({**self.settings, "partitioner": "murmur2", "message.max.bytes": 100 << 20, **settings})
        producer.list_topics(topic, SECONDS_MAX)
        for message in messages:
            producer.produce(topic, on_delivery=lambda error, _: errors.append(error), **message)
        assert producer.flush(SECONDS_MAX) == 0
        assert not any(errors), f"producing to {topic} failed: {errors[:3]}"

    def append(self, topic, records, partitions=(0,), codec=0):
        """Sends one batch of (timestamp, key, value) to each partition."""
        builder = DefaultRecordBatchBuilder(2, codec, False, -1, -1, -1, 1 << 30)
        for offset, (timestamp, key, value) in enumerate(records):
            builder.append(offset, timestamp, key, value, [])
        batch = bytes(builder.build())
        data = [{"index": index, "records": batch} for index in partitions]
        with Client(self.broker.port) as client:
            client.succeed(
                "Produce",
                9,
                {"acks": -1, "timeout_ms": 30_000, "topic_data": [{"name": topic, "partition_data": data}]},
            )

    def consume(self, topic, partition=0):
        """Returns (key, value, headers) of all messages of a partition."""
        consumer = Consumer(
            {
                **self.settings,
                "group.id": "checks",
                "enable.auto.commit": False,
                "enable.partition.eof": True,
                "fetch.wait.max.ms": 5,
            }
        )
        consumer.assign([TopicPartition(topic, partition, 0)])
        messages = []
        while (message := consumer.poll(SECONDS_MAX)) is not None and not message.error():
            messages.append((message.key(), message.value(), message.headers() or []))
        assert message is not None, f"consuming {topic} failed"
        assert message.error().code() == KafkaError._PARTITION_EOF
        consumer.close()
        return messages

    def commit(self, group, topic, offset):
        fields = {
            "group_id": group,
            "generation_id_or_member_epoch": -1,
            "topics": [{"name": topic, "partitions": [{"partition_index": 0, "committed_offset": offset}]}],
        }
        with Client(self.broker.port) as client:
            client.retry("FindCoordinator", 3, {"key": group})
            client.retry("OffsetCommit", 8, fields)

    def config(self, topic, name):
        resource = ConfigResource("topic", topic)
        return self.admin.describe_configs([resource])[resource].result(SECONDS_MAX)[name].value

    def starts(self, topic, count):
        listed = self.admin.list_offsets(
            {TopicPartition(topic, index): OffsetSpec.earliest() for index in range(count)}
        )
        return [listed[TopicPartition(topic, index)].result(SECONDS_MAX).offset for index in range(count)]

    def names(self):
        return set(self.admin.list_topics(timeout=SECONDS_MAX).topics)

    def messages(self, topic, pages_max=100, **query):
        """Returns the messages of all pages of the API."""
        messages = []
        for _ in range(pages_max):
            page = self.browser.api(f"/topics/{topic}/messages?{urllib.parse.urlencode(query)}")
            assert not page["unavailable"], f"partitions are unavailable: {page['unavailable']}"
            messages += page["messages"]
            if not page["next"]:
                break
            query["before" if page["newest_first"] else "after"] = page["next"]
        return messages

    def values(self, topic, **query):
        return [message["value"] and message["value"].get("text") for message in self.messages(topic, **query)]


def command_of(answer):
    return answer.page.one("main").one("div", **{"class": "code"}).one("code").characters()


def run_command(command):
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "yeoul").symlink_to(yeoul_binary())
        Path(folder, "client.properties").write_text(LOGIN)
        done = subprocess.run(
            command,
            shell=True,
            cwd=folder,
            env={**os.environ, "PATH": f"{folder}:{os.environ['PATH']}"},
            capture_output=True,
            text=True,
            timeout=SECONDS_MAX,
        )
    assert done.returncode == 0, f"{command} failed: {done.stdout}{done.stderr}"


def link(answer, text):
    links = [found["href"] for found in answer.page.all("a") if found.text == text]
    assert links, f"{answer.path} has no link {text}: {answer.text}"
    return links[0]


@pytest.fixture(scope="module")
def topics():
    """The first test lists all topics of this broker, so new tests go behind it."""
    with console_broker(SETTINGS, has_logins=True) as broker:
        yield Topics(broker, Browser(broker).sign_in("admin"))

        assert SECRET not in broker.log.read_text(), "the log contains a value"


@pytest.fixture(scope="module")
def orders(topics):
    """The values of the topic orders, from the oldest to the newest."""
    topics.create("orders", 4, retention_ms=-1)
    start_ms, count = 1_700_000_000_000, 130
    messages = [
        {"key": f"c-{number % 40}", "value": f"order {number}.", "timestamp": start_ms + 1000 * number}
        for number in range(count)
    ]
    topics.produce("orders", messages, **{"compression.type": "zstd", "batch.num.messages": 7})
    return [message["value"] for message in messages]


@pytest.fixture(scope="module")
def inbox(topics):
    topics.create("inbox", 5, max_message_bytes=2000)


@pytest.fixture(scope="module")
def states(topics):
    topics.create("states", 2, cleanup_policy="compact")


@pytest.fixture(scope="module")
def haystack(topics):
    """A topic in which a quota makes the searches of alice and bob slow."""
    topics.create("haystack", retention_ms=-1)
    for number in range(40):
        topics.append("haystack", [(1000 * number, None, b"needle" if number == 39 else bytes(20_000))])
    with Client(topics.broker.port) as admin:
        admin.set_acls(*(acl(user, "READ", "TOPIC", "haystack") for user in ("alice", "bob")))
        for user in ("alice", "bob"):
            entity, operation = (
                {"entity_type": "user", "entity_name": user},
                {"key": "consumer_byte_rate", "value": 10_000.0},
            )
            admin.succeed("AlterClientQuotas", 1, {"entries": [{"entity": [entity], "ops": [operation]}]})


def test_the_form_and_the_api_create_a_topic_and_the_list_finds_it(topics):
    browser = topics.browser
    form = browser.get("/topics/new")
    browser.submit(form, "Create topic", name="new", partitions="3", keep="86400000").says(
        "Topic new has no messages.", "retention 1 day"
    )
    assert len(topics.admin.list_topics("new", SECONDS_MAX).topics["new"].partitions) == 3
    assert topics.config("new", "retention.ms") == "86400000"

    browser.submit(form, "Create topic", 409, name="new").says("Topic new was not created.", "already exists")
    browser.submit(form, "Create topic", 400, name="wide", replicas="4").says(
        "The cluster has 1 broker, and 4 replicas were requested."
    )
    browser.submit(form, "Create topic", 400, name="a b").page.one("input", name="name", **{"aria-invalid": "true"})
    request = {"name": "scripted", "partitions": 2, "settings": {"cleanup.policy": "compact"}}
    assert browser.api("/topics", "POST", {**request, "dry_run": True}, 201)["id"] is None
    assert "scripted" not in topics.names(), "a dry run created the topic"
    assert browser.api("/topics", "POST", request, 201)["id"] == browser.api("/topics/scripted")["id"]
    assert topics.config("scripted", "cleanup.policy") == "compact"

    browser.get("/topics/scirpted", 404).says("There is no topic named “scirpted”. Open scripted")
    assert [row["name"] for row in browser.api("/topics?sort=partitions")["topics"]] == ["new", "scripted"]
    assert [row[0] for row in browser.get("/topics?q=SCRIP").page.one("table").rows()] == ["scripted"]
    browser.get("/topics?q=ordres").says("No topic name contains “ordres”.")


def test_pages_list_each_message_once_from_the_newest_the_oldest_a_time_or_an_offset(topics, orders):
    assert topics.values("orders") == orders[::-1]
    assert topics.values("orders", start="oldest") == orders
    assert topics.values("orders", time="2023-11-14T22:15:20Z") == orders[120:]

    of_partition = [value.decode() for _, value, _ in topics.consume("orders", 2)]
    assert topics.values("orders", partition=2, start="offset", offset=3) == of_partition[3:]
    assert topics.values("orders", partition=2, offset=3) == of_partition[3:4]

    first = topics.browser.get("/topics/orders").says("Newest 50 messages", "130 messages", "order 129.")
    assert topics.browser.get(link(first, "Older messages")).page.one("table").rows()[0][4].split(".")[0] == "order 79"
    assert topics.browser.get(link(first, "Follow new messages")).page.one("main")["data-every"] == "1"
    assert len(topics.browser.get(link(first, "Download as JSON")).json()["messages"]) == 50

    topics.browser.submit(first, "Show messages", 400, partition="12").says("Topic orders has partitions 0 to 3.")
    topics.browser.get("/topics/orders?partition=2&offset=999", 404).says("Partition 2 has no message at offset 999.")
    topics.browser.get("/topics/orders?before=AAAA", 400).says("This link is damaged")
    partitions = topics.browser.get("/topics/orders/partitions").page.one("table").rows()
    assert partitions[2][3:] == ["0", str(len(of_partition)), "1", "1 of 1"]


@pytest.mark.usefixtures("orders")
def test_a_search_finds_text_and_a_key_in_each_partition(topics):
    browser = topics.browser
    assert topics.values("orders", q="der 12") == [f"order {number}." for number in (*range(129, 119, -1), 12)]
    assert len(topics.values("orders", q="order")) == 130

    by_key = browser.api("/topics/orders/messages?key=c-1")
    assert by_key["partition"] is None
    assert len(by_key["messages"]) == 4

    topics.produce(
        "orders", [{"key": "stray", "value": "elsewhere", "partition": (partition_for(b"stray", 4) + 1) % 4}]
    )
    browser.get("/topics/orders?key=stray").says("elsewhere", "1 found")
    assert browser.get("/topics/orders?q=r+77").page.one("mark").text == "r 77"
    browser.get("/topics/orders?q=c-99999").says("No message of orders contains “c-99999”. Searched all 131 messages.")


def test_binary_large_and_null_values_are_shown_downloaded_and_produced_again_exactly(topics):
    browser = topics.browser
    topics.create("mixed", retention_ms=-1)
    binary, large = bytes(range(256)), SECRET.encode() + b"x" * 300_000
    topics.produce(
        "mixed",
        [
            {"key": b"\xff\n", "value": binary, "headers": [("a", None), ("a", b"\0")]},
            {"key": "k", "value": f'\n{{"z":1.10,"a":"<script>{SECRET}"}}\r\n', "headers": [("trace-id", "7")]},
            {"key": "k", "value": None},
            {"key": "", "value": ""},
            {"value": large},
        ],
    )
    topics.append("mixed", [(-1, None, b"timeless")])
    page = browser.get("/topics/mixed").says(
        "00 01 02",
        '{ "z": 1.10, "a": "<script>',
        "header trace-id: 7",
        "tombstone",
        "no timestamp",
        "The download has all bytes.",
    )
    assert not page.page.one("main").all("script"), "the page has a script or the whole large value"
    assert len(page.body) < 100_000, "the page has a script or the whole large value"

    listed = topics.messages("mixed", start="oldest")
    assert base64.b64decode(listed[0]["value"]["base64"]) == binary
    assert listed[2]["value"] is None
    assert listed[4]["value"]["truncated"] is True

    for offset, part, expected in ((0, "value", binary), (0, "key", b"\xff\n"), (4, "value", large)):
        download = browser.get(f"/topics/mixed?partition=0&offset={offset}&raw={part}")
        assert download.body == expected, f"the {part} at {offset} differs"
        assert download.headers["Content-Disposition"].startswith("attachment"), f"the {part} at {offset} differs"

    browser.api("/topics/mixed/download?partition=0&offset=2", status=404)
    for offset in range(5):
        form = browser.get(f"/topics/mixed/produce?partition=0&offset={offset}")
        value = re.sub("\r?\n", "\r\n", form.page.one("main").one("form").fields()["value"])
        browser.submit(form, "Produce message", value=value).says(f"Produced to partition 0, offset {6 + offset}.")

    browser.api("/topics/mixed/messages", "POST", {"copy_of": {"partition": 0, "offset": 0}}, 201)
    consumed = topics.consume("mixed")
    assert consumed[6:] == consumed[:5] + consumed[:1], "a message that was produced again differs from its original"


def test_json_of_a_schema_registry_appears_with_its_schema_id(topics):
    topics.create("framed")
    topics.produce("framed", [{"value": b'\0\0\0\0\x07{"id":1}'}])
    topics.browser.get("/topics/framed").says('schema 7 {"id":1}')
    topics.browser.get("/topics/framed?as=hex").says("00 00 00 00 07 7b")


def test_markers_and_aborted_messages_are_neither_lag_nor_loss(topics):
    topics.create("payments")
    producer = Producer({**topics.settings, "transactional.id": "payments"})
    producer.init_transactions(SECONDS_MAX)
    producer.list_topics("payments", SECONDS_MAX)

    for end in (producer.commit_transaction, producer.abort_transaction):
        producer.begin_transaction()
        producer.produce("payments", b"payment")
        producer.flush(SECONDS_MAX)
        end(SECONDS_MAX)

    topics.commit("payer", "payments", 1)
    wait_until(
        lambda: topics.browser.api("/groups/payer")["messages_behind"] == 3, SECONDS_MAX, "both transactions have ended"
    )
    assert topics.browser.api("/groups/payer")["lag"] == {"kind": "exact", "ms": 0}

    with Client(topics.broker.port) as client:
        client.succeed(
            "DeleteRecords",
            2,
            {
                "topics": [{"name": "payments", "partitions": [{"partition_index": 0, "offset": 4}]}],
                "timeout_ms": 30_000,
            },
        )

    wait_until(lambda: topics.browser.api("/topics/payments")["messages"] == 0, SECONDS_MAX, "the messages are deleted")
    assert topics.browser.api("/groups/payer")["forecast"]["kind"] == "no_members"


@pytest.mark.usefixtures("inbox", "states")
def test_a_consumer_receives_the_produced_key_value_and_headers(topics):
    browser = topics.browser
    form, index = browser.get("/topics/inbox/produce"), partition_for("울산".encode(), 5)
    done = browser.submit(form, "Produce message", key="울산", value="a\r\nb", headers="h: 1\r\nh: 2:3").says(
        f"Produced to partition {index}, offset 0."
    )
    browser.submit(done, "Produce message", tombstone="yes", headers="")
    request = {"key": "울산", "value": {"base64": "AP8="}, "headers": [{"key": "n", "value": None}]}
    assert browser.api("/topics/inbox/messages", "POST", {**request, "dry_run": True}, 201)["partition"] == index
    assert browser.api("/topics/inbox/messages", "POST", request, 201)["offset"] == 2

    key = "울산".encode()
    assert topics.consume("inbox", index) == [
        (key, b"a\nb", [("h", b"1"), ("h", b"2:3")]),
        (key, None, []),
        (key, b"\0\xff", [("n", None)]),
    ]

    browser.submit(form, "Produce message", 400, value=SECRET, headers="no colon").says("Line 1 of the headers", SECRET)
    browser.submit(form, "Produce message", 400, partition="5").says("partitions 0 to 4")
    browser.submit(form, "Produce message", 413, value=SECRET * 500).says("The message was not produced.")
    browser.submit(browser.get("/topics/states/produce"), "Produce message", 400, value=SECRET).says("without key")


def test_a_correction_goes_to_the_partition_of_its_key_or_warns(topics):
    browser, path = topics.browser, "/topics/shelf"
    topics.create("shelf", 6, cleanup_policy="compact")
    # Only a search finds this key, because 600 messages follow it in its partition.
    topics.append("shelf", [(1000, b"old", b"1"), *[(2000, b"sku-1", b"11")] * 600], [4])
    topics.produce(
        "shelf", [{"key": f"sku-{number}", "value": "11"} for number in range(20)], partitioner="consistent_random"
    )

    for key, index in [("sku-1", 4), ("old", 4), ("new", zlib.crc32(b"new") % 6)]:
        planned = browser.api(f"{path}/messages", "POST", {"key": key, "dry_run": True}, 201)
        assert planned["partition"] == index
        assert planned["warning"] is None

    form = browser.get(f"{path}/produce")
    warned = browser.submit(form, "Produce message", 409, key="sku-1", value="0", partition="1").says(
        "is in partition 4"
    )
    browser.submit(warned, "Produce anyway").says("Produced to partition 1")
    browser.submit(form, "Produce message", 409, key="new").says("cannot tell which partition")
    browser.submit(browser.get(link(browser.get(f"{path}?key=sku-1"), "enable yeoul.get.enable")), "Change setting")
    browser.get(f"{path}?key=sku-1").says("Current value 0", "in other partitions: 4.")
    browser.get(f"{path}?key=new").says("This key has no value.")
    browser.get(f"{path}?key={'k' * 4097}").says("The current value is unknown.")
    browser.submit(form, "Produce message", 409, key='{"schema":null,"payload":"old"}').says("with other bytes")
    deleted = browser.api(f"{path}/messages", "POST", {"key": "sku-1"}, 201)
    assert deleted["partition"] == 1, f"the tombstone has the answer {deleted}"
    assert "in other partitions: 4." in deleted["warning"]

    browser.get(f"{path}?key=sku-1").says("A tombstone has deleted it.", "in other partitions: 4.")
    browser.get(f"{path}/add-partitions?partitions=12&keys=move").says("keeps its old value", "keeps the tombstone")
    topics.create("moved")
    topics.append("moved", [(1000, b"sku-1", b"11")])
    browser.api("/topics/moved/add-partitions", "POST", {"partitions": 6, "keep_key_order": True})
    browser.submit(browser.get("/topics/moved/produce?partition=0&offset=0"), "Produce message", 409).says(
        "goes to partition 1"
    )


def test_messages_of_transactions_have_their_outcome_and_internal_topics_are_decoded(topics):
    topics.create("ledger")
    producer = Producer({**topics.settings, "transactional.id": "till", "retry.backoff.ms": 10})
    producer.list_topics("ledger", SECONDS_MAX)
    producer.init_transactions(SECONDS_MAX)

    for value, end in (
        ("kept", producer.commit_transaction),
        ("dropped", producer.abort_transaction),
        ("open", producer.flush),
    ):
        producer.begin_transaction()
        producer.produce("ledger", value)
        producer.flush(SECONDS_MAX)
        end(SECONDS_MAX)

    outcomes = [(message["value"]["text"], message["transaction"]) for message in topics.messages("ledger")]
    assert outcomes == [("open", "pending"), ("dropped", "aborted"), ("kept", "committed")]

    topics.browser.get("/topics/ledger").says("aborted dropped", "pending open")
    topics.browser.get("/topics/ledger?partition=0&offset=1", 404)
    topics.browser.get("/topics/__transaction_state").says('{"transactionalId":"till"}', "CompleteAbort")
    topics.commit("auditors", "ledger", 1)
    key = topics.messages("__consumer_offsets", q="auditors")[0]["key"]
    assert key["text"] == '{"group":"auditors","topic":"ledger","partition":0}'
    topics.browser.api("/topics/__consumer_offsets/messages", "POST", {"value": "x"}, 400)


@pytest.mark.nightly
def test_pages_skip_the_gaps_of_a_compacted_topic(topics):
    topics.create("latest", cleanup_policy="compact", segment_ms=1, min_cleanable_dirty_ratio=0.01)
    now_ms = int(time.time() * 1000)
    topics.append(
        "latest",
        [(now_ms - 9000, b"first", b"stays"), *((now_ms - 9000, b"k", b"%d" % number) for number in range(2000))],
    )
    topics.append("latest", [(now_ms, b"last", b"rolls the segment")])
    wait_until(
        lambda: topics.values("latest", pages_max=1) == ["rolls the segment", "1999", "stays"],
        SECONDS_MAX,
        "the page shows the compacted topic",
        0.1,
    )

    assert topics.values("latest", start="offset", offset=5, limit=1) == ["1999", "rolls the segment"]


def test_a_setting_changes_as_its_preview_and_its_command_say(topics):
    browser, now_ms = topics.browser, int(time.time() * 1000)
    topics.create("events", yeoul_retention_arrival_enable="false")
    topics.append("events", [(now_ms - hours * HOUR_MS, None, b"event") for hours in (30, 20, 10, 9, 1)])
    topics.commit("replay", "events", 1)
    path = "/topics/events/settings/retention.ms"
    browser.get("/topics/events/settings").says("retention.ms 604800000 7 days default").page.one("a", href=path)
    form = browser.get(path)
    preview = browser.submit(form, "Preview", value="8", unit="hours").says(
        "Deletes up to 3 messages that replay has not read.", "Deletes up to 4 of 5 messages."
    )
    assert topics.config("events", "retention.ms") == "604800000"

    other_tab = browser.get(preview.path)
    button = "Change setting and delete up to 4 messages"
    browser.submit(preview, button).says("retention.ms 28800000 8 h topic")
    assert topics.config("events", "retention.ms") == "28800000"

    browser.submit(other_tab, button, 409).says("changed after the preview")
    browser.submit(browser.get(link(browser.get(form.path), "Reset to the default")), "Reset setting")
    assert topics.config("events", "retention.ms") == "604800000"

    run_command(command_of(preview))
    assert topics.config("events", "retention.ms") == "28800000"

    browser.submit(form, "Preview", 400, value="soon").says("The setting was not changed.")
    run_command(
        command_of(
            browser.get("/topics/events/settings/cleanup.policy?value=compact,delete").says(
                "Deletes each message that a newer message"
            )
        )
    )
    assert topics.config("events", "cleanup.policy") == "compact,delete"

    path = "/topics/events/settings/retention.bytes"
    assert browser.api(path, "PUT", {"value": "0", "dry_run": True})["loss"]["messages"] == 5

    browser.api(path, "PUT", {"value": "0", "dryRun": True}, 400)
    assert topics.config("events", "retention.bytes") == "-1"

    browser.api(path, "PUT", {"value": "1000000"})
    run_command(browser.api(f"{path}?dry_run=true", "DELETE")["command"])
    assert browser.api(path, "DELETE")["from"] == "-1"


@pytest.mark.usefixtures("states")
def test_deleting_messages_removes_exactly_the_previewed_offsets(topics):
    browser = topics.browser
    topics.create("logs", 2, retention_ms=-1)
    topics.append("logs", [(1000 * second, None, b"%d" % second) for second in range(10)], (0, 1))
    topics.commit("shipper", "logs", 1)
    form = browser.get("/topics/logs/delete-messages")
    run_command(
        command_of(
            browser.submit(form, "Preview", before="time", time="1970-01-01T00:00:03").says(
                "Deletes up to 5 messages that shipper has not read."
            )
        )
    )
    assert topics.starts("logs", 2) == [3, 3]

    run_command(command_of(browser.submit(form, "Preview", before="offset", offset="8", partition="1")))
    assert topics.values("logs", partition=1) == ["9", "8"]

    browser.submit(form, "Preview", 400, before="offset", offset="11", partition="1").says("from 0 to 10")
    plan = browser.api("/topics/logs/delete-messages?partition=0&offset=5")
    browser.api("/topics/logs/delete-messages", "POST", {"offsets": plan["offsets"], "topic_id": plan["topic_id"]})
    assert topics.starts("logs", 2) == [5, 8]

    preview = browser.submit(form, "Preview")
    topics.append("logs", [(20_000, None, b"after the preview")])
    browser.submit(preview, "Delete 7 messages")
    assert topics.values("logs") == ["after the preview"]
    browser.get("/topics/states/delete-messages").says("This topic is only compacted.")


def test_deleting_a_topic_removes_only_the_previewed_topic(topics):
    browser = topics.browser
    for name in ("a.b", "aXb"):
        topics.create(name)
    topics.commit("readers", "a.b", 0)
    preview = browser.get("/topics/a.b/delete").says("1 group loses its committed offsets: readers")
    browser.submit(preview, "Delete topic", 400, name="ab").says("The name does not match.")
    run_command(command_of(preview))
    assert topics.names() & {"a.b", "aXb"} == {"aXb"}

    topics.create("a.b")
    again = browser.submit(preview, "Delete topic", 409, name="a.b").says("deleted and created again")
    browser.submit(again, "Delete topic", name="a.b")
    plan = browser.api("/topics/aXb?dry_run=true", "DELETE")
    assert topics.names() & {"a.b", "aXb"} == {"aXb"}

    browser.api(f"/topics/aXb?topic_id={plan['topic_id']}", "DELETE")
    assert "aXb" not in topics.names(), "the topic still exists"


@pytest.mark.usefixtures("orders", "inbox")
def test_each_page_and_change_needs_the_acl_of_its_kafka_request(topics):
    alice, script = Browser(topics.broker).sign_in("alice"), Browser(topics.broker, basic("alice"))
    calls = {
        "READ": ("/topics/inbox/messages", "GET", None, 200),
        "WRITE": ("/topics/inbox/messages", "POST", {"value": "x"}, 201),
        "DESCRIBE_CONFIGS": ("/topics/inbox/settings", "GET", None, 200),
        "ALTER_CONFIGS": ("/topics/inbox/settings/segment.ms", "DELETE", None, 200),
        "CREATE": ("/topics", "POST", {"name": "inbox-2"}, 201),
        "DELETE": ("/topics/inbox/delete-messages", "POST", {"offsets": {"0": 0}}, 200),
    }
    describe = acl("alice", "DESCRIBE", "TOPIC", "inbox")

    with Client(topics.broker.port) as admin:
        admin.set_acls(describe)
        assert [(row["name"], row["retention"]) for row in script.api("/topics")["topics"]] == [("inbox", None)]

        alice.get("/topics").says("needs the permission Create")
        alice.get("/topics/inbox").says(
            "You need the permission Read for topic inbox.",
            "--operation Read --topic inbox",
            "needs the permission Write",
        )
        for path in ("/topics/orders", "/topics/ordres", "/topics/inbox?partition=0&offset=0&raw=value"):
            assert "Open orders" not in alice.get(path, 403).text, "the page reveals a topic"
        script.api("/topics/inbox", "DELETE", status=403)

        for operation, (path, method, body, status) in calls.items():
            admin.set_acls(describe)
            hint = script.api(path, method, body, 403)["command"]
            assert f"--operation {operation.title().replace('_', '')} " in hint, f"no hint for {operation}"
            admin.set_acls(describe, acl("alice", operation, "TOPIC", "inbox", PREFIXED))
            script.api(path, method, body, status)

        admin.set_acls(acl("alice", "WRITE", "TOPIC", "inbox"), acl("alice", "CREATE", "TOPIC", "team-", PREFIXED))
        alice.submit(alice.get("/topics/inbox/produce"), "Produce message", value="x").says("Produced to partition")
        script.api("/topics/inbox/messages", "POST", {"copy_of": {"partition": 0, "offset": 0}}, 403)
        alice.submit(alice.get(link(alice.get("/topics"), "Create topic")), "Create topic", name="team-a").says(
            "Topic team-a was created."
        )


@pytest.mark.usefixtures("haystack")
def test_searches_stream_their_rows_run_two_at_a_time_and_end_when_the_browser_leaves(topics):
    search = "/topics/haystack?q=needle"
    alice, bob = (Browser(topics.broker).sign_in(user) for user in ("alice", "bob"))

    def start(browser):
        cookies = "; ".join(f"{name}={value}" for name, value in browser.cookies.items())
        connection, received = socket.create_connection(("127.0.0.1", topics.broker.http_port), SECONDS_MAX), b""
        connection.sendall(f"GET {search} HTTP/1.1\r\nHost: 127.0.0.1\r\nCookie: {cookies}\r\n\r\n".encode())
        while b"Searching for" not in received:
            received += (part := connection.recv(1 << 16))
            assert part, f"the search did not start: {received[-300:]}"
        return connection, received

    first, received = start(bob)
    while b"<mark>needle</mark>" not in received:
        received += first.recv(1 << 16)
    assert b"Searched" not in received, "the row arrived only at the end of the search"

    bob.get(search, 429).says("You already run a search")
    with first, start(alice)[0]:
        topics.browser.get(search, 429).says("already runs 2 searches")
        topics.browser.get("/topics/haystack")

    # Without the cancellation, both searches would run for 10 s.
    wait_until(
        lambda: topics.browser.request("GET", search).status == 200, 7, "the searches end when their browsers leave"
    )


@pytest.mark.nightly
@pytest.mark.usefixtures("haystack")
def test_a_search_that_times_out_has_a_continuation(topics):
    page = Browser(topics.broker, basic("bob")).api("/topics/haystack/messages?q=needle")

    assert page["timed_out"], f"the search has no continuation: {page}"
    assert page["next"], f"the search has no continuation: {page}"


@pytest.mark.usefixtures("orders")
def test_the_pages_speak_korean(topics):
    browser = Browser(topics.broker, {"Accept-Language": "ko"})
    browser.cookies = topics.browser.cookies
    browser.get("/topics/orders?q=order").says("메시지 보내기", "이전 메시지 검색")


@pytest.mark.nightly
def test_pages_of_2_500_partitions_list_each_message_once(topics):
    """The offsets of so many partitions do not fit into an address."""
    topics.create("wide", 2500, retention_ms=-1)
    topics.append("wide", [(1000, None, b"same time")], range(2500))
    topics.append("wide", [(2000, None, b"later")], range(7))
    expected = [(index, 1) for index in range(6, -1, -1)] + [(index, 0) for index in range(2499, -1, -1)]

    for start, order in (("newest", expected), ("oldest", expected[::-1])):
        messages = topics.messages("wide", start=start, limit=500)
        assert [(message["partition"], message["offset"]) for message in messages] == order

    topics.browser.get("/topics/wide/partitions").says("1 to 50 of 2,500.")


@pytest.mark.nightly
def test_a_batch_that_decompresses_beyond_the_limit_is_named_and_its_neighbours_are_shown(topics):
    topics.create("bombs", retention_ms=-1)
    for value in (b"before", bytes(33 << 20), b"after"):
        topics.append("bombs", [(1, None, value)], codec=1)
    topics.browser.get("/topics/bombs").says("before", "The batch with offsets 1 to 1 has more than", "after")
    topics.browser.api("/topics/bombs/download?partition=0&offset=1", status=409)


@pytest.fixture
def cluster(tmp_path):
    """Node 1 has the console. Each node leads a partition of the topic spread, and has one message there."""
    cluster = Cluster(tmp_path, ("broker,controller", "broker"), ["yeoul"] * 2, {"min.insync.replicas": 1})
    add_console(cluster[1])

    with cluster:
        wait_for_console(cluster[1])
        browser = Browser(cluster[1])
        cluster.create_topic("spread", [[1], [2]])
        for index in (0, 1, 1):
            browser.api("/topics/spread/messages", "POST", {"value": f"on {index}", "partition": index}, 201)
        browser.api("/topics/spread/delete-messages", "POST", {"offsets": {"1": 1}})
        yield cluster


@pytest.mark.nightly
def test_the_form_permits_the_minimum_of_replicas_while_a_broker_is_down(cluster):
    minimum = "--alter --broker-defaults --add-config yeoul.topic.replicas.min=2".split()
    yeoul("configs", "--bootstrap-server", cluster[1].bootstrap, *minimum)
    cluster[2].stop()
    cluster.partition("spread", 1, leader=-1)

    browser = Browser(cluster[1])
    form = browser.get("/topics/new")
    browser.submit(form, "Create topic", name="safe")
    replicas = form.page.one("input", name="replicas")
    assert replicas["value"] == replicas["max"] == "2"


def test_pages_read_from_other_brokers_and_name_the_partitions_without_a_leader(cluster):
    browser = Browser(cluster[1])
    messages = browser.api("/topics/spread/messages")["messages"]
    assert sorted((message["partition"], message["offset"]) for message in messages) == [(0, 0), (1, 1)]

    cluster[2].stop()
    cluster.partition("spread", 1, leader=-1)
    browser.get("/topics/spread").says("on 0", "These partitions have no leader: 1.")
    refusal = browser.api("/topics/spread/messages", "POST", {"value": "x", "partition": 1}, 503)
    assert refusal["error"] == "LEADER_NOT_AVAILABLE"

    browser.api("/topics/spread/delete-messages", "POST", {"offsets": {"0": 1, "1": 2}}, 503)
    assert len(browser.api("/topics/spread/messages")["messages"]) == 1

    receipt = browser.submit(browser.get("/topics/spread/erase?partition=0&offset=0"), "Erase 1 message")
    receipt.says("Broker 2 pending: Node 2 is down.")
    assert browser.api("/topics/spread/messages")["messages"] == []


@pytest.mark.nightly
def test_pages_name_a_leader_that_does_not_answer(cluster):
    cluster[2].pause()

    page = Browser(cluster[1]).get("/topics/spread")

    page.says("on 0", "Broker 2 does not answer. It leads these partitions: 1.")
