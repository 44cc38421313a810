"""What a newcomer meets in the first minutes: files of a secured broker, wrong addresses, Kafka's scripts, transactions, and JSON logs."""

import json
import os
import re
import signal
import socket
import subprocess
import time
from contextlib import suppress
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer

from tests.harness.broker import START_SECONDS_MAX, STOP_SECONDS_MAX, Broker, lists_a_broker, yeoul_binary
from tests.harness.checks import check, wait_until
from tests.harness.ports import reserve_port, reserve_server_port

SECONDS_MAX = 60
# A wrong address must be an error before a person gives up.
WRONG_ADDRESS_SECONDS_MAX = 10
# kafka-server-stop.sh must not stop the brokers of other tests.
NODE_ID = os.getpid() + 1_000_000
SECURED = {
    "listeners": "SASL_SSL://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}",
    "advertised.listeners": "SASL_SSL://127.0.0.1:{port}",
    "inter.broker.listener.name": "SASL_SSL",
    "listener.security.protocol.map": "SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT",
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "create.topic.policy.class.name": "example.Policy",
    "ssl.engine.factory.class": "com.example.Engines",
}


def run(*words, environment=None, **more):
    """Runs a command and returns it with its output as text."""
    environment = {**os.environ, "NO_COLOR": "1", **(environment or {})}
    return subprocess.run(
        [str(word) for word in words], capture_output=True, text=True, timeout=SECONDS_MAX, env=environment, **more
    )


def yeoul(*words, **more):
    return run(yeoul_binary(), *words, **more)


def secured(home):
    """A file with access rules must be rejected with all rules at once, and again until none is left."""
    broker = Broker(home / "secured")
    places = {"port": broker.port, "controller": broker.controller_port}
    broker.extra = {key: value.format(**places) for key, value in SECURED.items()}
    broker.format()
    done = yeoul("server", broker.write_properties())
    for key in ("authorizer.class.name", "create.topic.policy.class.name", "ssl.engine.factory.class"):
        check(done.returncode == 1 and f"`{key}` " in done.stderr, f"{key} is not in the error: {done.stderr}")
    # The two edits after which such a file used to start an open broker.
    broker.extra = {key: broker.extra[key] for key in ("create.topic.policy.class.name", "ssl.engine.factory.class")}
    done = yeoul("server", broker.write_properties())
    check(
        done.returncode == 1 and "create.topic.policy.class.name" in done.stderr,
        f"it exited with {done.returncode}: {done.stderr}",
    )


def open_to_others(home):
    """A broker that other machines can reach must say once that it has no protection; one on the loopback must not."""
    broker = Broker(home / "open")
    with broker:
        check("no encryption" not in broker.log.read_text(), "a broker on the loopback warns")
        broker.stop()
        broker.extra = {
            "listeners": f"PLAINTEXT://0.0.0.0:{broker.port},CONTROLLER://127.0.0.1:{broker.controller_port}"
        }
        broker.start()
        wait_until(lambda: "no encryption" in broker.log.read_text(), SECONDS_MAX, "the broker warns")
        lines = [line for line in broker.log.read_text().splitlines() if "no encryption, no authentication" in line]
        check(len(lines) == 1 and f"PLAINTEXT://0.0.0.0:{broker.port}" in lines[0], f"it logged {lines}")


