"""What happens to an installed chart. Each test installs one release, and calls its steps in order."""

import base64
import re
import ssl
import statistics
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient

from tests.harness.checks import Failure
from tests.operations.kubernetes.cluster import cluster, new_cgroup_name, require_privileges
from tests.operations.kubernetes.control_plane import CACHED, api, changes
from tests.operations.kubernetes.machines import ZONE, ZONES
from tests.operations.kubernetes.programs import PAGE, SECONDS_MAX, helm, output, refused
from tests.operations.kubernetes.releases import BALANCERS, PARTITIONS, PASSWORDS, TOPIC, Pod, Release
from tests.operations.kubernetes.rendering import SECURED

pytestmark = pytest.mark.nightly

ADMIN = {"Authorization": "Basic " + base64.b64encode(f"admin:{PASSWORDS['admin']}".encode()).decode()}


def start(release):
    """All pods start without a crash, and the command of the notes works."""
    notes = release.upgrade()
    release.wait()
    assert {pod.crashes for pod in release.pods()} == {0}
    release.yeoul(f"topics --create --topic {TOPIC} --partitions {PARTITIONS}")
    if release.needs_login():
        release.yeoul(f"acls --add --allow-principal User:shop --producer --consumer --topic {TOPIC} --group unused")
    release.execute(*re.search(r"exec yeoul-0 -- (.*)", notes)[1].split())


def bootstrap(release):
    """A client can begin at each pod of the service."""
    release.yeoul("topics --create --topic greetings")
    for name in [pod.name for pod in release.pods()]:
        host = f"{name}.yeoul-nodes"
        release.yeoul("produce --topic greetings", host, text=name)
        read = release.yeoul("consume --topic greetings --group readers --from-beginning --max-messages 1", host)
        assert read.strip() == name
        release.yeoul("status --wait", host)


def http_ports(release):
    """The metrics, the registry and the console answer, and ask for a login if the release has users."""
    has_users = "secretName" in release.values.get("auth", {})
    headers = ADMIN if has_users else {}
    assert f'topic="{TOPIC}"' in release.get(0, "/metrics", headers=headers)[1], "the metrics lack the topic"
    for number in range(len(release.pods())):
        assert release.get(number, "/metrics", headers=headers)[0] == 200
    assert release.get(0, "/subjects", 8081, headers=headers)[0] == 200
    assert release.get(0, "/subjects", 8081)[0] == (401 if release.needs_login() else 200)
    if has_users:
        assert [release.get(0, "/api/v1/topics", headers=sent)[0] for sent in (ADMIN, {})] == [200, 401]


def page(release):
    """The first commands of the page need no address."""
    assert release.execute(*"yeoul topics --create --topic page".split()) == "Created topic page.\n"
    release.execute(*"yeoul produce --topic page".split(), text="first\n")
    assert release.execute(*"yeoul consume --topic page --from-beginning --max-messages 1".split()) == "first\n"
    for line in ("status --wait", "cluster list-endpoints", "rebalance --sample-seconds 1"):
        release.execute("yeoul", *line.split())


def failing_test(release):
    """`helm test` fails if the brokers reject its record, and passes again without the obstacle."""
    release.yeoul("topics --create --topic yeoul-helm-test --config max.message.bytes=20")
    refused("pod yeoul-test failed", release.test)
    assert "exceeds max.message.bytes" in release.kubectl("logs", "yeoul-test")

    release.yeoul("topics --delete --topic yeoul-helm-test")
    release.test()


