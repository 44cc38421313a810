"""The broker, and the commands that use it. The names of a run have a random prefix, so other topics and groups stay untouched."""

import json
import secrets
import subprocess
import sys
import time

from reference import Event
from runner.processes import PATIENCE, WITHOUT_PROXY, Failure, free_port, listens, say

PROMPT_TIERING = [
    "log.initial.task.delay.ms=0",
    "log.retention.check.interval.ms=500",
    "remote.log.manager.task.interval.ms=500",
]


class Cluster:
    partitions = 3

    def __init__(self, supervisor, yeoul, address, command_config, is_tiered, serves=False):
        self.supervisor, self.yeoul, self.is_tiered = supervisor, yeoul, is_tiered
        self.has_topics, self.broker = False, None
        self.prefix = (
            "" if serves else f"inventory-{secrets.token_hex(4)}-"
        )  # users type the names of `serve`, whose broker is private
        self.http_listener = "" if address else f"127.0.0.1:{free_port()}"
        self.http_url = f"http://{self.http_listener}"
        self.address = address or self.start_broker()
        self.flags = [
            "--bootstrap-server",
            self.address,
            *(["--command-config", command_config] if command_config else []),
        ]
        self.java_settings = supervisor.folder / "client.properties"
        self.java_settings.write_bytes(
            (command_config.read_bytes() if command_config else b"")
            + f"\n\nbootstrap.servers={self.address}\n".encode()
        )
        say(f"using the broker at {self.address}")
        if self.prefix:
            say(f"the names of this run's topics and groups contain {self.prefix}")
        self.own("topics")

    def start_broker(self):
        self.port = free_port()
        self.broker = self.supervisor.start(
            "the broker",
            [
                self.yeoul,
                "server",
                "--data",
                self.supervisor.folder / "broker",
                "--port",
                self.port,
                "--override",
                f"yeoul.http.listener={self.http_listener}",
                "--override",
                "group.initial.rebalance.delay.ms=0",
                *(f"--override={setting}" for setting in PROMPT_TIERING if self.is_tiered),
            ],
        )
        self.broker.wait_until(lambda: listens(self.port))
        return f"127.0.0.1:{self.port}"

    def crash_broker(self):
        self.broker.crash()
        self.broker.wait_until(lambda: listens(self.port))

    def command(self, name, *words, **options):
        return self.supervisor.start(f"yeoul {name}", [self.yeoul, name, *self.flags, *words], ends=True, **options)

    def name(self, suffix):
        return self.prefix + suffix

    def create_topic(self, suffix, *settings):
        self.has_topics = True
        configs = [f"--config={setting}" for setting in settings or ["retention.ms=-1"]]
        self.command(
            "topics", "--create", "--topic", self.name(suffix), "--partitions", self.partitions, *configs
        ).finish()
        return self.name(suffix)

    def move_to_tier(self, topic):
        """With --tiered, returns when the broker's log has no record of the topic."""
        if not self.is_tiered:
            return

        def offsets(kind):
            return self.command("get-offsets", "--topic", topic, "--time", kind).finish()

        self.command(
            "configs", "--alter", "--topic", topic, "--add-config", "remote.storage.enable=true,local.retention.ms=1000"
        ).finish()
        self.broker.wait_until(lambda: offsets("earliest-local") == offsets("latest"))
        say("ok  the history is only in the tier")

    def producer(self, topic):
        return Producer(
            self.command(
                "produce",
                "--topic",
                topic,
                "--reader-property",
                "parse.key=true",
                "--timeout",
                1,
                "--batch-size",
                200_000,
                "--message-send-max-retries",
                10_000,
                "--request-timeout-ms",
                30_000,
                stdin=subprocess.PIPE,
            )
        )

    def read(self, topic, count):
        """The first `count` committed events. There are fewer if no more arrive."""
        if count == 0:
            return []
        consumer = self.command(
            "consume",
            "--topic",
            topic,
            "--from-beginning",
            "--isolation-level",
            "read_committed",
            "--max-messages",
            count,
            "--timeout-ms",
            PATIENCE * 1000,
        )
        events = [parse(line) for line in consumer.finish().splitlines() if line.startswith("{")]
        consumer.log.unlink()
        return events

    def rows(self, view):
        """The rows of a view at one moment, or none while it is unavailable. Only the private broker has a known HTTP address."""
        try:
            if self.broker:
                with WITHOUT_PROXY.open(
                    f"{self.http_url}/api/v1/topics/{self.name(view)}/values", timeout=30
                ) as answer:
                    values = json.load(answer)["values"]
            else:
                command = [self.yeoul, "get", *self.flags, self.name(view), "--output", "json"]
                values = json.loads(subprocess.run(command, capture_output=True, check=True).stdout)
        except OSError, subprocess.CalledProcessError:
            return []
        return [json.loads(it["value"]["text"]) for it in values]

    def own(self, kind):
        """The `topics` or `consumer-groups` of this run. The group of views has a word before the prefix."""
        return [name for name in self.command(kind, "--list").finish().split() if self.prefix in name]

    def delete_own(self):
        """Call it after all clients have stopped."""
        if self.broker or not self.has_topics:
            return
        say("deleting the topics and groups of this run")
        try:
            if self.own("topics"):
                self.command("topics", "--delete", "--topic", f"{self.prefix}.*").finish()
            self.delete_groups()
        except Failure as failure:
            say(f"warning: delete the topics and groups with {self.prefix} in their names yourself: {failure}")

    def delete_groups(self):
        """A group has members until the sessions of its killed processes end."""
        deadline = time.monotonic() + 30
        while groups := self.own("consumer-groups"):
            if time.monotonic() > deadline:
                raise Failure(f"the cluster does not delete {', '.join(groups)}")
            self.command(
                "consumer-groups", "--delete", *(word for group in groups for word in ("--group", group))
            ).child.wait()
            time.sleep(0.5)


class Producer:
    """An idempotent producer: a retry neither repeats nor reorders records."""

    def __init__(self, process):
        self.process = process

    def send(self, events):
        self.process.write("".join(f"{event.sku}\t{json.dumps(event._asdict())}\n" for event in events).encode())

    def close(self):
        """Returns when the broker has acknowledged all records."""
        self.process.child.stdin.close()
        self.process.finish()


def parse(line):
    """Shared strings halve the memory of millions of events."""
    fields = json.loads(line)
    return Event(**{name: sys.intern(value) if isinstance(value, str) else value for name, value in fields.items()})
