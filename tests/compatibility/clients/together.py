"""The checks in which the clients affect each other."""

from tests.compatibility.clients.client_topics import check_read
from tests.compatibility.clients.lab import for_each_client
from tests.harness.checks import wait_until

# They need no build, and give a client something to read if no other client is selected.
USUAL_WRITERS = ["confluent", "kafka_python"]


def writers(lab):
    """The scenarios of the clients that take part, with full topics. A client cannot write while it reads."""
    names = dict.fromkeys([*lab.selected(), *lab.scenarios, *USUAL_WRITERS])
    scenarios = [lab.start(name).result() for name in names]
    writes = [lab.side_by_side.submit(scenario.write_up_to, scenario.codecs[-1]) for scenario in scenarios]
    for write in writes:
        write.result()
    return scenarios


@for_each_client("read the records of all other clients", needs=["read_all"], prepare=writers)
def test_read_the_records_of_all_other_clients(scenario, writers):
    for other in writers:
        if other is not scenario and set(other.codecs) <= set(scenario.codecs):
            check_read(other.sent, scenario.client.read_all(other.topic))


# Some clients request all topics by name, and fail when another client has just deleted one.
@for_each_client("admin: delete topic", needs=["delete"], in_turn=True)
def test_admin_delete_topic(scenario):
    topic = scenario.new_topic("deleted")
    scenario.send(topic, scenario.records())
    wait_until(lambda: topic in scenario.client.topics(), 30, f"{topic} is listed")

    scenario.client.delete(topic)

    wait_until(lambda: topic not in scenario.client.topics(), 30, f"{topic} is deleted")
