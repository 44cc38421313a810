"""What happens to an installed chart. Each test installs one release, and calls its steps in order."""

import base64
import re
import signal
import ssl
from contextlib import ExitStack, closing

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient

from tests.harness.network import private_network
from tests.operations.kubernetes.control_plane import MACHINE, ZONES, api, control_plane
from tests.operations.kubernetes.programs import SECONDS_MAX, helm, output, refused
from tests.operations.kubernetes.releases import BALANCERS, PARTITIONS, PASSWORDS, TOPIC, Release
from tests.operations.kubernetes.rendering import SECURED

pytestmark = pytest.mark.nightly

ADMIN = {"Authorization": "Basic " + base64.b64encode(f"admin:{PASSWORDS['admin']}".encode()).decode()}


def start(release):
    """All pods start without a crash, and the command of the notes works."""
    notes = release.upgrade()
    release.wait()
    assert {pod.crashes for pod in release.machines.pods.values()} == {0}
    release.yeoul(f"topics --create --topic {TOPIC} --partitions {PARTITIONS}")
    if release.needs_login():
        release.yeoul(f"acls --add --allow-principal User:shop --producer --consumer --topic {TOPIC} --group unused")
    release.pod(0).execute(*re.search(r"exec yeoul-0 -- (.*)", notes)[1].split())


def bootstrap(release):
    """A client can begin at each pod of the service."""
    release.yeoul("topics --create --topic greetings")
    for name in release.machines.pods:
        host = f"{name}.yeoul-nodes"
        release.yeoul("produce --topic greetings", host, text=name)
        read = release.yeoul("consume --topic greetings --group readers --from-beginning --max-messages 1", host)
        assert read.strip() == name
        release.yeoul("status --wait", host)


def http_ports(release):
    """The metrics, the registry and the console answer, and ask for a login if the release has users."""
    has_users = "secretName" in release.values["auth"]
    headers = ADMIN if has_users else {}
    assert f'topic="{TOPIC}"' in release.get(0, "/metrics", headers=headers)[1], "the metrics lack the topic"
    for number in range(len(release.machines.pods)):
        assert release.get(number, "/metrics", headers=headers)[0] == 200
    assert release.get(0, "/subjects", 8081, headers=headers)[0] == 200
    assert release.get(0, "/subjects", 8081)[0] == (401 if release.needs_login() else 200)
    if has_users:
        assert [release.get(0, "/api/v1/topics", headers=sent)[0] for sent in (ADMIN, {})] == [200, 401]


def page(release):
    """The first commands of the page need no address."""
    pod = release.pod(0)
    assert pod.execute(*"yeoul topics --create --topic page".split()) == "Created topic page.\n"
    pod.execute(*"yeoul produce --topic page".split(), text="first\n")
    assert pod.execute(*"yeoul consume --topic page --from-beginning --max-messages 1".split()) == "first\n"
    for line in ("status --wait", "cluster list-endpoints", "rebalance --sample-seconds 1"):
        pod.execute("yeoul", *line.split())


def rollback(release):
    """A wrong setting stops only one pod, and `helm rollback` repairs it."""
    others = [release.pod(0), release.pod(1)]
    with release.load():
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
    with release.load():
        release.kubectl("delete", "pod", "--all")
        release.wait()


def rolling(release):
    """A rolling restart under load stops one pod at a time, and waits for a broker that cannot copy."""
    machines, last, rule = release.machines, release.pod(0), "ipproto tcp dport 9091 prohibit"
    old = release.pod(1)
    with release.load():
        machines.ready_counts.clear()
        machines.before_start = lambda pod: pod.name == old.name and pod.configure_network(f"rule add {rule}")
        release.upgrade(settings={"log.retention.hours": 99})
        release.until(
            lambda: release.pod(1) is not old and release.get(1, "/health/ready")[0] == 200,
            "the new broker 1 serves clients",
        )
        check_waits(release, release.pod(1))
        assert last.stopped_at is None, "the rolling restart has stopped the next pod"
        machines.before_start = lambda pod: None
        release.pod(1).configure_network(f"rule del {rule}")
        release.wait()
    assert set(machines.ready_counts) == {2}
    assert last.process.returncode == 0
    print(release.summary())


