"""The erasure of a shown message, and the receipts. A Kafka consumer verifies each result."""

import json

import pytest
from confluent_kafka import Producer

from tests.harness.checks import wait_until
from tests.harness.clusters import Cluster
from tests.harness.commands import yeoul
from tests.harness.console.web import SECONDS_MAX, Browser, add_console, basic, console_broker, wait_for_console
from tests.harness.security.acls import Client, acl
from tests.operations.console.topics import SECRET, SETTINGS, Topics, command_of, link, run_command

LINK = "Erase message"
BUTTON = "Erase 1 message"
COMPACTED_BUTTON = "Erase 1 message with its earlier values"


def preview(topic, offset):
    return f"/topics/{topic}/erase?partition=0&offset={offset}"


def erase(browser, topic, offset):
    fields = {"partition": 0, "offset": offset, "fingerprint": browser.api(preview(topic, offset))["fingerprint"]}
    return browser.api(f"/topics/{topic}/erase", "POST", fields, 201)["id"]


def fill(topics, topic, *batches, **configs):
    """Creates a topic. A batch is a text with values, whose first letters are their keys."""
    topics.create(topic, retention_ms=-1, **configs)
    for batch in batches:
        topics.append(topic, [(1000, value[:1], value) for value in batch.encode().split()], codec=1)


def consumed(topics, topic):
    return [value.decode() for _, value, _ in topics.consume(topic)]


@pytest.fixture(scope="module")
def audit(tmp_path_factory):
    """The file of the audit trail."""
    return tmp_path_factory.mktemp("audit") / "audit.log"


@pytest.fixture(scope="module")
def topics(audit):
    """The first test makes the first erasure of this broker, so new tests go behind it."""
    with console_broker({**SETTINGS, "yeoul.audit.file": audit}, has_logins=True) as broker:
        yield Topics(broker, Browser(broker).sign_in("admin"))


def test_a_confirmation_erases_the_shown_message_with_a_receipt_and_an_audit_entry(topics, audit):
    browser = topics.browser
    fill(topics, "notes", f"hello {SECRET} bye")
    topics.commit("mailer", "notes", 2)
    topics.commit("slow", "notes", 1)
    page = browser.get(link(browser.get("/topics/notes?partition=0&offset=1"), LINK)).says(
        SECRET, "copies: mailer.", "Raises the feature"
    )
    browser.submit(page, BUTTON, 403, token="")
    browser.get("/erasures").says("There are no erasures.")
    path = browser.submit(page, BUTTON, reason="ticket <7>").path
    assert consumed(topics, "notes") == ["hello", "bye"]

    wait_until(lambda: browser.api(path)["state"] == "complete", SECONDS_MAX, "the erasure is complete")
    receipt = browser.get(path).says(
        "User:admin", "ticket <7>", "Partition 0, offset 1", "State: complete", "Broker 1 erased", "mailer", "Backups"
    )
    assert browser.submit(page, BUTTON).path == path

    browser.submit(page, BUTTON, 404, fingerprint="other").says("deleted or erased")
    table = browser.get(link(browser.get("/changes"), "Erasures")).page.one("table")
    assert [row[1:] for row in table.rows()] == [["notes", "1", "complete", "User:admin", "ticket <7>"]]
    assert table.one("a")["href"] == path

    korean = Browser(topics.broker, {"Accept-Language": "ko"})
    korean.cookies = browser.cookies
    korean.get(path).says("삭제 증빙", "백업")

    def entries():
        return [line for line in audit.read_text().splitlines() if "ticket <7>" in line and "yeoul-console" in line]

    wait_until(entries, SECONDS_MAX, "the audit trail has the request")
    assert json.loads(entries()[0])["principal"] == "User:admin"
    assert SECRET not in receipt.text + json.dumps(browser.api(path)) + audit.read_text(), (
        "the receipt or the audit trail has the value"
    )
    for unknown in ("nothing", "A" * 22, "B" * 21 + "A"):
        browser.get(f"/erasures/{unknown}", 404)