def forwarded_console(release):
    """The certificate with the names of the page is valid behind `kubectl port-forward`."""
    command = ["timeout", str(SECONDS_MAX), "kubectl", "-n", release.namespace, "port-forward", "yeoul-0", "9095"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as forwarding:
        try:
            assert b"Forwarding" in forwarding.stdout.readline()
            output(
                "curl",
                "--fail",
                "--noproxy",
                "*",
                "--cacert",
                release.folder / "ca.crt",
                "https://localhost:9095/health/live",
            )
        finally:
            forwarding.terminate()


def rollback(release):
    """A wrong setting stops only one pod, and `helm rollback` repairs it."""
    others = [release.pod(0), release.pod(1)]
    with release.load("a rollback"):
        release.upgrade(settings={"num.partitions": "many"})
        release.until(lambda: release.pod(2).crashes, "the node rejects the setting")
        output("helm", "rollback", "yeoul", "-n", release.namespace)
        release.wait()
    assert [release.pod(0), release.pod(1)] == others


def racks(release):
    """Each broker has another zone as its rack."""
    admin = AdminClient(release.client())
    nodes = admin.describe_cluster().result(SECONDS_MAX).nodes
    assert sorted(node.rack for node in nodes) == ZONES[: release.values["brokers"]]


def restart(release):
    """A restart of all pods at once keeps each record."""
    with release.load("a restart of all pods"):
        release.kubectl("delete", "pod", "--all")
        release.wait()


def deleted_pod(release):
    with release.load("a deleted pod"):
        release.kubectl("delete", "pod", "yeoul-1")
        release.wait()


def drain(release):
    """The command of the page empties a machine. The pod waits for the machine that has its volume."""
    machine = release.pod(2).machine
    command = re.search(r"kubectl drain MACHINE [^`\n]*", PAGE)[0].replace("MACHINE", machine)
    with release.load("a drain"):
        try:
            output(*command.split())
            assert machine not in [pod.machine for pod in release.pods()]
            release.wait_for_writes()
        finally:
            output("kubectl", "uncordon", machine)
        release.wait()


def silence(release):
    """Clients continue while a machine with leaders is silent, also after Kubernetes has noticed it."""
    machine = release.machines["machine-3"]  # the test reaches the services through the first machine
    (pod,) = [pod for pod in release.pods() if pod.machine == machine.name]
    release.yeoul("leader-election --election-type preferred --all-topic-partitions")
    assert f"Leader: {pod.name[-1]}" in release.yeoul(f"topics --describe --topic {TOPIC}")

    with release.load("a silent machine"):
        with machine.silent():
            release.wait_for_writes()
            release.until(lambda: pod.ip not in release.endpoints(), "the service omits the silent pod")
            release.wait_for_writes()
        machine.until(machine.is_ready, "is ready again")
        release.wait()


def check_one_at_a_time(release, before):
    """Since the list `before`, two pods were always ready, and each old pod has stopped cleanly."""
    old = list(map(Pod, before["items"]))
    states, ready_counts = {pod.uid: pod for pod in old}, set()
    for change in changes(f"{release.path}/pods", before["metadata"]["resourceVersion"]):
        pod = Pod(change["object"])
        states[pod.uid] = pod
        ready_counts.add(sum(pod.is_ready for pod in states.values()))

    assert ready_counts == {2, 3}
    assert [states[pod.uid].state.get("terminated", {}).get("exitCode") for pod in old] == [0, 0, 0]


def upgrade(release):
    """A changed setting restarts one pod at a time."""
    before = release.listed()
    with release.load("an upgrade"):
        release.upgrade(settings={"log.retention.hours": 99})
        release.wait()
    check_one_at_a_time(release, before)


def rolling(release):
    """A rolling restart under load stops one pod at a time, and waits for a broker that cannot copy."""
    before, last, old = release.listed(), release.pod(0), release.pod(1)
    with release.load("an upgrade with a broker that cannot copy"):
        with release.machines[old.machine].rejecting(["dport 9091"], spared=old.ip):
            release.upgrade(settings={"log.retention.hours": 99})
            release.until(
                lambda: release.pod(1) != old and release.get(1, "/health/ready")[0] == 200,
                "the new broker 1 serves clients",
            )
            check_waits(release, release.pod(1))
            assert release.pod(0) == last, "the rolling restart has stopped the next pod"
        release.wait()
    check_one_at_a_time(release, before)


def check_waits(release, pod):
    failures = pod.failed_probes("Readiness")
    release.until(
        lambda: release.pod(1).is_ready or pod.failed_probes("Readiness") > failures + 1, "two further probes end"
    )
    assert not release.pod(1).is_ready, "a broker is ready before its replicas are in sync"
    assert len(release.endpoints()) == 2
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "yeoul-0"}}
    refused("disruption budget", api, f"{release.path}/pods/yeoul-0/eviction", "POST", eviction)
    release.wait_for_writes()