def check_waits(release, pod):
    failures = pod.failures.get("readinessProbe", 0)
    release.until(
        lambda: pod.is_ready or pod.failures.get("readinessProbe", 0) > failures + 1, "two further probes end"
    )
    assert not pod.is_ready, "a broker is ready before its replicas are in sync"
    assert len(release.machines.endpoints["yeoul"]) == 2
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "yeoul-0"}}
    refused("disruption budget", api, f"{pod.path}/pods/yeoul-0/eviction", "POST", eviction)
    release.wait_for_writes()


def lose_volumes(release, *numbers):
    pods = [release.pod(number) for number in numbers]
    before = [pod.volumes()["data"] for pod in pods]
    release.kubectl("delete", "pvc", "--wait=false", *(f"data-{pod.name}" for pod in pods))
    for pod in pods:
        pod.stop_signal = signal.SIGKILL
    release.kubectl("delete", "pod", *(pod.name for pod in pods))
    assert all(release.pod(number).volumes()["data"] not in before for number in numbers), "a pod has its old volume"


def lost_volume(release):
    """Each pod in turn is killed under load and returns with an empty volume, and no record is lost."""
    with release.load():
        for number in (0, 2, 1):
            lose_volumes(release, number)
            release.wait()
    print(release.summary())


def lost_while_away(release):
    """A broker loses its volume while another broker is away, and the third pod has the newest records."""
    rules = [f"ipproto tcp {side} 9091-9093 prohibit" for side in ("sport", "dport")]
    with release.load():
        release.machines.before_start = lambda pod: pod.configure_network(
            "\n".join(f"rule add {rule}" for rule in rules)
        )
        release.kubectl("delete", "pod", "yeoul-1")
        away = release.pod(1)
        release.machines.before_start = lambda pod: None
        release.wait_for_writes()
        lose_volumes(release, 0)
        away.configure_network("\n".join(f"rule del {rule}" for rule in rules))
        release.wait()
    print(release.summary())


def lost_majority(release):
    """Two pods with empty volumes start no second cluster, and stay live."""
    lose_volumes(release, 0, 1)
    pods = [release.pod(0), release.pod(1)]
    release.until(
        lambda: all(pod.is_ready or pod.failures.get("readinessProbe", 0) > 6 for pod in pods),
        "several elections could have ended",
    )
    assert [(pod.is_ready, pod.crashes, pod.failures["livenessProbe"]) for pod in pods] == [(False, 0, 0)] * 2


