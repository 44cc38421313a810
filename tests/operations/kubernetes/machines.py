"""Does the work of the kubelets, the DNS server and the load balancers for one namespace. It acts only on the objects of the API server."""

import select
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from tests.operations.kubernetes.control_plane import MACHINE, api
from tests.operations.kubernetes.pods import Pod


class Machines:
    """`before_start` gets each new pod. `ready_counts` has the numbers of ready pods while a pod stopped."""

    def __init__(self, namespace, folder):
        self.namespace, self.folder, self.path = namespace, folder, f"/api/v1/namespaces/{namespace}"
        self.pods, self.endpoints, self.listeners = {}, {}, {}
        self.before_start, self.ready_counts = lambda pod: None, []
        (folder / "hosts").touch()
        self.stopping = threading.Event()
        self.pool = ThreadPoolExecutor(1)
        self.loop = self.pool.submit(self.run)

    def run(self):
        while not self.stopping.wait(0.3):
            self.publish()
            for manifest in api(f"{self.path}/pods")["items"]:
                self.reconcile(manifest)

    def reconcile(self, manifest):
        name = manifest["metadata"]["name"]
        if "deletionTimestamp" in manifest["metadata"]:
            self.delete(name)
        elif name in self.pods:
            self.pods[name].supervise()
        elif "nodeName" in manifest["spec"]:
            pod = Pod(manifest, self.folder)
            self.before_start(pod)
            pod.start()
            self.pods = self.pods | {name: pod}

    def delete(self, name):
        if pod := self.pods.get(name):
            has_ended = pod.terminate()
            self.ready_counts.append(sum(other.is_ready for other in self.pods.values()))
            if not has_ended:
                return
            pod.remove()
            self.pods = {other.name: other for other in self.pods.values() if other is not pod}
        api(f"{self.path}/pods/{name}?gracePeriodSeconds=0", "DELETE")

    def publish(self):
        """A pod gets its name only after its start, when the controller has listed it as an endpoint."""
        slices = api(f"/apis/discovery.k8s.io/v1/namespaces/{self.namespace}/endpointslices")["items"]
        lines, endpoints = ["127.0.0.1 localhost"], {}
        ready = [(part, one) for part in slices for one in part["endpoints"] or [] if one["conditions"]["ready"]]
        for part, endpoint in ready:
            service, ip = part["metadata"]["labels"]["kubernetes.io/service-name"], endpoint["addresses"][0]
            endpoints.setdefault(service, []).append((ip, part["ports"][0]["port"]))
            lines.append(
                f"{ip} {endpoint['hostname'] + '.' if 'hostname' in endpoint else ''}{service}.{self.namespace}.svc.cluster.local"
            )
        with open(self.folder / "hosts", "r+") as hosts:  # the pods have mounted this very file
            hosts.write(("\n".join(lines) + "\n").ljust(4000))
        self.endpoints = endpoints

    def expose(self):
        """Forwards the node ports and the ports of load balancers. Returns their addresses."""
        for service in api(f"{self.path}/services")["items"]:
            if (address := outside_address(service)) and address not in self.listeners:
                self.listeners[address] = socket.create_server(address)
                threading.Thread(
                    target=self.accept, args=(self.listeners[address], service["metadata"]["name"]), daemon=True
                ).start()
        return ",".join(f"{host}:{port}" for host, port in self.listeners)

    def accept(self, listener, service):
        with listener, suppress(OSError):
            while True:
                threading.Thread(target=self.forward, args=(listener.accept()[0], service), daemon=True).start()

    def forward(self, client, service):
        with client, suppress(OSError, KeyError), socket.create_connection(self.endpoints[service][0], 5) as broker:
            while data := (source := select.select([client, broker], [], [])[0][0]).recv(1 << 16):
                (broker if source is client else client).sendall(data)

    def close(self):
        self.stopping.set()
        self.pool.shutdown()
        for listener in self.listeners.values():
            listener.shutdown(socket.SHUT_RDWR)
        for pod in self.pods.values():
            pod.remove()


def outside_address(service):
    port = service["spec"]["ports"][0]
    if service["spec"]["type"] == "LoadBalancer":
        return service["metadata"]["annotations"]["external-dns.alpha.kubernetes.io/hostname"], port["port"]
    return (MACHINE, port["nodePort"]) if "nodePort" in port else None