def lose_volumes(release, *numbers):
    """The nodes get no chance of a clean stop."""
    pods = [release.pod(number) for number in numbers]
    claims = [f"data-{pod.name}" for pod in pods]

    def volumes():
        return {api(f"{release.path}/persistentvolumeclaims/{claim}")["spec"]["volumeName"] for claim in claims}

    before = volumes()
    release.kubectl("delete", "pvc", "--wait=false", *claims)
    for pod in pods:
        release.machines[pod.machine].containerd("tasks", "kill", "--signal", "SIGSTOP", pod.container)
    release.kubectl("delete", "pod", "--grace-period=1", *(pod.name for pod in pods))
    assert not any(release.pod(number) in pods for number in numbers)
    assert not volumes() & before, "a pod has its old volume"


def lost_volume(release, numbers=(0, 2, 1)):
    """Each pod in turn is killed under load and returns with an empty volume, and no record is lost."""
    with release.load("lost volumes"):
        for number in numbers:
            lose_volumes(release, number)
            release.wait()


def lost_while_away(release):
    """A broker loses its volume while another broker is away, and the third pod has the newest records."""
    old = release.pod(1)
    with release.load("a lost volume while a broker is away"):
        with release.machines[old.machine].rejecting(["sport 9091-9093", "dport 9091-9093"], spared=old.ip):
            release.kubectl("delete", "pod", old.name)
            release.wait_for_writes()
            lose_volumes(release, 0)
        release.wait()


def lost_majority(release):
    """Two pods with empty volumes start no second cluster. Each stays live, or ends with a refusal."""

    def has_settled(number):
        pod = release.pod(number)
        has_outlasted_elections = pod.failed_probes("Readiness") > 6 and release.get(number, "/health/live")[0] == 200
        return pod.is_ready or pod.crashes > 0 or has_outlasted_elections

    lose_volumes(release, 0, 1)
    release.until(lambda: has_settled(0) and has_settled(1), "each pod is live or has ended")
    for pod in release.pods()[:2]:
        assert not pod.is_ready
        # If the third pod still names one of them as its leader, the other tries to replace its node.
        assert pod.crashes == 0 or "cannot replace node" in release.kubectl("logs", "--previous", pod.name)


def recovery(release):
    """The steps of the page recover all records from the last volume."""
    release.upgrade(maintenance=True)
    release.wait()
    release.execute(
        *"yeoul storage recover-quorum --config /etc/yeoul/settings/yeoul-2.properties --execute".split(), number=2
    )
    restart_together(release, maintenance=False, settings={"controller.quorum.auto.join.enable": True})


def restart_together(release, **values):
    release.kubectl(*re.search(r"delete pod .*", release.upgrade(**values))[0].split())
    release.wait()
    release.verify()


def console_later(release):
    """A running cluster gets passwords with the command of the notes."""
    restart_together(release, auth={"secretName": "logins", "allowAnonymous": True})
    http_ports(release)


def scaling(release):
    """A fourth broker joins without a restart of the others, and leaves only after it is drained."""
    before = release.pods()
    with release.load("a fourth broker"):
        release.upgrade(brokers=4)
        release.wait()
        release.yeoul("rebalance --execute --sample-seconds 1")
        refused("--drain 3", release.upgrade, brokers=3)
        release.yeoul("rebalance --drain 3 --execute --sample-seconds 1")
        release.upgrade(brokers=3, drainedBrokers=[3])
        release.wait()
        release.yeoul("rebalance --remove 3 --execute --sample-seconds 1")
    assert release.pods() == before
    refused("would become a witness", release.upgrade, brokers=2)
    refused("data-yeoul-3 can still have replicas", release.upgrade, drainedBrokers=[])


def third_broker(release):
    """The witness becomes the third broker under load."""
    with release.load("a third broker"):
        release.upgrade(brokers=3)
        release.until(lambda: release.pod(2).crashes, "the witness refuses to start as a broker")
        release.yeoul("cluster unregister --id 2")
        release.wait()
        release.yeoul("rebalance --min-replicas 3 --execute --sample-seconds 1")


def fixed_voters(release):
    """The records and the voters outlast `helm uninstall`, and neither Helm nor kubectl changes the voters."""
    output("helm", "uninstall", "yeoul", "-n", release.namespace)
    release.until(lambda: not release.pods(), "the pods end")
    refused("a change can lose records", release.upgrade, brokers=3)
    identity = helm(
        "template", "yeoul", "-n", release.namespace, "-s", "templates/identity.yaml", values={"brokers": 3}
    )
    refused("immutable", release.kubectl, "apply", "-f", "-", text=identity)
    release.upgrade()
    release.wait()
    release.verify()


