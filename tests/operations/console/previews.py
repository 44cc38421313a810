"""The console and the commands give the same true preview of a change that deletes messages."""

import re
import time
from contextlib import closing

import pytest
from confluent_kafka import Producer

from tests.harness.checks import wait_until
from tests.harness.clusters import Cluster
from tests.harness.commands import yeoul
from tests.harness.console.members import commit, form_group
from tests.harness.console.web import SECONDS_MAX, Browser, add_console, console_broker, wait_for_console
from tests.harness.raw_groups import PROPERTIES, RawGroups
from tests.harness.security.acls import Client, acl
from tests.operations.console.topics import HOUR_MS, SETTINGS, Topics


@pytest.fixture(scope="module")
def topics():
    with console_broker({**PROPERTIES, **SETTINGS}) as broker:
        yield Topics(broker, Browser(broker))


def run(broker, line, code=0):
    done = yeoul(*line.split(), "--bootstrap-server", broker.bootstrap, code=code)
    return done.stdout + done.stderr


def fill(topics, name, partitions=1, **configs):
    """Each partition gets 10 messages that are 9 hours old."""
    topics.create(name, partitions, **configs)
    topics.append(name, [(int(time.time() * 1000) - 9 * HOUR_MS, None, b"x")] * 10, range(partitions))


def unread_on_page(page):
    return {
        group: count for count, group in re.findall(r"Deletes ((?:up to )?\d+) messages? that (\S+) has not", page.text)
    }


def unread_in_output(text):
    return dict(re.findall(r"Group (\S+) has not read (.+) of them", text))


def test_each_preview_names_each_group_of_each_kind_also_without_a_commit(topics):
    broker, browser = topics.broker, topics.browser
    fill(topics, "orders", 2, yeoul_retention_arrival_enable="false")
    commit(broker, "finished", {("orders", 0): 10, ("orders", 1): 10})
    commit(broker, "behind", {("orders", 0): 4, ("orders", 1): 10})
    commit(broker, "half", {("orders", 0): 10})
    (member,) = form_group(broker, "running", [("app", {"orders": [0, 1]})])
    raw = RawGroups(broker)
    with closing(raw.connection), closing(member.connection):
        joining = {"group_id": "modern", "member_id": "a", "rebalance_timeout_ms": 60_000, "topic_partitions": []}
        raw.ask("ConsumerGroupHeartbeat", 1, {**joining, "subscribed_topic_names": ["orders"]})
        raw.start_offsets("packers", "orders", [7, 10])
        raw.share_member("newcomers", "first", ["orders"])
        raw.stopped_application("stopped", "orders", [10, 8])
        raw.streams_member("counting", "first", "orders")
        exact = {"behind": "6", "stopped": "2"}
        limits = {"half": 10, "packers": 3} | dict.fromkeys(["running", "modern", "newcomers", "counting"], 20)
        expected = exact | {group: f"up to {count}" for group, count in limits.items()}

        for path, line in (("delete-messages?before=now", "delete-records"), ("delete", "topics delete")):
            page = browser.get(f"/topics/orders/{path}").says("Deletes 20 of 20 messages.")
            assert unread_on_page(page) == unread_in_output(run(broker, f"{line} orders")) == expected
            assert {f"/groups/{group}" for group in expected} <= {link["href"] for link in page.page.all("a")}
            assert "Further groups" not in page.text

        expected |= {group: f"up to {count}" for group, count in exact.items()}
        page = browser.get("/topics/orders/settings/retention.ms?value=8&unit=hours")
        output = run(broker, f"topics alter orders --config retention.ms={8 * HOUR_MS} --dry-run")
        assert unread_on_page(page) == unread_in_output(output) == expected
        assert topics.config("orders", "retention.ms") == "604800000"

        browser.submit(page, "Change setting and delete up to 20 messages")
        assert topics.config("orders", "retention.ms") == str(8 * HOUR_MS)


def test_a_count_omits_markers_and_an_aborted_message_makes_it_an_upper_limit(topics):
    topics.create("ledger")
    producer = Producer({**topics.settings, "transactional.id": "till", "retry.backoff.ms": 10})
    producer.init_transactions(SECONDS_MAX)
    for end in (producer.commit_transaction, producer.commit_transaction, producer.abort_transaction):
        producer.begin_transaction()
        producer.produce("ledger", "x")
        producer.flush(SECONDS_MAX)
        end(SECONDS_MAX)

    topics.browser.get("/topics/ledger/delete-messages?offset=4").says("Delete 2 messages")
    topics.browser.get("/topics/ledger/delete-messages?before=now").says("Delete up to 3 messages")
    # The limit is enough for the three messages, but not with their markers.
    assert "up to 1 record" in run(topics.broker, "topics alter ledger --config retention.bytes=300 --dry-run")
    assert "Would delete 2 records" in run(topics.broker, "delete-records ledger --before-offset 4")
    assert run(topics.broker, "delete-records ledger --before-offset 4 --execute") == "Deleted 2 records.\n"
    assert topics.starts("ledger", 1) == [4]


