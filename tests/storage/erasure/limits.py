"""Programs that send the requests about erasures themselves."""

import json
import uuid
from contextlib import closing

from tests.harness.batch import WRITTEN_MS
from tests.harness.erasures import ask, erase_json, run_erase
from tests.harness.layouts import on
from tests.harness.security.acls import Client, acl
from tests.harness.topics import expect
from tests.harness.voters import expect_exit
from tests.storage.erasure.command import COMMAND, Login
from tests.storage.erasure.leaks import Leak
from tests.storage.erasure.replicas import REPLICAS

OFFSET_OUT_OF_RANGE = 1


@on(REPLICAS)
def test_each_broker_refuses_the_erasure_of_a_future_record(cluster):
    topic = Leak(cluster, "future", [1, 2, 3]).add(".")
    request = {"erasure_id": str(uuid.uuid4()), "topic_id": topic.id(), "topic_name": topic.name}

    for node in cluster.running_brokers():
        with closing(node.connect()) as connection:
            for epoch in (-1, topic.wait_for().epoch):
                entry = {"offset": 1, "leader_epoch": epoch, "timestamp": WRITTEN_MS + 1}
                assert ask(connection, "EraseRecords", **request, entries=[entry])["error_code"] == OFFSET_OUT_OF_RANGE


@on(COMMAND)
def test_the_list_has_pages_and_names_who_registered_a_table_and_only_an_admin_drops_receipts(cluster):
    """The list has pages, it and the audit trail name who has registered a table, and only an administrator drops a
    topic's receipts.
    """
    node = cluster[1]
    topic = Leak(cluster, "crowded").add(".")
    other = Leak(cluster, "bystander").add("x").erase()
    request = {
        "topic_id": topic.id(),
        "topic_name": topic.name,
        "entries": [{}],
        "reason": "r" * 1000,
        "passed_groups": ["g" * 4000],
    }
    ids = [str(uuid.uuid4()) for _ in range(160)]
    login = Login(node, "alice")
    drop = ("--topic", topic.name, "--drop-receipts")

    def listed(name=topic.name):
        return erase_json(node, "--list", "--topic", name)["erasures"]

    with Client(node.port) as admin, Client(node.login_port, "alice") as alice:
        admin.set_acls(acl("alice", "ALL", "TOPIC", topic.name))
        for _ in range(2):
            expect(ask(alice, "ConfirmErasure", node_id=-1, new_table=topic.name, location="/invented"))
        for erasure_id in ids:
            expect(ask(alice, "EraseRecords", erasure_id=erasure_id, **request))
        page = len(ask(alice, "DescribeErasures", is_paged=True)["erasures"])
        expect(ask(alice, "DescribeErasures"), "MESSAGE_TOO_LARGE")

    receipts = listed()
    assert page < len(receipts) == len(ids), (page, len(receipts))
    assert "registered by User:alice" in receipts[0]["places"][0]["obstacle"], receipts[0]

    expect_exit(run_erase(login, *login.flags, *drop, "--execute"), 1, "Alter on the cluster")
    cluster.until(
        lambda: erase_json(node, *drop)["waitingForTable"] == len(ids), "the erasures wait only for the table"
    )
    expect_exit(run_erase(node, *drop, "--forget-tables", "--execute"), 0, f"dropped: {len(ids)}")
    assert listed() == []
    assert len(listed(other.name)) == 1
    assert erase_json(node, *drop)["tables"] == []

    def audited(change):
        lines = (node.home / "audit.jsonl").read_text().split("\n")[:-1]
        return [json.loads(line)["principal"] for line in lines if f'"{topic.name}"' in line and change in line]

    cluster.until(lambda: len(audited("drop_erasures")) == 2, "the audit trail has the denial and the drop")
    assert audited("register_table") == ["User:alice"]
