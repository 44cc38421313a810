"""A standalone cluster of Spark, with two workers in another network namespace, reads tables on S3 through each catalog.

It needs root. As a program, this module is Spark's driver.
"""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from string import Template
from types import SimpleNamespace

import pytest
import requests

from tests.harness import iceberg_servlet
from tests.harness.broker import REPOSITORY, Broker
from tests.harness.checks import wait_until
from tests.harness.iceberg_servlet import Servlet
from tests.harness.lake_engines import ALLOW_UNSAFE, ICEBERG_VERSION, spark_class_path
from tests.harness.lakes import PATIENCE_SECONDS, Lake, create_topic, producer_for
from tests.harness.logs import spawn_logged
from tests.harness.network import Network, private_network
from tests.harness.object_stores import SeaweedFs
from tests.harness.security.acls import Client, acl, add_logins
from tests.harness.security.certificates import Authority
from tests.harness.security.settings import jaas, key_store, write_settings

pytestmark = pytest.mark.nightly

HERE, THERE = "10.0.1.1", "10.0.1.2"
MASTER = f"spark://{THERE}:7077"
JVM = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData"
EXAMPLE = REPOSITORY / "examples" / "inventory"
CREDENTIALS = {"AWS_ACCESS_KEY_ID": SeaweedFs.KEY, "AWS_SECRET_ACCESS_KEY": SeaweedFs.SECRET, "AWS_REGION": "us-east-1"}
STOCK = """select concat_ws(' ', 'available', warehouse || '/' || sku, sum(if(hour_start < counted_at, 0, coalesce(counted, 0) + moved) - reserved))
           from (select *, max(if(counted is null, null, hour_start)) over (partition by warehouse, sku) as counted_at from ({}))
           group by warehouse, sku"""


def drive(settings):
    """Starts the cluster. Answers each line of the input, a statement in JSON, with its rows or its error."""
    import pyspark

    answers = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)
    os.environ["SPARK_HOME"] = home = pyspark.__path__[0]
    for role, *words in [
        ["master.Master"],
        *(
            ["worker.Worker", "-c", "1", "-m", "1g", "-d", f"{settings['spark.local.dir']}/{name}", MASTER]
            for name in "ab"
        ),
    ]:
        subprocess.Popen(
            [f"{home}/bin/spark-class", f"org.apache.spark.deploy.{role}", "--host", THERE, *words],
            stdin=subprocess.DEVNULL,
        )
    spark = pyspark.sql.SparkSession.builder.master(MASTER).config(map=settings).getOrCreate()
    wait_until(
        lambda: spark.sparkContext._jsc.sc().getExecutorIds().size() == 2,
        5 * PATIENCE_SECONDS,
        "each worker has an executor",
        1,
    )
    for line in sys.stdin:
        try:
            answer = spark.sql(json.loads(line)).collect()
        except Exception as error:  # the test reports it
            answer = str(error)[:4000]
        print(json.dumps(answer, default=str), file=answers, flush=True)


class Spark:
    """All its processes end with the driver, because they have their own namespace of process ids."""

    def __init__(self, stack, wrapper, home, class_path, authority, catalogs):
        trusted, self.log = home / "trusted.p12", home / "spark.log"
        subprocess.run(
            [
                "keytool",
                "-importcert",
                "-noprompt",
                "-file",
                authority.certificate,
                "-keystore",
                trusted,
                "-storepass",
                "public",
            ],
            check=True,
            capture_output=True,
        )
        settings = {
            "spark.driver.extraClassPath": class_path,
            "spark.executor.extraClassPath": class_path,
            "spark.driver.host": THERE,
            "spark.driver.extraJavaOptions": f"-Djavax.net.ssl.trustStore={trusted} -Djavax.net.ssl.trustStorePassword=public",
            "spark.sql.extensions": "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions",
            "spark.ui.enabled": "false",
            "spark.ui.showConsoleProgress": "false",
            "spark.sql.shuffle.partitions": "2",
            "spark.local.dir": str(home / "spark"),
            "spark.sql.warehouse.dir": str(home / "spark"),
        }
        for name, options in catalogs.items():
            settings[f"spark.sql.catalog.{name}"] = "org.apache.iceberg.spark.SparkCatalog"
            settings |= {f"spark.sql.catalog.{name}.{key}": value for key, value in options.items()}
        environment = {
            **os.environ,
            **CREDENTIALS,
            "SPARK_DAEMON_CLASSPATH": class_path,
            "SPARK_LOCAL_IP": THERE,
            "SPARK_LOCAL_HOSTNAME": THERE,
            "SPARK_SCALA_VERSION": "2.13",
            "JAVA_TOOL_OPTIONS": f"{JVM} {ALLOW_UNSAFE} -Djava.io.tmpdir={home}",
            "TMPDIR": str(home),
        }
        command = [
            *wrapper,
            "unshare",
            "--pid",
            "--mount-proc",
            "--kill-child",
            sys.executable,
            "-m",
            __name__,
            json.dumps(settings),
        ]
        self.driver = spawn_logged(
            command, self.log, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=environment, cwd=REPOSITORY
        )
        stack.enter_context(self.driver)
        stack.callback(self.driver.kill)

    def answer(self, statement):
        print(json.dumps(statement), file=self.driver.stdin, flush=True)
        line = self.driver.stdout.readline()
        assert line, f"the driver exited: {self.log.read_text(errors='replace')[-4000:]}"
        return json.loads(line)

    def sql(self, statement):
        rows = self.answer(statement)
        assert isinstance(rows, list), f"{statement}: {rows}"
        return rows


