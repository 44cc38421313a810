"""Share groups and streams groups in the console and in the lag metrics."""

from contextlib import closing

import pytest

from tests.harness.checks import wait_until
from tests.harness.clusters import Cluster
from tests.harness.console.web import SECONDS_MAX, Browser, add_console, console_broker
from tests.harness.raw_groups import PROPERTIES, RawGroups
from tests.operations.console.groups import PatientBrowser, Setup, command_of, run_command


def lag_metrics(browser, group):
    """The values of kafka_consumergroup_lag for a group and the topic orders, sorted."""
    lines = browser.request("GET", "/metrics").expect(200).body.decode().splitlines()
    return sorted(
        float(line.split()[-1])
        for line in lines
        if line.startswith(f'kafka_consumergroup_lag{{consumergroup="{group}",topic="orders"')
    )


@pytest.fixture(scope="module")
def setup():
    with console_broker(PROPERTIES) as broker:
        yield Setup(broker)


@pytest.fixture(scope="module")
def raw(setup):
    raw = RawGroups(setup.broker)
    with closing(raw.connection):
        yield raw


def test_a_share_group_shows_its_start_offsets_its_lag_and_all_members_and_offers_no_reset(setup, raw):
    browser = setup.browser
    raw.start_offsets("packers", "orders", [4, 9])
    for member in ("first", "second", "third"):
        raw.share_member("packers", member, ["orders"])
    group = browser.api("/groups/packers")
    assert group["group_type"] == "share"
    assert group["state"] == "Stable"
    assert group["messages_behind"] == 7
    assert group["idle_members"] == 0
    assert [(row["partition"], row["start_offset"]) for row in group["partitions"]] == [(0, 4), (1, 9)]

    members = group["members"]["members"]
    assert len(members) == 3
    assert all(member["assignment"] for member in members), f"the members are {members}"

    page = browser.get("/groups/packers").says("share group", "Start offset", "Lag 5", "2 members")
    assert "Reset offsets" not in page.text, "the page offers a reset"

    browser.api("/groups/packers/reset", "POST", {"to": "newest"}, 409)
    browser.api("/groups/packers", "DELETE", status=409)
    Browser(setup.broker, {"Accept-Language": "ko"}).get("/groups/packers").says("공유 그룹", "시작 오프셋")
    assert lag_metrics(browser, "packers") == [1, 6]


def test_a_share_group_without_start_offsets_has_an_unknown_lag(setup, raw):
    raw.share_member("newcomers", "first", ["orders"])
    assert setup.browser.api("/groups/newcomers")["messages_behind"] is None

    setup.browser.get("/groups/newcomers").says("The lag of newcomers is unknown", "has no start offset yet")
    assert lag_metrics(setup.browser, "newcomers") == []


def test_a_streams_group_shows_its_tasks_partitions_and_its_lag_and_can_be_reset(setup, raw):
    browser = setup.browser
    raw.commit("counter", "orders", [4, 9], "first", raw.streams_member("counter", "first", "orders"))
    group = browser.api("/groups/counter")
    assert group["group_type"] == "streams"
    assert group["messages_behind"] == 7
    assert group["members"]["members"][0]["assignment"] == {"counter-words-repartition": [0, 1], "orders": [0, 1]}
    assert lag_metrics(browser, "counter") == [1, 6]

    raw.start_offsets("sorters", "orders", [4, 9])
    browser.get("/groups").says("counter streams group", "sorters share group")

    # The member has also got two empty partitions. Their leader answers only after it has opened the new logs.
    starts = {("counter-words-repartition", 0): 0, ("counter-words-repartition", 1): 0}
    wait_until(lambda: starts.items() <= raw.offsets("counter").items(), SECONDS_MAX, "the group has its start offsets")

    browser.api("/groups/counter/reset", "POST", {"to": "oldest"}, 409)
    raw.leave_streams("counter", "first")
    browser.api("/groups/counter/reset", "POST", {"to": "oldest"})
    assert raw.offsets("counter") == {("orders", 0): 0, ("orders", 1): 0} | starts

    run_command(command_of(browser.get("/groups/counter/reset?to=newest")))
    assert raw.offsets("counter") == {("orders", 0): 10, ("orders", 1): 10} | starts

    raw.streams_member("waiter", "first", "absent", waits=False)
    browser.get("/groups/waiter").says("waiter waits for topics")


def test_both_types_are_deleted_by_the_form_and_by_their_own_tools(setup, raw):
    for group in ("by-form", "by-command"):
        raw.start_offsets(group, "orders", [4, 9])
    raw.commit("adder", "orders", [4, 9], "first", raw.streams_member("adder", "first", "orders"))
    raw.leave_streams("adder", "first")

    preview = setup.browser.get("/groups/by-form/delete").says(
        "start offsets and acknowledgements", "has not read 7 messages"
    )
    setup.browser.submit(preview, "Delete group and 2 offsets")

    for group, tool in (("by-command", "share-groups"), ("adder", "streams-groups")):
        command = command_of(setup.browser.get(f"/groups/{group}/delete"))
        assert command.startswith(f"yeoul {tool} "), f"the command is {command}"
        run_command(command)

    assert raw.groups().keys() & {"by-form", "by-command", "adder"} == set()


@pytest.mark.nightly
def test_a_silent_share_coordinator_makes_the_lag_unknown(tmp_path):
    """Without the share coordinator, the lag is unknown and has a reason."""
    cluster = Cluster(tmp_path, kinds=["yeoul"] * 3)
    for node in cluster.nodes:
        add_console(node)

    with cluster:
        for topic, node_id in (("orders", 1), ("__consumer_offsets", 1), ("__share_group_state", 2)):
            cluster.create_topic(topic, [[node_id]], {"min.insync.replicas": 1})
        RawGroups(cluster.nodes[0]).start_offsets("packers", "orders", [0])
        browser = PatientBrowser(cluster.nodes[2])
        assert browser.api("/groups/packers")["messages_behind"] == 0

        cluster.nodes[1].kill()
        unknown = {"kind": "unknown", "reason": "share_coordinator_unavailable"}
        wait_until(lambda: browser.api("/groups/packers")["lag"] == unknown, SECONDS_MAX, "the lag is unknown")
        assert browser.api("/groups/packers")["messages_behind"] is None