def waiting_groups(home):
    """Groups that wait for more brokers: the log must name the setting at the start, and when a group waits."""
    broker = Broker(
        home / "groups", properties={"offsets.topic.replication.factor": "3", "default.replication.factor": "3"}
    )
    with broker:
        wait_until(
            lambda: "consumer groups will wait" in broker.log.read_text(),
            SECONDS_MAX,
            "the log says that groups will wait",
        )
        consume = [
            yeoul_binary(),
            "console-consumer",
            "--bootstrap-server",
            broker.bootstrap,
            "--topic",
            "t",
            "--group",
            "g",
        ]
        with subprocess.Popen(consume, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as consumer:
            wait_until(
                lambda: "a consumer group waits" in broker.log.read_text(),
                SECONDS_MAX,
                "the log says why the group waits",
            )
            consumer.kill()
        check("offsets.topic.replication.factor=1" in broker.log.read_text(), "the log does not say which value to set")
        yeoul(
            "produce", "--bootstrap-server", broker.bootstrap, "--topic", "t", "--max-block-ms", "1000", input="one\n"
        )
        check(broker.log.read_text().count("default.replication.factor=1") == 1, f"it logged {broker.last_words()}")


def unreplicable(home):
    """A topic that a single broker cannot replicate: producers must say why, soon, and end at the first signal."""
    with Broker(home / "replicas", properties={"default.replication.factor": "3"}) as broker:
        produce = ("--bootstrap-server", broker.bootstrap, "--topic", "new")
        # Kafka's tool waits for the topic.
        command = ["kafka-console-producer.sh", *produce]
        with subprocess.Popen(
            command, executable=yeoul_binary(), stdin=subprocess.PIPE, stderr=subprocess.DEVNULL
        ) as producer:
            producer.stdin.write(b"one\n")
            producer.stdin.flush()
            wait_until(
                lambda: "cannot create a topic" in broker.log.read_text(),
                SECONDS_MAX,
                "the producer waits for the topic",
            )
            begin = time.monotonic()
            producer.send_signal(signal.SIGINT)
            code, took = producer.wait(SECONDS_MAX), time.monotonic() - begin
        check(code == 130 and took < WRONG_ADDRESS_SECONDS_MAX, f"it exited with {code} after {took:.0f} s")
        begin = time.monotonic()
        done = yeoul("produce", *produce, input="one\n")
        took = time.monotonic() - begin
        check(
            done.returncode == 1 and took < WRONG_ADDRESS_SECONDS_MAX,
            f"it exited with {done.returncode} after {took:.0f} s",
        )
        check(
            "default.replication.factor=1" in done.stderr and len(done.stderr.splitlines()) == 1,
            f"it said {done.stderr}",
        )


def mistyped_topics(home):
    """A topic that the broker creates by chance must be named on standard error. Errors must be printed once."""
    with Broker(home / "mistyped") as broker:
        at = ("--bootstrap-server", broker.bootstrap)
        for words in (
            ("produce", "--topic", "greetigns"),
            ("console-consumer", "--topic", "greetnigs", "--timeout-ms", "3000"),
        ):
            first, second = (yeoul(*words, *at, input="one\n") for _ in range(2))
            check(f"topic `{words[2]}` did not exist" in first.stderr and not first.stdout, f"{words} said {first}")
            check("did not exist" not in second.stderr, f"{words} said it again: {second.stderr}")
        done = yeoul("topics", "--describe", "--topic", "nope", *at)
        check(
            done.returncode == 1 and not done.stdout and done.stderr.count("'nope' does not exist") == 1,
            f"it said {done}",
        )
        broker.stop()
        broker.extra = {"auto.create.topics.enable": "false"}
        broker.start()
        done = yeoul("produce", "--topic", "other", *at, "--max-block-ms", "1000", input="one\n")
        check(
            done.returncode == 1 and "yeoul topics --bootstrap-server BROKER --create --topic other" in done.stderr,
            f"it said {done}",
        )


def consumer_protocol(home):
    """If the consumer protocol is disabled, its consumers must receive an error soon, and the broker must log the setting to change, once."""
    with Broker(home / "protocol", properties={"group.coordinator.rebalance.protocols": "classic"}) as broker:
        yeoul("produce", "--bootstrap-server", broker.bootstrap, "--topic", "t", input="one\n")
        settings = {"bootstrap.servers": broker.bootstrap, "group.id": "g", "group.protocol": "consumer"}
        consumer = Consumer(settings)
        consumer.subscribe(["t"])
        message = consumer.poll(WRONG_ADDRESS_SECONDS_MAX)
        check(
            message and message.error() and message.error().code() == KafkaError._FATAL,
            f"librdkafka returned {message and message.error()}",
        )
        done = yeoul(
            "consume",
            "--bootstrap-server",
            broker.bootstrap,
            "--topic",
            "t",
            "--group",
            "g",
            "--command-property",
            "group.protocol=consumer",
        )
        check("group.protocol=classic" in done.stderr, f"consume said {done.stderr}")
        check(broker.log.read_text().count("group.protocol=classic") == 1, f"it logged {broker.last_words()}")
        yeoul(
            "consume",
            "--bootstrap-server",
            broker.bootstrap,
            "--topic",
            "t",
            "--group",
            "g",
            "--from-beginning",
            "--max-messages",
            "1",
        )
        done = yeoul("consumer-groups", "--bootstrap-server", broker.bootstrap, "--describe", "--group", "g", "--state")
        check("Empty" in done.stdout, f"consumer-groups said {done}")


def transactions(home):
    """A single node with Kafka's default replication factor must name the setting that transactional producers wait for."""
    with Broker(home / "transactions", properties={"transaction.state.log.replication.factor": "3"}) as broker:
        producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "a", "log_level": 0})

        def is_explained():
            with suppress(KafkaException):
                producer.init_transactions(0.5)
            return "transaction.state.log.replication.factor=1" in broker.log.read_text()

        wait_until(is_explained, SECONDS_MAX, "the log says which value to set")