class Inventory:
    """The events of the inventory example, in a topic that has the name of its catalog. Each batch has events of both days."""

    def __init__(self, broker, lake, spark, catalog):
        with pytest.MonkeyPatch.context() as patch:
            patch.syspath_prepend(EXAMPLE)
            import events
            import reference

        self.lake, self.spark, self.catalog, self.table = lake, spark, catalog, f"{catalog}.topics.{catalog}"
        self.answers, self.second_day = reference.answers, events.START + 24 * 3600
        decisions = reference.decisions(events.requests(20_000))
        self.batches, self.sent, self.producer = [decisions[start::10] for start in range(10)], [], producer_for(broker)

    def send(self):
        for event in self.batches.pop():
            self.producer.produce(self.catalog, json.dumps(event._asdict()), event.sku, timestamp=event.happened * 1000)
            self.sent.append(event)
        assert self.producer.flush(PATIENCE_SECONDS) == 0
        return self.lake.complete(self.catalog)

    def stock(self):
        self.send()
        snapshot = self.send()["current-snapshot-id"]
        hours = Template((EXAMPLE / "lambda" / "batch.sql").read_text()).substitute(
            table=self.table, snapshot=snapshot, generation=0, rule=1
        )
        available = sorted(line for (line,) in self.spark.sql(STOCK.format(hours)))
        assert available == [it for it in self.answers(self.sent) if it.startswith("available")]
        self.offsets()

    def offsets(self):
        counts = f"select count(*), count(distinct _kafka_partition, _offset), sum(id) from {self.table}"
        second_day = [event for event in self.sent if event.happened >= self.second_day]
        for condition, events in (
            ("true", self.sent),
            (f"_timestamp >= timestamp_seconds({self.second_day})", second_day),
        ):
            assert self.spark.sql(f"{counts} where {condition}") == [
                [len(events), len(events), sum(event.id for event in events)]
            ]

    def partitions(self, count):
        # The table `partitions` needs the metadata file, which the servlet keeps in memory.
        totals = self.spark.sql(f"select count(distinct partition), sum(record_count) from {self.table}.files")
        assert totals == [[count, len(self.sent)]]

    def call(self, procedure, *arguments):
        listed = ", ".join([f"table => 'topics.{self.catalog}'", *arguments])
        (result,) = self.spark.sql(f"call {self.catalog}.system.{procedure}({listed})")
        assert result[0] > 0, f"{procedure} changed nothing: {result}"

    def compact(self):
        """Returns the entries of the new files."""
        self.call("rewrite_data_files", "options => map('rewrite-all', 'true')")
        return self.entries()

    def entries(self):
        return {
            row
            for (row,) in self.spark.sql(
                f"select to_json(struct(snapshot_id, sequence_number, file_sequence_number, data_file)) from {self.table}.entries where status < 2"
            )
        }

    def compaction(self):
        compacted = self.compact()
        self.send()
        assert compacted < self.entries(), "the lake has changed Spark's entries"
        self.call("rewrite_manifests")
        self.send()
        self.offsets()

    def expiry(self):
        """No snapshot of the lake remains."""
        self.lake.kill()
        self.spark.sql(f"alter table {self.table} add partition field warehouse")
        compacted = self.compact()
        self.call("expire_snapshots", "older_than => timestamp '9999-01-01'")
        self.lake.start()
        self.stock()
        assert compacted < self.entries(), "the lake has changed Spark's entries"