def foreign_variables(release):
    """The variables of another chart do not move the logs off the volume."""
    release.kubectl(
        "create",
        "configmap",
        "old",
        "--from-literal=KAFKA_LOG_DIRS=/tmp/logs",
        "--from-literal=KAFKA_METADATA_LOG_DIR=/tmp/metadata",
    )
    release.upgrade(extraEnvFrom=[{"configMapRef": {"name": "old"}}])
    release.wait()
    release.verify()


def full_volume(release):
    """A node with a full volume stays ready, and a client can delete a topic."""
    release.yeoul("topics --create --topic large")
    release.yeoul("acls --add --allow-principal User:shop --producer --topic large")
    refused("No space left", release.execute, "dd", "if=/dev/zero", "of=/data/filler", "bs=1M")
    producer = Producer(release.client() | {"message.timeout.ms": 5000})
    release.until(
        lambda: producer.produce("large", bytes(900_000)) or release.get(0, "/health/ready")[0] == 503,
        "the node rejects records",
    )
    assert release.get(0, "/health/caught-up")[0] == 200
    release.yeoul("topics --delete --topic large")


def wrong_passwords(release):
    """Helm refuses a password that is missing, or that a node would misread."""
    for password in (None, "", "from-echo\n", 'a"b', "a\\b"):
        api(
            f"{release.path}/secrets/logins",
            "PATCH",
            {"data": {"new": password and base64.b64encode(password.encode()).decode()}},
        )
        refused("needs a password for new", release.upgrade, auth={"secretName": "logins", "users": ["new"]})


def forgotten_values(release):
    """Helm refuses an upgrade that turns the logins off by accident."""
    refused("turn the logins off", release.upgrade, auth={}, external={})


def only_volume(release):
    """A single node starts empty after the loss of its volume."""
    lose_volumes(release, 0)
    release.wait()
    assert TOPIC not in release.yeoul("topics --list"), "the topic still exists"


def renewal(release):
    """The nodes use a renewed certificate without a restart."""
    files, pods = release.new_certificate(), release.pods()
    api(f"{release.path}/secrets/tls", "PATCH", {"stringData": files})
    release.until(
        lambda: all(ssl.get_server_certificate((pod.ip, 9092), timeout=60) == files["tls.crt"] for pod in pods),
        "each node has the new certificate",
    )


OPEN = {"auth": {"allowAnonymous": True}, "external": {"type": "NodePort"}}
ENCRYPTED = OPEN | {"tls": SECURED["tls"], "external": {"type": "NodePort", "hosts": ["10.1.0.11"] * 3}}
BALANCED = SECURED | {"external": {"type": "LoadBalancer", "hosts": BALANCERS}}


@pytest.fixture(scope="module")
def machines():
    """Each lane of tests/run has its own cluster. The markers `xdist_group` divide the tests evenly."""
    require_privileges()
    with cluster(new_cgroup_name()) as machines:
        yield machines


@pytest.fixture
def install(request, machines, has_failed):
    """A function that installs the chart with values, and checks what each release must do."""
    (area,) = request.node.get_closest_marker("area").args

    def explain_failure(release):
        if has_failed():
            release.explain()

    def install(values):
        delay = {} if area in CACHED else {"readyDelaySeconds": 1}
        release = stack.enter_context(closing(Release(area, machines, delay | values)))
        stack.callback(explain_failure, release)
        start(release)
        bootstrap(release)
        http_ports(release)
        release.test()
        return release

    with ExitStack() as stack:
        yield install


@pytest.mark.area("machines")
@pytest.mark.xdist_group("first")
def test_the_default_values_survive_a_deleted_pod_a_drain_a_silent_machine_an_upgrade_and_scaling(install):
    release = install({})
    assert len({pod.machine for pod in release.pods()}) == 3

    page(release)
    deleted_pod(release)
    drain(release)
    silence(release)
    upgrade(release)
    scaling(release)