def wrong_address():
    """One message, soon, with what to do. Consumers wait, but say so only once."""
    address = f"127.0.0.1:{reserve_port()}"
    for words in (("topics", "--list"), ("produce", "--topic", "t")):
        begin = time.monotonic()
        done = yeoul(*words, "--bootstrap-server", address, stdin=subprocess.DEVNULL)
        took, lines = time.monotonic() - begin, done.stderr.splitlines()
        check(
            done.returncode == 1 and took < WRONG_ADDRESS_SECONDS_MAX,
            f"{words} exited with {done.returncode} after {took:.0f} s",
        )
        check(len(lines) == 1 and address in lines[0] and "yeoul server" in lines[0], f"{words} printed {lines}")
    done = yeoul("consume", "--bootstrap-server", address, "--topic", "t", "--timeout-ms", "5000")
    check(done.stderr.count("cannot connect") == 1, f"the consumer printed {done.stderr}")


def other_protocols(home):
    """Clients with TLS and browsers must be named in the log, once."""
    with Broker(home / "protocols") as broker:
        for first_bytes, advice in (
            (b"\x16\x03\x01\x02\x00\x01", "security.protocol=PLAINTEXT"),
            (b"GET / HTTP/1.1\r\n", "yeoul.http.listener"),
        ):
            for _ in range(3):
                with socket.create_connection(("127.0.0.1", broker.port), timeout=SECONDS_MAX) as connection:
                    connection.sendall(first_bytes)
                    with suppress(ConnectionError):
                        check(not connection.recv(1), "the broker responded")
            wait_until(lambda: advice in broker.log.read_text(), SECONDS_MAX, f"the log contains {advice}")
            lines = [line for line in broker.log.read_text().splitlines() if advice in line]
            check(len(lines) == 1, f"it logged {lines}")


def second_server(home):
    """The second broker on a port must name the first one and a command that stops exactly that one."""
    with Broker(home / "first") as broker, Broker(home / "other") as other:
        done = yeoul("server", "--port", str(broker.port), "--data", home / "second")
        expected = f"Yeoul already runs on port {broker.port}, as process {broker.pid()}. "
        check(done.returncode == 1 and expected in done.stderr and "--port" in done.stderr, f"it said {done.stderr}")
        advice = re.search(r"`.* (stop --port \d+)`", done.stderr)
        check(advice, f"it recommends no command: {done.stderr}")
        done = yeoul("stop")
        listed = all(f"process {each.pid()}, {each.bootstrap}, {each.home}" in done.stderr for each in (broker, other))
        check(done.returncode == 1 and listed and "--all" in done.stderr, f"it said {done.stdout}{done.stderr}")
        done = yeoul(*advice[1].split())
        check(
            done.returncode == 0 and f"process {broker.pid()}, " in done.stdout, f"it said {done.stdout}{done.stderr}"
        )
        check(not lists_a_broker(broker.port), "the broker still runs")
        check(lists_a_broker(other.port), "another broker was stopped")
        done = yeoul("stop", "--data", other.home / "data")
        check(done.returncode == 0 and f"process {other.pid()}, " in done.stdout, f"it said {done.stdout}{done.stderr}")


