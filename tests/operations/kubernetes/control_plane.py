"""The real control plane of Kubernetes: etcd, the API server, its controllers and the scheduler. Needs its own network namespace."""

import json
import os
import ssl
import tempfile
import urllib.error
import urllib.request
from contextlib import ExitStack, contextmanager
from pathlib import Path
from unittest.mock import patch

from tests.harness.checks import check, wait_until
from tests.harness.logs import spawn_logged
from tests.operations.kubernetes.programs import SECONDS_MAX, output

# The address of all machines, on the bridge of the pods.
MACHINE, BRIDGE = "10.1.0.1", "pods"
SERVER, TOKEN = "https://127.0.0.1:6443", "test"
ZONES = ["zone-a", "zone-b", "zone-c"]
UNVERIFIED = ssl._create_unverified_context()

SERVERS = [
    "etcd --data-dir etcd",
    # Kubernetes 1.35 turns this feature on by default. Without kubelets, the machines would keep the taint `not-ready`.
    f"""kube-apiserver --feature-gates PodTopologyLabelsAdmission=true --disable-admission-plugins TaintNodesByCondition
    --etcd-servers http://127.0.0.1:2379 --cert-dir . --token-auth-file tokens --advertise-address {MACHINE} --service-cluster-ip-range 10.2.0.0/24
    --service-account-key-file key --service-account-signing-key-file key --service-account-issuer {SERVER}""",
]
CONTROLLERS = [
    "kube-controller-manager --kubeconfig config --leader-elect=false --secure-port 0 "
    "--controllers statefulset,endpointslice,disruption,serviceaccount,garbagecollector,pvc-protection",
    "kube-scheduler --config scheduler --secure-port 0",
]
FILES = {
    "tokens": f"{TOKEN},admin,1,system:masters",
    "config": json.dumps(
        {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "test",
            "users": [{"name": "test", "user": {"token": TOKEN}}],
            "clusters": [{"name": "test", "cluster": {"server": SERVER, "insecure-skip-tls-verify": True}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        }
    ),
    # A claim is a directory here, and no driver binds it.
    "scheduler": json.dumps(
        {
            "apiVersion": "kubescheduler.config.k8s.io/v1",
            "kind": "KubeSchedulerConfiguration",
            "clientConnection": {"kubeconfig": "config"},
            "leaderElection": {"leaderElect": False},
            "profiles": [
                {"plugins": {"multiPoint": {"disabled": [{"name": "VolumeBinding"}, {"name": "VolumeZone"}]}}}
            ],
        }
    ),
}


def http(url, seconds=30, **request):
    """Returns (status, text). The status is 0 without a response. Like a kubelet, it does not verify certificates."""
    opener = urllib.request.build_opener(
        urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=UNVERIFIED)
    )
    try:
        with opener.open(urllib.request.Request(url, **request), timeout=seconds) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError as error:
        return 0, str(error)


def api(path, method="GET", body=None):
    """Returns the object with which the API server answers."""
    headers = {
        "Authorization": f"Bearer {TOKEN}",
        "Content-Type": f"application/{'strategic-merge-patch+' if method == 'PATCH' else ''}json",
    }
    status, text = http(SERVER + path, method=method, headers=headers, data=body and json.dumps(body).encode())
    check(200 <= status < 300, f"{method} {path} has status {status}: {text}")
    return json.loads(text)


@contextmanager
def control_plane():
    """Yields a temporary folder. Meanwhile, `helm` and `kubectl` use this control plane."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="yeoul-kubernetes-")))
        output(
            "ip",
            "-batch",
            "-",
            text=f"link add name {BRIDGE} address 02:00:00:00:00:01 up type bridge\naddr add {MACHINE}/24 dev {BRIDGE}\n",
        )
        output("openssl", "genrsa", "-out", folder / "key")
        for name, text in FILES.items():
            (folder / name).write_text(text)
        stack.enter_context(
            patch.dict(os.environ, KUBECONFIG=str(folder / "config"), KUBECACHEDIR=str(folder / "cache"))
        )
        start(stack, folder, SERVERS)
        wait_until(
            lambda: http(f"{SERVER}/readyz", headers={"Authorization": f"Bearer {TOKEN}"})[0] == 200,
            SECONDS_MAX,
            "the API server is ready",
            0.5,
        )
        start(stack, folder, CONTROLLERS)
        add_machines()
        yield folder


def start(stack, folder, commands):
    for words in map(str.split, commands):
        server = stack.enter_context(spawn_logged(words, folder / f"{words[0]}.log", cwd=folder))
        stack.callback(server.kill)


def add_machines():
    """Two machines in each zone, and a machine without a zone for the pods that ask for it."""
    for number, zone in enumerate(ZONES * 2):
        add_machine(f"machine-{number}", {"topology.kubernetes.io/zone": zone}, [])
    add_machine("laptop", {}, [{"key": "laptop", "effect": "NoSchedule"}])


def add_machine(name, labels, taints):
    api(
        "/api/v1/nodes",
        "POST",
        {
            "metadata": {"name": name, "labels": labels | {"kubernetes.io/hostname": name}},
            "spec": {"taints": taints},
            "status": {"capacity": {"cpu": "64", "memory": "64Gi", "pods": "99"}},
        },
    )
