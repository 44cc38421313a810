"""Everything that the `deploy.py` of an architecture can use: the cluster, the catalog, the database and the engines."""

import functools
import json
import re
import shlex
import subprocess
import time

from runner.install import CACHE, CHEAP_JVM
from runner.postgres import Postgres
from runner.processes import PATIENCE, WITHOUT_PROXY, free_port, say

# From this number of events, the optimizing compiler of the JVM saves more time than it takes.
LONG_RUN_EVENTS = 500_000
ENGINES = {"streams": ("Kafka Streams", "-Xmx256m"), "flink": ("Flink", "-Xmx768m")}


class Site:
    say = staticmethod(say)

    def __init__(self, supervisor, tools, cluster, cleanup, events):
        self.supervisor, self.tools, self.cluster, self.cleanup = supervisor, tools, cluster, cleanup
        self.requests_topic, self.events_topic = cluster.create_topic("requests"), cluster.create_topic("events")
        self.jvm = [
            *(option for option in CHEAP_JVM if events < LONG_RUN_EVENTS or "Tiered" not in option),
            "-Xms32m",
            f"-Djava.io.tmpdir={supervisor.folder}",
        ]

    @functools.cached_property
    def postgres(self):
        server = Postgres(self.supervisor, self.tools.postgres, self.cleanup)
        self.supervisor.environment["DATABASE_URL"] = server.url
        return server

    def database(self, owner):
        """A connection to PostgreSQL. The engines find its address in DATABASE_URL."""
        self.postgres.process.owners.add(owner)
        return self.postgres.connect()

    @functools.cached_property
    def lake(self):
        self.catalog_url = f"http://127.0.0.1:{free_port()}"
        process = self.supervisor.start(
            "yeoul lake",
            [
                self.cluster.yeoul,
                "lake",
                *self.cluster.flags,
                "--topics",
                self.events_topic,
                "--topic-config",
                "yeoul.table.format=json",
                "--group",
                self.cluster.name("lake"),
                "--location",
                self.supervisor.folder / "lake",
                "--listen",
                self.catalog_url.removeprefix("http://"),
            ],
        )
        process.wait_until(self.table_is_complete)
        return process

    def catalog(self, owner):
        """The address of the Iceberg catalog with the table of the events."""
        self.lake.owners.add(owner)
        return self.catalog_url

    def crash_lake(self):
        self.lake.crash()
        self.lake.wait_until(self.table_is_complete)

    def table_is_complete(self):
        try:
            with WITHOUT_PROXY.open(
                f"{self.catalog_url}/v1/namespaces/topics/tables/{self.events_topic}", timeout=30
            ) as response:
                return "metadata" in json.load(response)
        except OSError:
            return False

    def java(self, owner, engine, main_class, *arguments):
        """The program gets the file of client settings as its first argument."""
        title, heap = ENGINES[engine]
        return self.supervisor.start(
            f"{title} ({main_class})",
            [
                self.tools.java_home / "bin/java",
                *self.jvm,
                heap,
                "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
                "-cp",
                self.tools.classpath(engine),
                main_class,
                self.cluster.java_settings,
                *arguments,
            ],
            owners=[owner],
        )

    def duckdb(self, owner, script, *arguments):
        """A program that answers each line of input."""
        return self.supervisor.start(
            "DuckDB",
            [self.tools.python, script, *arguments],
            owners=[owner],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            environment={"no_proxy": "127.0.0.1", "HTTP_PROXY": "", "http_proxy": ""},
        )

    def views(self, owner, sql, waits=False):
        """The runner of a file, whose topics get the names of this run. With `waits`, its views have caught up."""
        topics = {name: self.cluster.name(name) for name in re.findall(r"materialized view (\w+)", sql)}
        for name, topic in {**topics, "inventory": self.events_topic}.items():
            sql = re.sub(rf"\b(view|from) {name}\b", rf'\1 "{topic}"', sql)
        file = self.supervisor.folder / f"{self.cluster.name(owner)}.sql"
        file.write_text(sql)

        command = [self.cluster.yeoul, "views", "run", file, *self.cluster.flags, "--duckdb", self.tools.duckdb]
        process = self.supervisor.start("yeoul views", command, owners=[owner])
        if waits:
            process.wait_for_output("current")
        return process

    def spark(self, owner, script, *arguments):
        submit = [
            "--driver-class-path",
            f"{CACHE}/jars/spark/*",
            "--driver-java-options",
            shlex.join(self.jvm),
            "pyspark-shell",
        ]
        environment = {
            "JAVA_HOME": str(self.tools.java_home),
            "PYSPARK_PYTHON": str(self.tools.python),
            "PYSPARK_SUBMIT_ARGS": shlex.join(submit),
            "SPARK_HOME": str(next(self.tools.venv.glob("lib/*/site-packages/pyspark"))),
            "SPARK_LOCAL_IP": "127.0.0.1",
            # Iceberg's reader needs sun.misc.Unsafe.
            "JDK_JAVA_OPTIONS": "-XX:-UsePerfData -Djava.net.preferIPv6Addresses=false --sun-misc-unsafe-memory-access=allow",
        }
        return self.supervisor.start(
            "Spark",
            [self.tools.python, script, *arguments],
            owners=[owner],
            ends=True,
            environment=environment,
            cwd=self.supervisor.folder,
        )

    def wait_for_events(self, reader, wanted, progress, pause=0.2):
        """Waits until `progress()` reaches `wanted` or stops growing. The comparison with the reference then gives the verdict."""
        most, grown_at, said_at = -1, time.monotonic(), time.monotonic()
        while (events := progress()) < wanted and time.monotonic() - grown_at < PATIENCE:
            self.supervisor.check()
            if events > most:
                most, grown_at = events, time.monotonic()
            if time.monotonic() - said_at > 10:
                said_at = time.monotonic()
                say(f"{reader} has {events:,} of {wanted:,} events")
            time.sleep(pause)