def mistakes(home):
    """Common mistakes must be explained: the controller's port, a second format, a closed directory, and a used port for HTTP."""
    with Broker(home / "mistakes") as broker:
        done = yeoul("topics", "--list", "--bootstrap-server", f"127.0.0.1:{broker.controller_port}")
        check(
            done.returncode == 1 and "is a port for controllers" in done.stderr,
            f"topics said {done.stdout}{done.stderr}",
        )
        path = broker.write_properties()
        done = yeoul("storage", "format", "-t", yeoul("storage", "random-uuid").stdout.strip(), "-c", path)
        check(
            done.returncode == 1 and f"Start the broker: yeoul server {path}" in done.stderr,
            f"format said {done.stdout}{done.stderr}",
        )
        port = str(reserve_server_port())
        closed = home / "closed"
        closed.mkdir(mode=0o500)
        # Without these capabilities, root also needs permission.
        limited = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"] if os.geteuid() == 0 else []
        done = run(*limited, yeoul_binary(), "server", "--port", port, "--data", closed)
        check(
            done.returncode == 1 and f"{closed} belongs to user" in done.stderr and "--data" in done.stderr,
            f"it said {done.stderr}",
        )
        done = yeoul(
            "server", "--port", port, "--data", home / "unused", "--override", "yeoul.http.listener=192.0.2.1:80"
        )
        check(done.returncode == 1 and "yeoul.http.listener" in done.stderr, f"it said {done.stderr}")


def scripts(home):
    """Every script of Kafka must exist. No link may be created if one of the names is taken."""
    place = home / "bin"
    done = yeoul("install-tools", place)
    check(done.returncode == 0 and len(list(place.glob("*.sh"))) == 44, f"it said {done.stdout}{done.stderr}")
    for name in ("kafka-jmx.sh", "connect-standalone.sh", "trogdor.sh"):
        done = run(place / name, "--list")
        check(
            done.returncode == 1 and done.stderr.startswith(f"Yeoul does not support {name} yet: "),
            f"{name} said {done.stderr}",
        )
    done = run(place / "kafka-topics.sh", "--list")
    check(
        done.returncode == 1 and "--bootstrap-server must be specified" in done.stdout + done.stderr, f"it said {done}"
    )
    taken = home / "taken"
    taken.mkdir()
    (taken / "kafka-topics.sh").write_text("a script of Apache Kafka")
    done = yeoul("install-tools", taken)
    check(done.returncode == 1 and len(list(taken.iterdir())) == 1, f"it created links: {done.stdout}{done.stderr}")
    (taken / "kafka-topics.sh").unlink()
    (taken / "kafka-topics.sh").symlink_to("/opt/kafka/bin/kafka-topics.sh")
    done = yeoul("install-tools", taken)
    check(
        done.returncode == 1 and "kafka-topics.sh" in done.stderr,
        f"it replaced a link to Apache Kafka: {done.stdout}{done.stderr}",
    )
    check(yeoul("install-tools", place).returncode == 0, "it does not replace its own links")


def daemon(home):
    """kafka-server-start.sh -daemon returns when the broker is ready or has failed, and kafka-server-stop.sh stops the broker with this ID."""
    start, stop = home / "bin" / "kafka-server-start.sh", home / "bin" / "kafka-server-stop.sh"
    broker = Broker(home / "daemon")
    broker.extra = {
        "node.id": str(NODE_ID),
        "controller.quorum.voters": f"{NODE_ID}@127.0.0.1:{broker.controller_port}",
    }
    environment = {
        "LOG_DIR": str(home / "logs"),
        "KAFKA_OPTS": "-Dx=y",
        "JMX_PORT": "9999",
        "TMPDIR": str(home / "absent"),
    }
    broker.write_properties()
    done = run(start, "-daemon", "server.properties", cwd=broker.home, environment=environment)
    check(done.returncode == 1 and done.stderr.count("storage format") == 1, f"it said {done.stdout}{done.stderr}")
    (home / "logs" / "kafkaServer.out").unlink()
    broker.format()
    done = run(start, "-daemon", "server.properties", cwd=broker.home, environment=environment)
    found = re.search(r"process (\d+)", done.stdout)
    check(done.returncode == 0 and found, f"it said {done.stdout}{done.stderr}")
    check(lists_a_broker(broker.port), "it returned before the broker was ready")
    check(f":{broker.port}" in done.stdout, f"it printed no address: {done.stdout}")
    check(
        b"MALLOC_ARENA_MAX=" in Path(f"/proc/{found[1]}/environ").read_bytes(), "the broker has not limited its arenas"
    )
    log = (home / "logs" / "kafkaServer.out").read_text()
    check(log.count("JMX_PORT, KAFKA_OPTS") == 1, f"the variables are not in the log once: {log}")
    done = run(stop, f"--node-id={NODE_ID + 1}")
    check(done.returncode == 1 and done.stdout == "No kafka server to stop\n", f"it said {done.stdout}{done.stderr}")
    done = run(stop, f"--node-id={NODE_ID}", cwd="/")
    check(done.returncode == 0, f"it said {done.stdout}{done.stderr}")
    wait_until(lambda: has_ended(int(found[1])), STOP_SECONDS_MAX, "the broker ended")


