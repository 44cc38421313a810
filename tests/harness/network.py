"""A network namespace for each node. The namespace of the test routes between them, and can drop packets.

The namespaces have no names, so they end with their processes. The network of the machine does not change.
"""

import contextlib
import os
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests.harness.checks import check
from tests.harness.clusters import Node


def ip(*commands: str, wrapper: Sequence[str] = ()) -> None:
    """Runs commands of the program `ip`, each of which must succeed."""
    done = subprocess.run(
        [*wrapper, "ip", "-batch", "-"], input="\n".join(commands) + "\n", capture_output=True, text=True
    )
    check(done.returncode == 0, f"ip {commands}: {done.stderr.strip()}")


@contextlib.contextmanager
def private_network() -> Iterator[None]:
    """Moves this thread into a network that has only `lo`, and back after the block.

    Threads, processes and sockets stay in the network in which they were created.
    Raises `OSError` without the privilege. A missing program is a `Failure`.
    """
    check(shutil.which("ip"), "the program ip is missing")

    with open("/proc/thread-self/ns/net") as original, contextlib.ExitStack() as stack:
        os.unshare(os.CLONE_NEWNET)
        stack.callback(os.setns, original, os.CLONE_NEWNET)

        ip("link set lo up")
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        # A reverse path filter would also drop the opposite direction of a cut link.
        for interfaces in ("all", "default"):
            Path(f"/proc/sys/net/ipv4/conf/{interfaces}/rp_filter").write_text("0")
        yield


class Network:
    """Gives node N the address 10.0.N.2. Clients always reach all nodes, so they also send to isolated leaders.

    The calling thread is in a private network until `stack` ends.
    """

    def __init__(self, nodes: Sequence[Node], stack: contextlib.ExitStack) -> None:
        self.rules: list[str] = []
        stack.enter_context(private_network())
        wrappers = [self.add_namespace(node.id, stack) for node in nodes]
        for node, wrapper in zip(nodes, wrappers, strict=True):
            node.wrapper = wrapper
            node.listen_on(f"10.0.{node.id}.2")

    @staticmethod
    def add_namespace(number: int, stack: contextlib.ExitStack) -> list[str]:
        """Returns the words that run a command in the new namespace. `cat` keeps the namespace alive while the node is down."""
        holder = stack.enter_context(
            subprocess.Popen(
                ["unshare", "--net", "sh", "-c", "echo; exec cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE
            )
        )
        check(holder.stdout.readline(), "unshare --net failed")
        link, subnet, wrapper = f"node{number}", f"10.0.{number}", ["nsenter", f"--target={holder.pid}", "--net"]
        ip(
            f"link add {link} type veth peer name uplink netns {holder.pid}",
            f"address add {subnet}.1/24 dev {link}",
            f"link set {link} up",
        )
        ip(
            "link set lo up",
            f"address add {subnet}.2/24 dev uplink",
            "link set uplink up",
            f"route add default via {subnet}.1",
            wrapper=wrapper,
        )
        return wrapper

    def drop(self, source: Node, target: Node, port: int | None = None) -> None:
        """Silently drops the packets in one direction. With a port, only the connections to that listener of the target are affected."""
        self.rules.append(f"from {source.host} to {target.host} {f'ipproto 6 dport {port}' if port else ''} blackhole")
        ip(f"rule add {self.rules[-1]}")

    def cut(self, first: Node, second: Node) -> None:
        """Drops the packets in both directions."""
        self.drop(first, second)
        self.drop(second, first)

    def heal(self) -> None:
        """Lets all packets pass again."""
        while self.rules:
            ip(f"rule delete {self.rules.pop()}")
