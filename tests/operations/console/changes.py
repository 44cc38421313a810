"""The list of changes: each kind with its author, permissions, secrets, ordinary commits, and a restart."""

import json
import time

import pytest

from tests.harness.batch import batch, record
from tests.harness.checks import wait_until
from tests.harness.clusters import METADATA_LOG
from tests.harness.console.members import form_group
from tests.harness.console.web import SECONDS_MAX, Browser, basic, console_broker, wait_for_console
from tests.harness.kafka_tools import KafkaTools
from tests.harness.security.acls import Client, acl
from tests.operations.console.erasures import erase

TOPIC, NODE = 2, 4
WAIT = {"timeout_ms": 30_000}
SECRET = "do-not-show-this"


def listed(node, user="admin"):
    return Browser(node, basic(user)).api("/changes?limit=1000")


def matching(node, user="admin", **fields):
    return [change for change in listed(node, user)["changes"] if fields.items() <= change.items()]


def expect_once(node, **fields):
    """Waits for a change with these fields, and fails if the list has it twice."""
    found = wait_until(lambda: matching(node, **fields), SECONDS_MAX, f"the change {fields}")
    assert len(found) == 1, f"the change occurs more than once: {found}"
    return found[0]


def alter(client, kind, resource, name, value):
    setting = {"name": name, "config_operation": int(value is None), "value": value}
    client.succeed(
        "IncrementalAlterConfigs",
        1,
        {"resources": [{"resource_type": kind, "resource_name": resource, "configs": [setting]}]},
    )


def commit(group, offset, **fields):
    return {"group_id": group, "topics": [{"name": "orders", "partitions": [{"committed_offset": offset, **fields}]}]}


def fetch_metadata_log(port):
    """Reads the start of the metadata log from the controller listener of the active controller."""
    with Client(port) as observer:
        epoch = observer.succeed("DescribeQuorum", 0, METADATA_LOG)["topics"][0]["partitions"][0]["leader_epoch"]
        partition = {"current_leader_epoch": epoch, "last_fetched_epoch": 0, "partition_max_bytes": 1 << 20}
        response = observer.ask("Fetch", 17, {"topics": [{"topic_id": f"{1:032}", "partitions": [partition]}]})
    return response["responses"][0]["partitions"][0]


def change_topics(broker, admin):
    """Lets alice and admin create, change and delete topics. Bob may only describe orders."""
    admin.set_acls(acl("alice", "ALL", "TOPIC", "*"), acl("bob", "DESCRIBE", "TOPIC", "orders"))
    with Client(broker.login_port, "alice") as alice:
        alice.create_topic("orders")
        alter(admin, TOPIC, "orders", "retention.ms", "-1")
        alter(alice, TOPIC, "orders", "retention.ms", None)
        alice.succeed("CreatePartitions", 3, {"topics": [{"name": "orders", "count": 3, "assignments": None}], **WAIT})
        admin.retry("Metadata", 12, {"topics": [{"name": "automatic"}], "allow_auto_topic_creation": True})
        alice.succeed("DeleteTopics", 5, {"topic_names": ["automatic"], **WAIT})


@pytest.fixture(scope="module")
def broker():
    with console_broker(has_logins=True) as broker:
        yield broker


@pytest.fixture(scope="module")
def admin(broker):
    with Client(broker.login_port, "admin") as admin:
        yield admin


@pytest.fixture(scope="module")
def changed_topics(broker, admin):
    change_topics(broker, admin)


@pytest.fixture(scope="module")
def failures_and_a_secret(broker, admin, changed_topics):
    with Client(broker.login_port, "bob") as bob:
        bob.ask("DeleteTopics", 5, {"topic_names": ["orders"], **WAIT})
        bob.ask("DeleteRecords", 2, {"topics": [{"name": "orders", "partitions": [{"offset": 0}]}], **WAIT})
    alter(admin, NODE, "1", "listener.name.users.ssl.key.password", SECRET)