def has_ended(process):
    """Whether a process ended. Where the first process of a container waits for no other, it stays as a zombie."""
    try:
        return Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
    except FileNotFoundError:
        return True


def json_lines(home):
    """With --log-format json every line must be JSON: of a start, of an error at the start, and of invalid arguments."""
    port = str(reserve_server_port())
    words = [yeoul_binary(), "server", "--log-format", "json", "--data", str(home / "json"), "--port", port]
    log = home / "json.log"
    with open(log, "wb") as out, subprocess.Popen(words, stdout=out, stderr=out) as server:
        wait_until(lambda: lists_a_broker(int(port)), START_SECONDS_MAX, "the broker responds")
        server.terminate()
    started = [json.loads(line) for line in log.read_text().splitlines()]
    check(any(port in line.get("address", "") for line in started), f"no line has the address: {started}")
    for more in (
        ("server", "missing.properties"),
        ("server", "--no-such-flag"),
        ("topics", "--list", "--bootstrap-server", "nowhere"),
    ):
        done = yeoul(*more, "--log-format=json")
        # The tools print results, also those of Kafka's tools that name an error, on standard output.
        lines = [json.loads(line) for line in done.stderr.splitlines()]
        check(done.returncode and lines and lines[-1]["level"] == "ERROR", f"{more} printed {lines}")


def defaults(address):
    """Without an address the commands use the default one, and `yeoul help` works."""
    check(address == "127.0.0.1:9092", f"the quickstart's broker is at {address}")
    done = yeoul("produce", "--topic", "short", input="one\n")
    check(done.returncode == 0, f"produce said {done.stderr}")
    done = yeoul("consume", "--topic", "short", "--from-beginning", "--max-messages", "1")
    check(done.stdout == "one\n", f"consume printed {done.stdout}{done.stderr}")
    check("short" in yeoul("topics", "--list").stdout.split(), "the topic is not listed")
    check(yeoul("help", "topics").stdout == yeoul("topics", "--help").stdout, "help is not --help")
    check("short" in yeoul("kafka-topics.sh", "--list").stdout.split(), "the name of Kafka's script is not a command")


def run_all(suite, home):
    """Runs the checks that need no running quickstart."""
    suite.step("the file of a secured broker", secured, home)
    suite.step("a broker that other machines can reach", open_to_others, home)
    suite.step("groups that wait for more brokers", waiting_groups, home)
    suite.step("a topic with more replicas than brokers", unreplicable, home)
    suite.step("a mistyped topic", mistyped_topics, home)
    suite.step("consumers with a disabled group protocol", consumer_protocol, home)
    suite.step("transactional producers", transactions, home)
    suite.step("a wrong address", wrong_address)
    suite.step("clients with another protocol", other_protocols, home)
    suite.step("a second broker on the same port", second_server, home)
    suite.step("explanations of common mistakes", mistakes, home)
    suite.step("the names of Kafka's scripts", scripts, home)
    suite.step("kafka-server-start.sh -daemon and kafka-server-stop.sh", daemon, home)
    suite.step("every line is JSON", json_lines, home)
