"""The benchmarks of TLS: throughput with Yeoul's performance tools, and the latency of other clients during many handshakes."""

import os
import subprocess

from bench import measure, throughput, tools
from bench.throughput import GB, whole
from tests.harness.broker import yeoul_binary
from tests.harness.ports import reserve_port

RECORD_BYTES = 1024
HANDSHAKES_PER_S = 1000


def secure(broker):
    """Adds an SSL listener to a broker. Returns its port, and the path of the settings for clients."""
    home = broker.home / "security"
    tools.use_of([yeoul_binary(), "security", "init", home, "--curve", os.environ.get("CURVE", "P-256")])
    port = reserve_port()
    settings = broker.properties()
    broker.extra = {
        **broker.extra,
        **{key: f"{settings[key]},SSL://127.0.0.1:{port}" for key in ("listeners", "advertised.listeners")},
        "listener.security.protocol.map": f"{settings['listener.security.protocol.map']},SSL:SSL",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": home / "node.pem",
    }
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
        commands = {
            "tls-produce": lambda topic: side.producer("yeoul", topic, tools.PRODUCER),
            "tls-consume": lambda topic: side.consumer("yeoul", topic),
        }
        for name, command in commands.items():
            transfer(command("warm"))
            results |= throughput.rates(
                name, measure.with_use(broker, lambda command=command: transfer(command("load")))
            )
        broker.stop()
    return results


def connect_steadily(port, seconds):
    """Starts a program that opens connections, each with a full handshake and one request. It prints their number."""
    words = [os.environ["TLS_CONNECT"], f"127.0.0.1:{port}", str(HANDSHAKES_PER_S), str(seconds)]
    # The clients stand for other machines, so the measured programs take precedence.
    return subprocess.Popen(["nice", *words], stdout=subprocess.PIPE, text=True)


def handshakes(make, scale):
    """Latency of a paced stream on the PLAINTEXT listener, without and with 1,000 new TLS connections per second."""
    broker = make()
    port, _ = secure(broker)
    seconds = whole(15 * scale)
    stream = {
        "topic": "paced",
        "partitions": tools.PARTITIONS,
        "rate": 5_000,
        "bytes": RECORD_BYTES,
        "linger": 5,
        "seconds": seconds,
    }

    def disturbed():
        connecting = connect_steadily(port, seconds)
        result = measure.driven_with_use(broker, "paced", **stream)
        return result, int(measure.finish(connecting))

    with broker:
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