@pytest.fixture(scope="module")
def changed_offsets_and_records(admin, changed_topics):
    admin.retry("FindCoordinator", 3, {"key": "billing"})
    admin.retry("OffsetCommit", 8, commit("billing", 30, committed_leader_epoch=0))
    admin.succeed("OffsetCommit", 8, commit("billing", 10))
    admin.succeed("OffsetCommit", 8, commit("billing", 15))
    admin.succeed("OffsetDelete", 0, commit("billing", 0))
    admin.succeed("DeleteGroups", 2, {"groups_names": ["billing"]})
    admin.succeed(
        "Produce",
        9,
        {"acks": -1, **WAIT, "topic_data": [{"name": "orders", "partition_data": [{"records": batch(record(b"v"))}]}]},
    )
    admin.succeed(
        "DeleteRecords",
        2,
        {"topics": [{"name": "orders", "partitions": [{"offset": 1}, {"partition_index": 1, "offset": 0}]}], **WAIT},
    )


@pytest.fixture(scope="module")
def working_consumers(broker, changed_topics):
    """Three instances join the group export, and a consumer without a membership commits for manual."""
    join = {
        "group_id": "export",
        "session_timeout_ms": 10_000,
        "protocol_type": "consumer",
        "protocols": [{"name": "range"}],
    }
    with Client(broker.port) as consumer:
        consumer.retry("FindCoordinator", 3, {"key": "export"})
        consumer.retry("OffsetFetch", 7, {"group_id": "export", "topics": None})
        for instance in range(3):
            consumer.send("JoinGroup", 5, join, client_id=f"report-job-{instance}")
            consumer.receive()
        for offset in range(20):
            consumer.retry("OffsetCommit", 8, commit("manual", offset))


@pytest.mark.usefixtures("changed_topics")
def test_topics_and_settings_have_their_authors(broker):
    created = expect_once(broker, type="topic_created", topic="orders", partitions=1, by="User:alice")
    assert abs(created["time_ms"] / 1000 - time.time()) < SECONDS_MAX, f"the time is wrong: {created}"

    expect_once(broker, type="setting_changed", name="retention.ms", to="-1", by="User:admin", **{"from": None})
    expect_once(broker, type="setting_changed", name="retention.ms", to=None, by="User:alice", **{"from": "-1"})
    expect_once(broker, type="partitions_added", topic="orders", to=3, by="User:alice", **{"from": 1})
    expect_once(broker, type="topic_created", topic="automatic", by="User:admin")
    expect_once(broker, type="topic_deleted", topic="automatic", by="User:alice")


@pytest.mark.usefixtures("failures_and_a_secret")
def test_secrets_and_failures_do_not_appear(broker):
    expect_once(broker, type="setting_changed", is_sensitive=True, to=None, by="User:admin")
    assert SECRET not in json.dumps(listed(broker))
    assert not matching(broker, by="User:bob"), f"the list is {listed(broker)}"


@pytest.mark.usefixtures("changed_offsets_and_records")
def test_groups_and_records_have_their_authors(broker):
    resets = [
        (change["skipped"], change["repeated"], change["by"])
        for change in matching(broker, type="offsets_reset", group="billing")
    ]
    assert resets == [(5, 0, "User:admin"), (0, 20, "User:admin")], f"the resets are {resets}"

    expect_once(broker, type="offsets_deleted", group="billing", topic="orders", partitions=1, by="User:admin")
    expect_once(broker, type="group_deleted", group="billing", by="User:admin")
    expect_once(broker, type="records_deleted", topic="orders", partitions=2, by="User:admin")


@pytest.mark.usefixtures("working_consumers")
def test_consumers_add_only_their_application(broker):
    expect_once(broker, type="application_joined", group="export", application="report-job")
    assert not matching(broker, group="manual"), f"ordinary commits appear: {matching(broker, group='manual')}"


@pytest.mark.usefixtures("failures_and_a_secret", "changed_offsets_and_records", "working_consumers")
def test_a_viewer_sees_only_permitted_resources(broker):
    shown = {(change["type"], change.get("topic")) for change in listed(broker, "bob")["changes"]}
    expected = {
        ("broker_added", None),
        *((kind, "orders") for kind in ("topic_created", "partitions_added", "records_deleted")),
    }

    assert shown == expected, f"bob sees {shown}"