def test_the_preview_of_a_retention_honors_arrivals_defaults_and_the_sizes_of_messages(topics):
    fill(topics, "import")
    page = topics.browser.get("/topics/import/settings/retention.ms?value=8&unit=hours")
    page.says("Deletes no messages now.", "Keeps 10 messages with old timestamps at least until")
    output = run(topics.broker, f"topics alter import --config retention.ms={8 * HOUR_MS} --dry-run")
    assert "Would delete no records now.\nWould keep 10 records" in output

    topics.create("archive", retention_ms=-1, yeoul_retention_arrival_enable="false")
    topics.append("archive", [(1000, None, b"x")] * 100)
    output = run(topics.broker, "topics alter archive --delete-config retention.ms --dry-run")
    assert "from -1 to 604800000.\nWould delete up to 100 records of 100" in output

    topics.append("archive", [(1000, None, bytes(50_000))])
    change = topics.browser.api("/topics/archive/settings/retention.bytes", "PUT", {"value": "50500", "dry_run": True})
    assert change["loss"]["messages"] == 100


def test_a_confirmation_fails_if_a_group_would_lose_more_but_not_for_new_messages(topics):
    browser = topics.browser
    fill(topics, "jobs")
    commit(topics.broker, "workers", {("jobs", 0): 10})
    preview = browser.get("/topics/jobs/delete-messages?before=offset&offset=8&partition=0")
    whole = browser.get("/topics/jobs/delete")
    commit(topics.broker, "workers", {("jobs", 0): 5})

    failed = browser.submit(whole, "Delete topic", 409, name="jobs").says("workers would lose more")
    assert failed.page.one("input", name="name")["value"] == "jobs"
    failed = browser.submit(preview, "Delete 8 messages", 409).says("Deletes 3 messages that workers has not read.")
    assert failed.page.one("input", name="offset")["value"] == "8"
    assert topics.starts("jobs", 1) == [0]

    topics.append("jobs", [(1000, None, b"later")])
    browser.submit(failed, "Delete 8 messages")
    assert topics.starts("jobs", 1) == [8]


def test_a_confirmation_fails_if_new_messages_bring_a_loss_where_the_preview_showed_none(topics):
    browser = topics.browser
    topics.create("bills")
    empty = browser.get("/topics/bills/delete").says("all messages that arrive after this preview")
    limit = browser.get("/topics/bills/settings/retention.bytes?value=1000").says("Deletes no messages now.")
    topics.append("bills", [(1000, None, bytes(2000))])

    browser.submit(limit, "Change setting", 409).says("Deletes up to 1 of 1 messages.", "keeps deleting")
    browser.submit(empty, "Delete topic", 409, name="bills").says("Deletes 1 of 1 messages.")

    commit(topics.broker, "billing", {("bills", 0): 1})
    all_read = browser.get("/topics/bills/delete")
    topics.append("bills", [(1000, None, b"unread")])
    named = browser.submit(all_read, "Delete topic", 409, name="bills").says("1 message that billing has not read.")

    topics.append("bills", [(1000, None, b"steady traffic")])
    browser.submit(named, "Delete topic", name="bills")


@pytest.mark.parametrize("setting", ["min.compaction.lag.ms", "delete.retention.ms"])
def test_an_earlier_compaction_has_a_preview(topics, setting):
    name = setting.replace(".", "-")
    topics.create(name, cleanup_policy="compact", **{setting: 2 * HOUR_MS})
    topics.append(name, [(int(time.time() * 1000), b"pen", None)] * 10)
    alter = f"topics alter {name} --dry-run --config {setting}="

    assert "Would delete up to 10 records" in run(topics.broker, f"{alter}{HOUR_MS}")
    assert "Would delete" not in run(topics.broker, f"{alter}{3 * HOUR_MS}")


def test_a_command_changes_a_setting_at_once_also_if_that_deletes_records(topics):
    fill(topics, "scratch")
    run(topics.broker, "topics alter scratch --config retention.bytes=1 --config yeoul.get.enable=false")
    assert topics.config("scratch", "retention.bytes") == "1"


def test_a_reset_counts_the_records_that_a_group_without_a_commit_skips(topics):
    fill(topics, "backlog")
    assert "to skip: up to 10." in run(topics.broker, "groups reset-offsets fresh --topic backlog --to-latest")


