"""Dead letters copy a group's records, so they need Read on its topics, and Write on the target."""

import pytest

from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.dead_letters import REJECT
from tests.harness.security.acls import Client, acl, expect, guarded_broker
from tests.harness.share_sessions import GROUP_RESOURCE, PROPERTIES, Member, Queue
from tests.harness.status import status

pytestmark = pytest.mark.yeoul_only

TARGET, COPY = "errors.deadletterqueue.topic.name", "errors.deadletterqueue.copy.record.enable"
AUTHOR = "yeoul.share.letters.author"
APIS = ["AlterConfigs", "IncrementalAlterConfigs"]


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with guarded_broker(tmp_path_factory.mktemp("letters"), **PROPERTIES) as broker:
        yield broker


def alter(client, api, group, settings):
    configs = [{"name": name, "value": value} for name, value in settings.items()]
    resource = {"resource_type": GROUP_RESOURCE, "resource_name": group, "configs": configs}
    return client.ask(api, 1, {"resources": [resource]})


@pytest.mark.parametrize("api", APIS)
def test_the_choice_of_dead_letters_needs_both_permissions(broker, api):
    name = Queue(broker, f"known-{api}").subscribe().name
    own = acl("alice", "ALTER_CONFIGS", "GROUP", name)
    read, write = acl("alice", "READ", "TOPIC", name), acl("alice", "WRITE", "TOPIC", "dlq.known")

    with Client(broker.port) as admin, Client(broker.login_port, "alice") as alice:
        for granted in (read, write):
            admin.set_acls(own, granted)
            expect(alter(alice, api, name, {TARGET: "dlq.known"}), "TOPIC_AUTHORIZATION_FAILED")

        expect(alter(admin, api, name, {TARGET: "dlq.known", COPY: "false"}))
        expect(alter(alice, api, name, {COPY: "true"}), "TOPIC_AUTHORIZATION_FAILED")
        expect(alter(alice, api, name, {TARGET: ""}))

        admin.set_acls(own, read, write)
        expect(alter(alice, api, name, {TARGET: "dlq.known"}))


@pytest.mark.parametrize("api", APIS)
def test_the_letters_of_a_later_topic_wait_until_their_author_may_read_it(broker, api):
    name = f"later-{api}"
    letters, server = f"dlq.{name}", ["--bootstrap-server", broker.bootstrap]
    yeoul("topics", "create", letters, *server, "--config", "errors.deadletterqueue.group.enable=true")
    granted = [acl("alice", "ALTER_CONFIGS", "GROUP", name), acl("alice", "WRITE", "TOPIC", letters)]

    with Client(broker.port) as admin, Client(broker.login_port, "alice") as alice:
        admin.set_acls(*granted)
        expect(alter(alice, api, name, {TARGET: letters, AUTHOR: ""}))

        queue = Queue(broker, name).initialize()
        queue.produce([b"card"])
        member = Member(queue, "member")
        assert member.fetch() == [(0, 0, 1)]
        member.fetch((0, 0, REJECT), records=0)
        wait_until(lambda: f"partition 0 of {name}" in status(broker).stdout, 60, "the status reports the letter")
        assert yeoul("get-offsets", "--topic", letters, *server).stdout == f"{letters}:0:0\n"

        admin.set_acls(*granted, acl("alice", "READ", "TOPIC", name))
        place = ["--partition", "0", "--offset", "0", "--max-messages", "1"]
        assert yeoul("consume", letters, *server, *place).stdout == "card\n"