def test_the_page_names_who_has_skipped_and_erased_and_has_no_internal_setting(broker, admin):
    browser = Browser(broker).sign_in("admin")
    admin.create_topic("jobs")
    for _ in range(3):
        browser.api("/topics/jobs/messages", "POST", {"value": "job"}, 201)
    (member,) = form_group(broker, "workers", [("worker", {"jobs": [0]})])
    member.commit({("jobs", 0): 0})

    # The member keeps its partition, so the skip waits, and its sender repeats it.
    topics = [{"name": "jobs", "partitions": [{"committed_offset": 1}]}]
    skip = {"group_id": "workers", "generation_id_or_member_epoch": 0, "member_id": "yeoul-skip", "topics": topics}
    for _ in range(2):
        admin.ask("OffsetCommit", 8, skip)
    receipt = erase(browser, "jobs", 2)
    browser.api("/topics/jobs/add-partitions", "POST", {"partitions": 2, "keep_key_order": True})

    expect_once(broker, type="partitions_added", topic="jobs")
    page = browser.get("/changes?q=jobs")
    assert [row[1:] for row in page.page.one("table").rows()] == [
        ["Partitions of topic jobs increased from 1 to 2", "admin"],
        ["Erasure of 1 message of topic jobs requested", "admin"],
        ["Group workers skipped from offset 0 to 1 in partition 0 of jobs", "admin"],
        ["Topic jobs created, 1 partition", "admin"],
    ]
    page.page.one("a", href=f"/erasures/{receipt}")


def test_a_skip_in_a_partition_without_a_commit_has_a_row(broker, admin):
    browser = Browser(broker).sign_in("admin")
    admin.create_topic("unread")
    browser.api("/topics/unread/messages", "POST", {"value": "job"}, 201)
    form_group(broker, "beginners", [("beginner", {"unread": [0]})])

    topics = [{"name": "unread", "partitions": [{"committed_offset": 1}]}]
    skip = {"group_id": "beginners", "generation_id_or_member_epoch": 0, "member_id": "yeoul-skip", "topics": topics}
    admin.ask("OffsetCommit", 8, skip)

    expect_once(broker, type="records_skipped", group="beginners", to=1, **{"from": None})
    browser.get("/changes?q=unread").says("Group beginners skipped to offset 1 in partition 0 of unread")


def test_a_restart_keeps_the_changes_of_the_metadata():
    with console_broker(has_logins=True) as broker:
        with Client(broker.login_port, "admin") as admin:
            change_topics(broker, admin)

        broker.kill()
        wait_for_console(broker.start())

        expect_once(broker, type="broker_restarted", broker=1)
        expect_once(broker, type="topic_deleted", topic="automatic", by=None)
        expect_once(broker, type="setting_changed", name="retention.ms", to=None, **{"from": "-1"})


@pytest.mark.nightly
def test_kafkas_tool_resets_offsets(broker, admin):
    admin.create_topic("tool")
    data = [{"name": "tool", "partition_data": [{"records": batch(record(b"v"))}]}]
    admin.succeed("Produce", 9, {"acks": -1, **WAIT, "topic_data": data})

    with KafkaTools() as tools:
        for offset in ("--to-latest", "--shift-by=-1"):
            words = [
                "--bootstrap-server",
                broker.bootstrap,
                "--group=tool",
                "--topic=tool:0",
                "--reset-offsets",
                offset,
                "--execute",
            ]
            code, out, error = tools.call("org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", words, "")
            assert code == 0, out + error

    assert [change["repeated"] for change in matching(broker, type="offsets_reset", group="tool")] == [1, 0], (
        f"the list is {listed(broker)}"
    )


@pytest.mark.nightly
def test_a_shortened_log_starts_from_a_snapshot():
    small = {
        "metadata.log.max.record.bytes.between.snapshots": 1000,
        "metadata.log.segment.ms": 100,
        "metadata.max.retention.bytes": 1,
    }
    with console_broker(small) as broker, Client(broker.port) as admin:
        admin.create_topic("orders")
        created = admin.succeed("DescribeQuorum", 0, METADATA_LOG)["topics"][0]["partitions"][0]["high_watermark"]
        values = iter(range(1000, 100_000))

        def is_shortened():
            alter(admin, TOPIC, "orders", "retention.ms", str(next(values)))
            return fetch_metadata_log(broker.controller_port)["log_start_offset"] > created

        wait_until(is_shortened, 3 * SECONDS_MAX, "retention deletes the creation of the topic", 0.1)
        last = next(values)
        alter(admin, TOPIC, "orders", "retention.ms", str(last))
        expect_once(broker, owner={"type": "topic", "name": "orders"}, to=str(last), **{"from": str(last - 1)})

        assert not matching(broker, type="topic_created"), "the list contains a change of the snapshot"