def test_a_stale_preview_and_bad_input_erase_nothing(topics):
    browser = topics.browser
    fill(topics, "again", "a1 a2")
    page = browser.get(preview("again", 1))
    refused = browser.submit(page, BUTTON, 400, reason="사유" * 200).says("at most 1,000 bytes")
    assert refused.page.one("input", name="reason")["value"] == "사유" * 200
    browser.submit(page, BUTTON, 409, offset=0)
    browser.api("/topics/again", "DELETE")
    fill(topics, "again", "a3 a4")
    browser.submit(page, BUTTON, 409).says("changed after the preview")
    page = browser.get(preview("again", 1))
    browser.api("/topics/again/settings/cleanup.policy", "PUT", {"value": "compact"})
    browser.submit(page, BUTTON, 409)
    fields = {"partition": 0, "offset": 1, "fingerprint": browser.api(preview("again", 1))["fingerprint"]}
    browser.api("/topics/again/erase", "POST", {**fields, "dry_run": True}, 400)

    # The commit creates the internal topic.
    topics.commit("reader", "again", 0)
    for topic, offset, status in (("again", 2, 404), ("again", -1, 404), ("__consumer_offsets", 0, 400)):
        browser.api(preview(topic, offset), status=status)

    assert consumed(topics, "again") == ["a3", "a4"]


def test_older_values_of_a_compacted_key_vanish_too_unless_the_message_is_aborted(topics):
    browser = topics.browser
    fill(topics, "latest", "a1 b1 a2 a3", cleanup_policy="compact", segment_ms=1 << 60)
    browser.submit(browser.get(preview("latest", 2)).says("Also erases all earlier messages"), COMPACTED_BUTTON).says(
        "one key up to offset 2"
    )
    producer = Producer({**topics.settings, "transactional.id": "till", "retry.backoff.ms": 10})
    producer.list_topics("latest", SECONDS_MAX)
    producer.init_transactions(SECONDS_MAX)
    producer.begin_transaction()
    producer.produce("latest", "b2", "b")
    producer.flush(SECONDS_MAX)
    browser.get(preview("latest", 4), 409).says("open transaction")
    producer.abort_transaction(SECONDS_MAX)
    wait_until(
        lambda: topics.messages("latest")[0]["transaction"] == "aborted", SECONDS_MAX, "the transaction is aborted"
    )
    erase(browser, "latest", 4)
    assert consumed(topics, "latest") == ["b1", "a3"]
    assert topics.values("latest") == ["a3", "b1"]

    topics.append("latest", [(1000, b"b", None), (1000, b"k" * 9000, b"long")])
    topics.commit("cache", "latest", 6)
    browser.get(preview("latest", 6)).says("Group cache has not read this tombstone.")
    erase(browser, "latest", 7)
    assert "long" not in topics.values("latest")


def test_an_erasure_covers_the_skipped_copies_of_the_message(topics):
    browser = topics.browser
    fill(topics, "mails", "a1 a2")
    topics.commit("sender", "mails", 0)
    before_skip = browser.get(preview("mails", 1))
    run_command(
        f"yeoul groups skip sender --bootstrap-server {topics.broker.bootstrap} --to-latest --save-to mails.skipped --execute"
    )

    page = browser.get(preview("mails", 1)).says("Also erases its copies in mails.skipped: 1.")
    browser.submit(before_skip, BUTTON, 409).says("changed after the preview")
    path = browser.submit(page, "Erase 2 messages").path

    wait_until(lambda: browser.api(path)["state"] == "complete", SECONDS_MAX, "the erasure is complete")
    assert consumed(topics, "mails.skipped") == ["a1"]


