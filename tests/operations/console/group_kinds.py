"""Share groups and streams groups in the console and in the lag metrics."""

import tempfile

from tests.harness.checks import check, same, wait_until
from tests.harness.clusters import Cluster
from tests.harness.raw_groups import PROPERTIES, RawGroups
from tests.operations.console.groups import PatientBrowser, Setup, command_of, run_command
from tests.operations.console.web import SECONDS_MAX, Browser, add_console, console_broker


def lag_metrics(browser, group):
    """The values of kafka_consumergroup_lag for a group and the topic orders, sorted."""
    lines = browser.request("GET", "/metrics").expect(200).body.decode().splitlines()
    return sorted(
        float(line.split()[-1])
        for line in lines
        if line.startswith(f'kafka_consumergroup_lag{{consumergroup="{group}",topic="orders"')
    )


def share_group(setup, raw):
    browser = setup.browser
    raw.start_offsets("packers", "orders", [4, 9])
    for member in ("first", "second", "third"):
        raw.share_member("packers", member, ["orders"])
    group = browser.api("/groups/packers")
    same(
        (group["group_type"], group["state"], group["messages_behind"], group["idle_members"]),
        ("share", "Stable", 7, 0),
    )
    same([(row["partition"], row["start_offset"]) for row in group["partitions"]], [(0, 4), (1, 9)])
    members = group["members"]["members"]
    check(len(members) == 3 and all(member["assignment"] for member in members), f"the members are {members}")
    page = browser.get("/groups/packers").says("share group", "Start offset", "Lag 5", "2 members")
    check("Reset offsets" not in page.text, "the page offers a reset")
    browser.api("/groups/packers/reset", "POST", {"to": "newest"}, 409)
    browser.api("/groups/packers", "DELETE", status=409)
    Browser(setup.broker, {"Accept-Language": "ko"}).get("/groups/packers").says("공유 그룹", "시작 오프셋")
    same(lag_metrics(browser, "packers"), [1, 6])


def new_share_group(setup, raw):
    raw.share_member("newcomers", "first", ["orders"])
    same(setup.browser.api("/groups/newcomers")["messages_behind"], None)
    setup.browser.get("/groups/newcomers").says("The lag of newcomers is unknown", "has no start offset yet")
    same(lag_metrics(setup.browser, "newcomers"), [])


def streams_group(setup, raw):
    browser = setup.browser
    raw.commit("counter", "orders", [4, 9], "first", raw.streams_member("counter", "first", "orders"))
    group = browser.api("/groups/counter")
    same((group["group_type"], group["messages_behind"]), ("streams", 7))
    same(group["members"]["members"][0]["assignment"], {"counter-words-repartition": [0, 1], "orders": [0, 1]})
    same(lag_metrics(browser, "counter"), [1, 6])
    browser.get("/groups").says("counter streams group", "packers share group")
    browser.api("/groups/counter/reset", "POST", {"to": "oldest"}, 409)
    raw.leave_streams("counter", "first")
    browser.api("/groups/counter/reset", "POST", {"to": "oldest"})
    same(raw.offsets("counter"), {("orders", 0): 0, ("orders", 1): 0})
    run_command(command_of(browser.get("/groups/counter/reset?to=newest")))
    same(raw.offsets("counter"), {("orders", 0): 10, ("orders", 1): 10})
    raw.streams_member("waiter", "first", "absent", waits=False)
    browser.get("/groups/waiter").says("waiter waits for topics")


def deletions(setup, raw):
    for group in ("by-form", "by-command"):
        raw.start_offsets(group, "orders", [4, 9])
    preview = setup.browser.get("/groups/by-form/delete").says(
        "start offsets and acknowledgements", "has not read 7 messages"
    )
    setup.browser.submit(preview, "Delete group")
    for group, tool in (("by-command", "share-groups"), ("counter", "streams-groups")):
        command = command_of(setup.browser.get(f"/groups/{group}/delete"))
        check(command.startswith(f"yeoul {tool} "), f"the command is {command}")
        run_command(command)
    same(raw.groups().keys() & {"by-form", "by-command", "counter"}, set())


def silent_share_coordinator():
    """Without the share coordinator, the lag is unknown and has a reason."""
    with tempfile.TemporaryDirectory(prefix="yeoul-console-") as home:
        cluster = Cluster(home, kinds=["yeoul"] * 3)
        for node in cluster.nodes:
            add_console(node)
        with cluster:
            for topic, node_id in (("orders", 1), ("__consumer_offsets", 1), ("__share_group_state", 2)):
                cluster.create_topic(topic, [[node_id]], {"min.insync.replicas": 1})
            RawGroups(cluster.nodes[0]).start_offsets("packers", "orders", [0])
            browser = PatientBrowser(cluster.nodes[2])
            same(browser.api("/groups/packers")["messages_behind"], 0)
            cluster.nodes[1].kill()
            unknown = {"kind": "unknown", "reason": "share_coordinator_unavailable"}
            wait_until(lambda: browser.api("/groups/packers")["lag"] == unknown, SECONDS_MAX, "the lag is unknown")
            same(browser.api("/groups/packers")["messages_behind"], None)


def run(suite):
    with console_broker(PROPERTIES) as broker:
        setup, raw = Setup(broker), RawGroups(broker)
        for title, action in [
            ("a share group shows its start offsets, its lag and all members, and offers no reset", share_group),
            ("a share group without start offsets has an unknown lag", new_share_group),
            ("a streams group shows its tasks' partitions and its lag, and can be reset", streams_group),
            ("both types are deleted by the form and by their own tools", deletions),
        ]:
            suite.step(f"group kinds: {title}", action, setup, raw)
        suite.last_words_of(broker)
    suite.nightly_step("group kinds: a silent share coordinator makes the lag unknown", silent_share_coordinator)