def test_a_change_without_a_preview_needs_only_its_own_permission(tmp_path):
    login = tmp_path / "alice.properties"
    login.write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=org.apache.kafka.common.security.plain."
        'PlainLoginModule required username="alice" password="alice-secret";'
    )
    with console_broker(SETTINGS, has_logins=True) as broker, Client(broker.port) as admin:
        topics = Topics(broker, None)
        fill(topics, "inbox")
        flags = "--bootstrap-server", f"127.0.0.1:{broker.login_port}", "--command-config", login
        alter = "topics", "alter", "inbox", "--config", "retention.bytes=1", *flags
        admin.set_acls(acl("alice", "ALTER_CONFIGS", "TOPIC", "inbox"))

        assert "preview needs Describe" in yeoul(*alter, "--dry-run", code=1).stderr
        yeoul(*alter)
        assert topics.config("inbox", "retention.bytes") == "1"

        admin.set_acls(acl("alice", "DELETE", "TOPIC", "inbox"))
        yeoul("topics", "delete", "inbox", "--execute", *flags)


def test_a_growth_fails_after_another_one_and_a_compacted_topic_is_offered_the_growth_that_it_accepts(topics):
    browser = topics.browser
    topics.create("states", cleanup_policy="compact")
    path = "/topics/states/add-partitions"
    refusal = browser.get(f"{path}?partitions=2&keys=keep", 409).says("Choose “Read new partitions at once”")
    assert "Copy" not in refusal.text + run(topics.broker, "topics alter states --partitions 2 --keep-key-order", 1)

    preview = browser.submit(browser.get(path), "Preview", partitions="4")
    run(topics.broker, "topics alter states --partitions 2 --execute")
    browser.submit(browser.submit(preview, "Add 3 partitions", 409), "Add 2 partitions")


def test_the_command_and_the_form_create_the_same_topic_for_puts(topics):
    run(topics.broker, "topics create stock --puts")
    topics.browser.submit(topics.browser.get("/topics/new"), "Create topic", name="seats", puts="yes")

    for topic in ("stock", "seats"):
        run(topics.broker, f"put {topic} pen 7")
        assert "protected" in run(topics.broker, f"topics delete {topic} --execute", 1)
    assert run(topics.broker, "configs stock").replace("stock", "seats") == run(topics.broker, "configs seats")
    run(topics.broker, "topics create wide --puts --partitions 2", 1)

    hold = {"key": "order", "value": "held", "expires": {"after_ms": HOUR_MS}}
    topics.browser.api("/topics/stock/values", "POST", {"writes": [hold]})
    run(topics.broker, "topics alter stock --config yeoul.deletion.protection=false")
    topics.browser.get("/topics/stock/settings/yeoul.put.enable?value=false").says("1 waiting expiry stops.")
    assert "1 waiting expiry would stop." in run(topics.broker, "topics alter stock --config yeoul.put.enable=false")


def test_a_preview_says_that_its_user_may_not_see_all_groups():
    with console_broker(SETTINGS, has_logins=True) as broker, Client(broker.port) as admin:
        topics = Topics(broker, None)
        fill(topics, "inbox")
        topics.commit("secret", "inbox", 0)
        admin.set_acls(acl("alice", "DELETE", "TOPIC", "inbox"))

        page = Browser(broker).sign_in("alice").get("/topics/inbox/delete-messages?before=now")

        page.says("You may not see all groups.", "Delete up to 10 messages")
        assert "secret" not in page.text


def test_a_deletion_while_a_broker_is_down_names_all_that_is_unknown(tmp_path):
    settings = {"min.insync.replicas": 1, "offsets.topic.replication.factor": 1, "offsets.topic.num.partitions": 2}
    cluster = Cluster(tmp_path, ("broker,controller", "broker"), ["yeoul"] * 2, settings)
    add_console(cluster[1])
    with cluster:
        wait_for_console(cluster[1])
        browser = Browser(cluster[1])
        cluster.create_topic("spread", [[1], [2]])
        for index in (0, 1):
            browser.api("/topics/spread/messages", "POST", {"value": "x", "partition": index}, 201)
        run(cluster[1], "groups reset-offsets readers --topic spread --to-earliest --execute")
        path = "/topics/spread/delete-messages?before=now"
        whole = browser.get(path).says("Deletes 2 messages that readers has not read.")

        cluster[2].stop()
        cluster.partition("spread", 1, leader=-1)
        browser.submit(whole, "Delete 2 messages", 503).says("No messages were deleted.")
        unknown = ("The broker of some groups does not answer.", "These partitions have no leader: 1.")
        browser.get("/topics/spread/delete").says(*unknown)
        assert all(text in run(cluster[1], "topics delete spread") for text in unknown)
        assert "nothing was deleted" in run(cluster[1], "delete-records spread --execute", 1)

        browser.submit(browser.get(path).says(*unknown, "keep their messages"), "Delete up to 1 message")
        assert browser.api("/topics/spread/messages")["messages"] == []
        run(cluster[1], "topics delete spread --execute")
        wait_until(lambda: not browser.api("/topics?q=spread")["topics"], SECONDS_MAX, "the topic is deleted")