@pytest.mark.area("restarts")
@pytest.mark.xdist_group("first")
def test_the_restart_of_a_single_node_delays_a_producer_by_less_than_ten_seconds(install):
    release = install({"brokers": 1})

    delays = []
    for _ in range(3):
        restart(release)
        delays.append(max(release.delays))

    # Other tests can hold up one start of a container.
    assert statistics.median(delays) < 10, delays


@pytest.mark.area("sql")
@pytest.mark.xdist_group("first")
def test_greedy_queries_in_the_pod_of_a_broker_fail_before_the_kernel_kills_a_process(install):
    """With cgroup v2, any kill would also end the broker."""
    release = install({"brokers": 1})
    # DuckDB's own limit covers the first query, but not the second.
    greedy = ["select len(string_agg(repeat('x', 1000))) from range(3000000)", "select len(repeat('x', 2000000000))"]

    def failure(query):
        with pytest.raises(Failure) as raised:
            release.execute("yeoul", "sql", query)
        return str(raised.value)

    with release.load("greedy queries"), ThreadPoolExecutor(4) as pool:
        alone = list(map(failure, greedy))
        together = list(pool.map(failure, greedy * 2))

    counters = "cd /sys/fs/cgroup; cat memory.events || cat memory/memory.oom_control"
    assert "oom_kill 0\n" in release.execute("sh", "-c", counters)
    assert release.pod(0).crashes == 0
    assert all("Out of Memory Error" in text for text in alone), alone
    assert all(re.search("Out of Memory Error|Another `yeoul sql`", text) for text in together), together

    count = release.execute("yeoul", "sql", "--output", "csv", f"select count(*) as records from {TOPIC}")
    assert count.split() == ["records", str(len(release.acknowledged))]


@pytest.mark.area("laptop")
@pytest.mark.xdist_group("first")
def test_three_pods_on_one_machine_without_a_zone_survive_a_rollback(install, machines, request):
    laptop = machines["machine-2"]
    output("kubectl", "label", "node", laptop.name, f"{ZONE}-")
    request.addfinalizer(lambda: output("kubectl", "label", "node", laptop.name, f"{ZONE}={laptop.zone}"))
    release = install({"nodeSelector": {"kubernetes.io/hostname": laptop.name}})

    rollback(release)


@pytest.mark.area("three")
@pytest.mark.xdist_group("second")
def test_three_brokers_survive_restarts_and_lost_volumes(install):
    release = install(OPEN | {"brokers": 3})

    racks(release)
    rolling(release)
    lost_volume(release)
    lost_while_away(release)
    console_later(release)
    lost_majority(release)
    recovery(release)
    lost_volume(release)


@pytest.mark.area("single")
@pytest.mark.xdist_group("second")
def test_a_single_node_survives_a_new_installation_and_starts_empty_without_its_volume(install):
    release = install(OPEN | {"brokers": 1})

    restart(release)
    fixed_voters(release)
    foreign_variables(release)
    only_volume(release)


@pytest.mark.area("secured-single")
@pytest.mark.xdist_group("second")
def test_a_secured_single_node_keeps_its_logins_and_survives_a_full_volume(install):
    release = install(BALANCED | {"brokers": 1, "persistence": {"storageClass": "small"}})

    restart(release)
    failing_test(release)
    forwarded_console(release)
    forgotten_values(release)
    wrong_passwords(release)
    full_volume(release)


@pytest.mark.area("secured-three")
@pytest.mark.xdist_group("third")
def test_three_secured_brokers_survive_a_renewal_restarts_and_a_lost_volume(install):
    release = install(BALANCED | {"brokers": 3})

    renewal(release)
    rolling(release)
    lost_volume(release, [0])
    restart(release)


@pytest.mark.area("witness")
@pytest.mark.xdist_group("third")
def test_two_brokers_and_a_witness_survive_lost_volumes_and_become_three_brokers(install):
    release = install(ENCRYPTED | {"brokers": 2, "zones": {"racks": ZONES}})

    racks(release)
    rolling(release)
    lost_volume(release)
    lost_while_away(release)
    restart(release)
    third_broker(release)


@pytest.mark.area("secured-witness")
@pytest.mark.xdist_group("third")
def test_two_secured_brokers_and_a_witness_survive_an_upgrade_and_lost_volumes(install):
    release = install(BALANCED | {"brokers": 2})

    upgrade(release)
    lost_volume(release, [0, 2])
    lost_majority(release)