def recovery(release):
    """The steps of the page recover all records from the last volume."""
    release.upgrade(maintenance=True)
    release.wait()
    release.pod(2).execute(
        *"yeoul storage recover-quorum --config /etc/yeoul/settings/yeoul-2.properties --execute".split()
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
    before = release.machines.pods
    with release.load():
        release.upgrade(brokers=4)
        release.wait()
        release.machines.expose()
        release.yeoul("rebalance --execute --sample-seconds 1")
        refused("--drain 3", release.upgrade, brokers=3)
        release.yeoul("rebalance --drain 3 --execute --sample-seconds 1")
        release.upgrade(brokers=3, drainedBrokers=[3])
        release.wait()
        release.yeoul("rebalance --remove 3 --execute --sample-seconds 1")
    assert release.machines.pods == before
    refused("would become a witness", release.upgrade, brokers=2)
    refused("data-yeoul-3 can still have replicas", release.upgrade, drainedBrokers=[])


def third_broker(release):
    """The witness becomes the third broker under load."""
    with release.load():
        release.upgrade(brokers=3)
        release.machines.expose()
        release.until(lambda: release.pod(2).crashes, "the witness refuses to start as a broker")
        release.yeoul("cluster unregister --id 2")
        release.wait()
        release.yeoul("rebalance --min-replicas 3 --execute --sample-seconds 1")


def fixed_voters(release):
    """The records and the voters outlast `helm uninstall`, and neither Helm nor kubectl changes the voters."""
    output("helm", "uninstall", "yeoul", "-n", release.namespace)
    release.until(lambda: not release.machines.pods, "the pods end")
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
    """A node with a full volume stays in the service, so that a client can delete a topic."""

    def shrink(pod):
        output(
            "nsenter",
            "-t",
            pod.sandbox.pid,
            "--mount",
            "mount",
            "-t",
            "tmpfs",
            "-o",
            "size=200m",
            "small",
            pod.folder / "root/data",
        )

    release.machines.before_start = shrink
    release.kubectl("delete", "pod", "yeoul-0")
    release.wait()
    release.yeoul("topics --create --topic large")
    refused("No space left", release.pod(0).execute, "dd", "if=/dev/zero", "of=/data/filler", "bs=1M")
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
            f"{release.machines.path}/secrets/logins",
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
    files, pods = release.new_certificate(), release.machines.pods.values()
    api(f"{release.machines.path}/secrets/tls", "PATCH", {"stringData": files})
    for pod in pods:
        pod.volumes()
    release.until(
        lambda: all(ssl.get_server_certificate((pod.ip, 9092)) == files["tls.crt"] for pod in pods),
        "each node has the new certificate",
    )


OPEN = {"auth": {"allowAnonymous": True}, "external": {"type": "NodePort"}}
ENCRYPTED = OPEN | {"tls": SECURED["tls"], "external": {"type": "NodePort", "hosts": [MACHINE] * 3}}
BALANCED = SECURED | {"external": {"type": "LoadBalancer", "hosts": BALANCERS}}
LAPTOP = {
    "nodeSelector": {"kubernetes.io/hostname": "laptop"},
    "tolerations": [{"key": "laptop", "operator": "Exists"}],
}


@pytest.fixture(scope="module")
def folder():
    """Runs the control plane in a private network, and returns its folder."""
    with ExitStack() as stack:
        try:
            stack.enter_context(private_network())
        except PermissionError:
            pytest.skip("needs root, because the pods have namespaces")
        yield stack.enter_context(control_plane())


@pytest.fixture
def install(request, folder, has_failed):
    """A function that installs the chart with values, and checks what each release must do."""
    (area,) = request.node.get_closest_marker("area").args

    def explain_failure(release):
        if has_failed():
            print(release.kubectl("get", "pods,pvc"), release.kubectl("events", "--types=Warning"))

    def install(values):
        release = stack.enter_context(closing(Release(area, folder, values)))
        stack.callback(explain_failure, release)
        start(release)
        bootstrap(release)
        http_ports(release)
        return release

    with ExitStack() as stack:
        yield install


@pytest.mark.area("laptop")
def test_three_pods_on_a_laptop_follow_the_page_and_survive_a_rollback(install):
    release = install(OPEN | LAPTOP)

    page(release)
    rollback(release)


@pytest.mark.area("single")
def test_a_single_node_survives_restarts_and_trouble_with_its_volume(install):
    release = install(OPEN | {"brokers": 1})

    restart(release)
    fixed_voters(release)
    foreign_variables(release)
    only_volume(release)
    full_volume(release)


@pytest.mark.area("secured-single")
def test_a_secured_single_node_survives_a_restart_and_keeps_its_logins(install):
    release = install(BALANCED | {"brokers": 1})

    restart(release)
    forgotten_values(release)
    wrong_passwords(release)


@pytest.mark.area("three")
def test_three_brokers_survive_restarts_lost_volumes_and_scaling(install):
    release = install(OPEN | {"brokers": 3})

    racks(release)
    rolling(release)
    lost_volume(release)
    lost_while_away(release)
    scaling(release)
    console_later(release)
    lost_majority(release)
    recovery(release)
    lost_volume(release)


@pytest.mark.area("secured-three")
def test_three_secured_brokers_survive_a_renewal_restarts_and_lost_volumes(install):
    release = install(BALANCED | {"brokers": 3})

    renewal(release)
    rolling(release)
    lost_volume(release)
    restart(release)


@pytest.mark.area("witness")
def test_two_brokers_and_a_witness_survive_lost_volumes_and_become_three_brokers(install):
    release = install(ENCRYPTED | {"brokers": 2, "zones": {"racks": ZONES}})

    racks(release)
    rolling(release)
    lost_volume(release)
    lost_while_away(release)
    restart(release)
    third_broker(release)


@pytest.mark.area("secured-witness")
def test_two_secured_brokers_and_a_witness_survive_restarts_and_lost_volumes(install):
    release = install(BALANCED | {"brokers": 2})

    rolling(release)
    lost_volume(release)
    lost_majority(release)