def test_pages_and_queries_pass_empty_batches(topics):
    browser = topics.browser
    fill(topics, "gaps", *"0123456")
    for offset in (0, 2, 3, 5):
        erase(browser, "gaps", offset)
    run_command(command_of(browser.get(preview("gaps", 6))) + " --wait")

    for limit in (1, 50):
        assert topics.values("gaps", limit=limit) == ["4", "1"]
        assert topics.values("gaps", start="oldest", limit=limit) == ["1", "4"]

    for offset in (0, 2, 6):
        browser.get(preview("gaps", offset), 404)
    assert browser.api("/sql?q=select+_offset+from+gaps+order+by+1")["rows"] == [["1"], ["4"]]

    for offset in (1, 4):
        erase(browser, "gaps", offset)
    browser.get("/topics/gaps").says("Topic gaps has no messages.")


def test_a_request_needs_read_and_delete_and_a_receipt_needs_describe(topics):
    alice, script = Browser(topics.broker).sign_in("alice"), Browser(topics.broker, basic("alice"))
    fill(topics, "hidden", "a")
    hidden = erase(topics.browser, "hidden", 0)
    fill(topics, "inbox", "a b", yeoul_table_enable="true")
    fields = {"partition": 0, "offset": 0, "fingerprint": topics.browser.api(preview("inbox", 0))["fingerprint"]}
    read, delete = (acl("alice", operation, "TOPIC", "inbox") for operation in ("READ", "DELETE"))

    with Client(topics.broker.port) as admin:
        for granted, missing in ((read, "Delete"), (delete, "Read")):
            admin.set_acls(granted)
            assert LINK not in alice.get("/topics/inbox").text, "the page offers an erasure"
            alice.get(preview("inbox", 0)).says(f"You need the permission {missing}")
            script.api("/topics/inbox/erase", "POST", fields, 403)
        admin.set_acls(read, delete)
        alice.get(f"/erasures/{erase(script, 'inbox', 0)}").says(
            "User:alice", "State: pending", "Table pending:", "--bootstrap-server 127."
        )

    assert [receipt["topic"] for receipt in script.api("/erasures")["erasures"]] == ["inbox"]
    assert topics.browser.api("/erasures?from=2&limit=1")["erasures"][0]["id"] == hidden
    alice.get(f"/erasures/{hidden}", 404)


def test_an_erasure_waits_for_a_broker_that_is_down_and_refuses_its_only_replica(tmp_path):
    cluster = Cluster(tmp_path, ("broker,controller", "broker"), ["yeoul"] * 2, {"min.insync.replicas": 1})
    add_console(cluster[1])
    with cluster:
        wait_for_console(cluster[1])
        browser = Browser(cluster[1])
        cluster.create_topic("both", [[2, 1]])
        cluster.create_topic("away", [[2]])
        for topic, value in (("both", SECRET), ("both", "second"), ("both", "kept"), ("away", "kept")):
            browser.api(f"/topics/{topic}/messages", "POST", {"value": value}, 201)
        of_away = browser.get(preview("away", 0))
        cluster[2].stop()
        cluster.partition("both", leader=1)
        cluster.partition("away", leader=-1)

        receipt = browser.submit(browser.get(preview("both", 0)), BUTTON).says("State: pending", "Node 2 is down.")
        browser.submit(of_away, BUTTON, 503)
        command = ["erase", "--bootstrap-server", cluster[1].bootstrap, "--partition", 0, "--execute"]
        assert "is accepted" in yeoul(*command, "--topic", "both", "--offset", 1).stdout
        assert [it["offset"] for it in browser.api("/topics/both/messages")["messages"]] == [2]

        cluster.start(2)
        cluster.until(lambda: browser.api(receipt.path)["state"] == "complete", "the erasure is complete")
        assert [it["topic"] for it in browser.api("/erasures")["erasures"]] == ["both", "both"]
        logs = list(tmp_path.glob("**/both-0/*.log"))
        assert len({log.parent for log in logs}) == 2
        assert not any(SECRET.encode() in log.read_bytes() for log in logs)
