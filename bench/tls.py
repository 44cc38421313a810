"""The benchmarks of TLS: throughput with Yeoul's performance tools, and the latency of other clients during many handshakes."""

import concurrent.futures
import os
import socket
import ssl
import time

import measure
import throughput
import tools
from broker import frame, free_ports, yeoul_binary
from throughput import GB, whole

RECORD_BYTES = 1024
HANDSHAKES_PER_S = 1000
# Each process opens one connection at a time.
HANDSHAKE_PROCESSES = 4


def secure(broker):
    """Adds an SSL listener with a P-256 certificate to a broker. Returns its port, and the path of the settings for clients."""
    home = broker.home / "security"
    tools.use_of([yeoul_binary(), "security", "init", home])
    port = free_ports(3)[2]
    settings = broker.properties()
    broker.extra = {
        **broker.extra, **{key: f"{settings[key]},SSL://127.0.0.1:{port}" for key in ("listeners", "advertised.listeners")},
        "listener.security.protocol.map": f"{settings['listener.security.protocol.map']},SSL:SSL",
        "ssl.keystore.type": "PEM", "ssl.keystore.location": home / "node.pem"}
    return port, str(home / "certificate.properties")


def rates(make, scale):
    """Sends 2 GB over TLS and reads them. Each has a warm-up of the same size."""
    broker = make()
    port, settings = secure(broker)
    load = tools.Load("tls", whole(2 * GB / RECORD_BYTES * scale), RECORD_BYTES, "none")
    side = tools.Side(f"127.0.0.1:{port}", broker.home, load, load.records)

    def transfer(command):
        use, _ = tools.use_of([*command, "--command-config", settings])
        return {"bytes": load.records * RECORD_BYTES, "seconds": use.seconds, "driver_cpu_seconds": use.cpu_seconds}

    results = {}
    with broker:
        for topic in ("warm", "load"):
            measure.drive("create", broker.bootstrap, topic=topic, partitions=tools.PARTITIONS)
        commands = {"tls-produce": lambda topic: side.producer("yeoul", topic, tools.PRODUCER), "tls-consume": lambda topic: side.consumer("yeoul", topic)}
        for name, command in commands.items():
            transfer(command("warm"))
            results |= throughput.rates(name, measure.with_use(broker, lambda command=command: transfer(command("load"))))
        broker.stop()
    return results


def connect_steadily(port, seconds):
    """Opens connections on a schedule, each with a full handshake and one request. Returns their number."""
    # The clients stand for other machines, so they get only the CPU time that is left.
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    begin, count = time.monotonic(), 0
    while time.monotonic() < begin + seconds:
        time.sleep(max(0, begin + count * HANDSHAKE_PROCESSES / HANDSHAKES_PER_S - time.monotonic()))
        with socket.create_connection(("127.0.0.1", port), timeout=30) as plain:
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with context.wrap_socket(plain) as connection:
                connection.sendall(frame(18, 0, b""))
                count += bool(connection.recv(16384))
    return count


def handshakes(make, scale):
    """Latency of a paced stream on the PLAINTEXT listener, without and with 1,000 new TLS connections per second."""
    broker = make()
    port, _ = secure(broker)
    seconds = whole(15 * scale)
    stream = {"topic": "paced", "partitions": tools.PARTITIONS, "rate": 5_000, "bytes": RECORD_BYTES, "linger": 5, "seconds": seconds}

    def disturbed():
        connecting = [pool.submit(connect_steadily, port, seconds) for _ in range(HANDSHAKE_PROCESSES)]
        result = measure.driven_with_use(broker, "paced", **stream)
        return result, sum(future.result() for future in connecting)

    with broker, concurrent.futures.ProcessPoolExecutor(HANDSHAKE_PROCESSES) as pool:
        measure.drive("create", broker.bootstrap, topic="paced", partitions=tools.PARTITIONS)
        disturbed()
        quiet = measure.driven_with_use(broker, "paced", **stream)
        loaded, count = disturbed()
        broker.stop()
    return {
        "handshakes_per_s": count / seconds,
        "handshakes_cpu_us": (loaded["broker_cpu_seconds"] - quiet["broker_cpu_seconds"]) / count * 1e6,
        "handshakes_quiet_p99_ms": quiet["p99_ms"],
        "handshakes_p99_ms": loaded["p99_ms"],
        "handshakes_times": loaded["p99_ms"] / quiet["p99_ms"],
    }