class PublicLake(Lake):
    """Its catalog listens on all addresses, with TLS."""

    def __init__(self, broker, authority, login, environment):
        self.authority = str(authority.certificate)
        listener = write_settings(
            broker.home / "listener.properties", key_store(authority.issue("lake", f"IP:127.0.0.1,IP:{HERE}"))
        )
        super().__init__(
            broker,
            "--topics",
            "builtin",
            "--command-config",
            login,
            "--listener-config",
            listener,
            location="s3://tables/builtin",
            environment=environment,
            bootstrap=f"127.0.0.1:{broker.login_port}",
            bind="0.0.0.0",
            scheme="https",
        )

    def get(self, path):
        response = requests.get(
            f"{self.url}/v1/{path}", auth=("bob", "bob-secret"), verify=self.authority, timeout=PATIENCE_SECONDS
        )
        response.raise_for_status()
        return response.json()


def start_lakes(stack, broker, store, authority, catalog):
    environment = {**CREDENTIALS, "AWS_ENDPOINT": f"http://{store.address}", "AWS_ALLOW_HTTP": "true"}
    create_topic(broker, "builtin", 3, partition_by="hour(_timestamp)")
    create_topic(broker, "apache", 3, partition_by="day(_timestamp)", maintenance="external")
    with Client(broker.port) as client:
        client.set_acls(
            acl("alice", "ALL", "TOPIC", "builtin"),
            acl("alice", "READ", "GROUP", "*"),
            acl("bob", "READ", "TOPIC", "builtin"),
        )
    login = {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.jaas.config": jaas("PLAIN", username="alice", password="alice-secret"),
    }
    builtin = stack.enter_context(
        PublicLake(broker, authority, write_settings(broker.home / "lake.properties", login), environment)
    )
    external = Lake(
        broker,
        "--topics",
        "apache",
        "--catalog",
        f"http://127.0.0.1:{catalog.address[1]}",
        location="s3://tables/apache",
        environment=environment,
    )
    return builtin, stack.enter_context(external)


def from_there(url):
    return url.replace("127.0.0.1", HERE).replace("0.0.0.0", HERE)


@pytest.fixture(scope="module")
def cluster():
    """Spark, and the inventory of each catalog."""
    # The downloads need the network of the machine.
    class_path = spark_class_path(f"org.apache.iceberg:iceberg-aws-bundle:{ICEBERG_VERSION}")
    iceberg_servlet.class_path()

    with tempfile.TemporaryDirectory(prefix="yeoul-lake-") as folder, contextlib.ExitStack() as stack:
        try:
            stack.enter_context(private_network())
        except PermissionError:
            pytest.skip("needs root, because the workers have their own network namespace")

        home = Path(folder)
        wrapper = Network.add_namespace(1, stack)
        authority = Authority(home, "authority")
        broker = stack.enter_context(add_logins(Broker(home, "yeoul", {"log.retention.ms": "-1"})))
        store = stack.enter_context(SeaweedFs(home / "seaweedfs", "tables", bind="0.0.0.0"))
        catalog = stack.enter_context(Servlet(home, "0.0.0.0"))
        builtin, apache = start_lakes(stack, broker, store, authority, catalog)

        options = {
            "type": "rest",
            "cache-enabled": "false",
            "io-impl": "org.apache.iceberg.aws.s3.S3FileIO",
            "uri": from_there(builtin.url),
            "s3.endpoint": from_there(f"http://{store.address}"),
            "s3.path-style-access": "true",
        }
        catalogs = {
            "builtin": {**options, "credential": "bob:bob-secret"},
            "wrong": {**options, "credential": "bob:wrong"},
            "apache": {**options, "uri": from_there(catalog.url)},
        }
        spark = Spark(stack, wrapper, home, class_path, authority, catalogs)
        # A new SeaweedFS holds back an early write for longer than a catalog waits.
        wait_until(lambda: apache.refusal("apache") is None, PATIENCE_SECONDS, "the store accepts writes")
        yield SimpleNamespace(
            spark=spark,
            builtin=Inventory(broker, builtin, spark, "builtin"),
            apache=Inventory(broker, apache, spark, "apache"),
        )


def test_sparks_cluster_computes_the_stock_through_the_built_in_catalog_with_tls_and_a_login(cluster):
    cluster.builtin.stock()

    # Spark finds a partition for each hour.
    cluster.builtin.partitions(48)


def test_the_catalog_refuses_spark_with_a_wrong_password(cluster):
    answer = cluster.spark.answer("select * from wrong.topics.builtin limit 1")
    assert "NotAuthorizedException" in answer, answer


def test_sparks_cluster_computes_the_stock_through_apaches_catalog_and_maintains_the_table(cluster):
    cluster.apache.stock()

    # Spark finds a partition for each day.
    cluster.apache.partitions(2)

    # Spark's compactions leave each offset once.
    cluster.apache.compaction()

    # A killed lake continues after Spark has changed the partitions and expired its snapshots.
    cluster.apache.expiry()


if __name__ == "__main__":
    drive(json.loads(sys.argv[1]))
