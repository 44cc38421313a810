"""Observability: metrics, health checks, caches, slow requests, and limits of connections.

The suite tests Yeoul only. Apache Kafka has none of these interfaces, only the same metric names.
"""

import json
import os
import re
import socket
import struct
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from contextlib import closing, suppress
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from prometheus_client.openmetrics.parser import text_string_to_metric_families

from tests.harness.bad_disks import evict_segments
from tests.harness.batch import TRANSACTIONAL, batch, record
from tests.harness.broker import REPOSITORY, Broker, frame, lists_a_broker, receive, yeoul_binary
from tests.harness.checks import check, wait_until
from tests.harness.clusters import METADATA_LOG
from tests.harness.ports import reserve_port
from tests.harness.suite import Suite
from tests.harness.wire import Connection

TOPIC, GROUP, CLIENT = "seen", "watchers", "reader-of-seen"
RECORDS = 500
IDLE_CONNECTIONS = 10_000
IDLE_BYTES_MAX = 12_000
RATE_MAX = 10
METADATA_TOPIC_ID = f"{1:032x}"
ANSWER_SECONDS = 20
ABORT_COMMAND = re.compile(r"hanging transaction.*`yeoul (transactions .*)`")
# The phases of a request. Their sum is the total time.
PHASES = ("requestqueue", "local", "remote", "responsequeue", "responsesend")


def get(broker, path, seconds=ANSWER_SECONDS):
    """Sends a GET request. Returns (status, text)."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{broker.http_port}{path}", timeout=seconds) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def samples(broker):
    """Reads the metrics with the official OpenMetrics parser, which is strict. Returns {(name, sorted labels): value}."""
    status, text = get(broker, "/metrics")
    check(status == 200, f"`/metrics` returned status {status}")
    found = {}
    for family in text_string_to_metric_families(text):
        for sample in family.samples:
            key = (sample.name, tuple(sorted(sample.labels.items())))
            check(key not in found, f"the sample {key} occurs twice")
            found[key] = sample.value
    return found


def value(found, name, **labels):
    """Returns the value of a sample."""
    key = (name, tuple(sorted(labels.items())))
    check(key in found, f"the sample {key} is missing")
    return found[key]


def create_topic(broker):
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    admin.create_topics([NewTopic(TOPIC, 2, 1)])[TOPIC].result(ANSWER_SECONDS)


def produce(broker, count=RECORDS):
    producer = Producer({"bootstrap.servers": broker.bootstrap, "client.id": "writer-of-seen", "linger.ms": 0})
    for number in range(count):
        producer.produce(TOPIC, partition=0, value=b"v%d" % number)
    check(producer.flush(ANSWER_SECONDS) == 0, "the broker did not acknowledge all records")


def metrics_count(broker):
    """Counters match what a client did, and totals are the sums of all topics."""
    before = samples(broker)
    produce(broker)
    # The broker counts a request after it has sent the response, and before it notices the closed connection.
    wait_until(lambda: connections(broker) == 0, ANSWER_SECONDS, "the producer's connections are closed")
    after = samples(broker)
    name = "kafka_server_brokertopicmetrics_messagesin_total"
    grown = value(after, name, topic=TOPIC) - value(before, name, topic=TOPIC)
    check(grown == RECORDS, f"the metric counted {grown} records")
    requests = sum(
        count
        for (name, labels), count in after.items()
        if name == "kafka_network_requestmetrics_requests_total" and ("request", "Produce") in labels
    )
    for phase in (*PHASES, "throttle", "total"):
        count = value(after, f"kafka_network_requestmetrics_{phase}timems_count", request="Produce")
        check(count == requests, f"{count} of {requests} requests have a {phase} time")
    spent = {
        phase: value(after, f"kafka_network_requestmetrics_{phase}timems_sum", request="Produce")
        for phase in (*PHASES, "throttle", "total")
    }
    check(
        abs(sum(spent[phase] for phase in PHASES) - spent["total"]) < 0.001 * requests,
        f"the phases do not add up to the total: {spent}",
    )
    check(spent["throttle"] == 0, f"{spent['throttle']} ms of throttling without a quota")
    check(
        value(after, "kafka_log_log_logendoffset", topic=TOPIC, partition="0") == RECORDS, "the log end offset is wrong"
    )
    check(value(after, "kafka_network_requestmetrics_errors_total", request="Produce", error="NONE") >= 1, "no success")
    for (name, labels), count in before.items():
        is_histogram_count = name.endswith("_count") and (name.removesuffix("count") + "sum", labels) in before
        if name.endswith(("_total", "_bucket")) or is_histogram_count:
            check(after[name, labels] >= count, f"the counter {name}{labels} decreased")
    return f"{len(after)} samples"


def consumer_of(broker):
    return Consumer(
        {
            "bootstrap.servers": broker.bootstrap,
            "group.id": GROUP,
            "client.id": CLIENT,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
        }
    )


def lag(broker):
    """A group's lag in records, and the age of the next record to read."""
    consumer = consumer_of(broker)
    consumer.commit(offsets=[TopicPartition(TOPIC, 0, 100), TopicPartition(TOPIC, 1, 0)], asynchronous=False)
    labels = {"consumergroup": GROUP, "topic": TOPIC}
    found = samples(broker)
    check(
        value(found, "kafka_consumergroup_lag", partition="0", **labels) == RECORDS - 100,
        "the lag of partition 0 is wrong",
    )
    check(value(found, "kafka_consumergroup_lag", partition="1", **labels) == 0, "an empty partition has a lag")
    age = value(found, "yeoul_consumergroup_lag_seconds", partition="0", **labels)
    check(0 < age < 600, f"the next record is {age} s old")
    check(
        value(found, "yeoul_consumergroup_lag_seconds", partition="1", **labels) == 0,
        "an empty partition has a lag in seconds",
    )
    wait_until(
        lambda: value(samples(broker), "yeoul_consumergroup_lag_seconds", partition="0", **labels) > age,
        10,
        "the age grows",
    )
    consumer.close()


def caches(broker):
    """`yeoul cache` lists a consumer, its group, and the source of the bytes that it read. The bytes of a partition add up."""
    consumer = consumer_of(broker)
    consumer.subscribe([TOPIC])
    wait_until(lambda: consumer.poll(1.0) is not None, ANSWER_SECONDS, "the consumer reads a record")
    told = json.loads(yeoul_cache(broker, "--topic", TOPIC, "--output", "json"))
    partition = next(found for found in told["partitions"] if found["partition"] == 0)
    check(
        partition["bytes"] == partition["segment_bytes"] + partition["unwritten_bytes"],
        f"the bytes do not add up: {partition}",
    )
    check(partition["tail_bytes"] > 0 and partition["page_cache_bytes"] is not None, f"{partition}")
    reader = next(found for found in told["readers"] if found["client_id"] == CLIENT)
    check(reader["groups"] == [GROUP] and reader["recent"]["tail_bytes"] > 0, f"{reader}")
    read = {(found["topic"], found["partition"]): found["recent"] for found in reader["partitions"]}
    check(list(read) == [(TOPIC, 0)] and read[TOPIC, 0]["tail_bytes"] == reader["recent"]["tail_bytes"], f"{reader}")
    check(partition["broker"] == reader["broker"] == 1, f"{told}")
    table = yeoul_cache(broker, "--http", f"127.0.0.1:{broker.http_port}")
    check(CLIENT in table and "DISK-WAIT" in table, table)
    yeoul_cache(broker, "--topic", "nope", status=1)
    consumer.close()


def late_groups():
    """Four late groups need no disk read, also after a restart. After an eviction, they share one."""
    count, value_bytes = 40, 200_000
    size = count * value_bytes

    def read_four_times():
        """Returns the bytes that the process has read from disk, and the totals of `yeoul cache`."""
        before = disk_read_bytes(broker)
        for number in range(4):
            with closing(
                Consumer(
                    {"bootstrap.servers": broker.bootstrap, "group.id": f"late-{number}", "enable.auto.commit": False}
                )
            ) as consumer:
                consumer.assign([TopicPartition("late", 0, 0)])
                check(len(consumer.consume(count, ANSWER_SECONDS)) == count, "records are missing")
        read = disk_read_bytes(broker) - before
        return read, json.loads(yeoul_cache(broker, "--topic", "late", "--output", "json"))["partitions"][0]["total"]

    # The usual temporary directory can be a tmpfs, which has no disk.
    with tempfile.TemporaryDirectory(dir=os.environ["YEOUL_CACHE"]) as home, Broker(home) as broker:
        producer = Producer({"bootstrap.servers": broker.bootstrap})
        for _ in range(count):
            producer.produce("late", bytes(value_bytes), partition=0)
        check(producer.flush(ANSWER_SECONDS) == 0, "the broker does not accept the records")
        broker.stop()
        broker.start()
        read, total = read_four_times()
        check(
            read < size / 2 and total["page_cache_bytes"] > 3.5 * size,
            f"{read} bytes from disk after a restart: {total}",
        )
        evict_segments(broker.data)
        read, total = read_four_times()
        check(
            read < 1.5 * size and size / 2 < total["disk_bytes"] < 1.5 * size,
            f"{read} bytes from disk after an eviction: {total}",
        )
        broker.stop()
        evict_segments(broker.data)
        broker.start()
        _, total = read_four_times()
        check(total["disk_wait_us"] > 0, f"no wait for the disk after a cold start: {total}")


def disk_read_bytes(broker):
    return int(re.search(r"^read_bytes: (\d+)", Path(f"/proc/{broker.pid()}/io").read_text(), re.MULTILINE)[1])


def yeoul_cache(broker, *arguments, status=0):
    command = [yeoul_binary(), "cache", "--bootstrap-server", broker.bootstrap, *arguments]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=ANSWER_SECONDS)
    check(done.returncode == status, f"{command} exited with {done.returncode}: {done.stderr}")
    return done.stdout


def curl(broker):
    """curl receives the metrics with the content type that Prometheus expects."""
    url = f"http://127.0.0.1:{broker.http_port}/metrics"
    done = subprocess.run(["curl", "-sS", "-D", "-", url], capture_output=True, text=True, timeout=ANSWER_SECONDS)
    check(done.returncode == 0, done.stderr)
    check("content-type: application/openmetrics-text; version=1.0.0" in done.stdout, done.stdout[:300])
    check(done.stdout.endswith("# EOF\n"), "the last line of the metrics is missing")


def health(broker):
    check(get(broker, "/health/live")[0] == 200, "not live")
    check(get(broker, "/health/ready") == (200, '{"status":"ready"}\n'), "not ready")
    check(get(broker, "/nothing")[0] == 404, "an unknown path does not return 404")


def periodic_jobs(broker):
    """A job shows its last success, or 0 without one. The page explains each job."""
    name = "yeoul_job_last_success_timestamp_seconds"
    begin = time.time()
    wait_until(
        lambda: value(samples(broker), name, job_name="health-check") > begin - 2,
        ANSWER_SECONDS,
        "no recent health check",
    )
    jobs = {dict(labels)["job_name"]: at for (metric, labels), at in samples(broker).items() if metric == name}
    check(max(jobs.values()) <= time.time(), f"a success is in the future: {jobs}")
    check(jobs["metadata-backup"] == 0, "a backup has succeeded without tiered topics")
    page = (REPOSITORY / "docs/reference/metrics.md").read_text()
    for job in jobs:
        check(f"`{job.split(':')[0]}" in page, f"docs/reference/metrics.md lacks the job {job}")


def slow_requests(broker):
    """With `yeoul.slow.request.ms=0` every request is slow. The broker counts all of them, and limits their log lines."""
    before = value(samples(broker), "yeoul_slow_requests_total")
    produce(broker, 200)
    after = value(samples(broker), "yeoul_slow_requests_total")
    check(after - before >= 1, "no slow request was counted")
    lines = [line for line in broker.log.read_text(errors="replace").splitlines() if "slow request" in line]
    check(1 <= len(lines) <= 40, f"the log has {len(lines)} lines about slow requests")
    produced = [line for line in lines if "Produce" in line or "ApiVersions" in line or "Metadata" in line]
    check(produced and "mostly" in produced[0], f"the log line does not name the slowest part: {lines[0]}")


def waiting_metadata_fetch(broker):
    """An observer waits at the end of the metadata log for longer than `yeoul.slow.request.ms`."""
    with closing(Connection(broker.controller_port)) as observer:

        def waits_in_vain():
            (log,) = observer.ask("DescribeQuorum", 0, METADATA_LOG)["topics"][0]["partitions"]
            end = {
                "fetch_offset": log["high_watermark"],
                "current_leader_epoch": log["leader_epoch"],
                "last_fetched_epoch": log["leader_epoch"],
            }
            response = observer.ask(
                "Fetch", 13, {"max_wait_ms": 1_200, "topics": [{"topic_id": METADATA_TOPIC_ID, "partitions": [end]}]}
            )
            (fetched,) = response["responses"][0]["partitions"]
            return fetched["error_code"] == 0 and not fetched["records"]

        wait_until(waits_in_vain, ANSWER_SECONDS, "a fetch gets no new record")
    broker.stop()
    check(not re.search("slow request.*Fetch", broker.log.read_text()), "the broker logs the fetch as slow")


def connect(broker):
    return socket.create_connection(("127.0.0.1", broker.port), timeout=ANSWER_SECONDS)


def refused(broker):
    """Returns whether the broker closes a new connection without a response."""
    with connect(broker) as connection:
        try:
            connection.sendall(frame(3, 1, struct.pack(">i", 0)))
            return not connection.recv(1)
        except OSError:
            return True


def per_address(broker):
    """The broker closes and counts connections above `max.connections.per.ip`. After others have closed, it accepts new ones."""
    kept = [connect(broker) for _ in range(20)]
    wait_until(lambda: refused(broker), ANSWER_SECONDS, "the broker closes a connection above the limit")
    hindered = value(samples(broker), "yeoul_connections_hindered_total", reason="max.connections.per.ip")
    check(hindered >= 1, "the broker did not count the closed connection")
    check("max.connections.per.ip" in broker.log.read_text(errors="replace"), "the broker did not log the limit")
    for connection in kept:
        connection.close()
    wait_until(lambda: lists_a_broker(broker.port), ANSWER_SECONDS, "the broker accepts connections again")


def too_fast(broker):
    """The broker delays connections above `max.connection.creation.rate`, serves all of them, and counts and logs the delays."""
    for _ in range(RATE_MAX * 2):
        check(lists_a_broker(broker.port), "the broker did not respond")
    hindered = value(samples(broker), "yeoul_connections_hindered_total", reason="max.connection.creation.rate")
    check(hindered >= 1, "the broker did not count the delayed connections")
    check("max.connection.creation.rate" in broker.log.read_text(errors="replace"), "the broker did not log the limit")


def resident(pid):
    for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
        if line.startswith("Rss:"):
            return int(line.split()[1]) * 1024
    raise ValueError("no Rss")


def idle_connections(broker):
    """Ten thousand idle connections use little memory, and the broker continues to serve other clients."""
    before = resident(broker.pid())
    idle = []
    try:
        for _ in range(IDLE_CONNECTIONS):
            idle.append(connect(broker))
        wait_until(
            lambda: connections(broker) >= IDLE_CONNECTIONS, ANSWER_SECONDS, "the broker accepts all connections"
        )
        check(lists_a_broker(broker.port), "the broker does not respond to another client")
        each = (resident(broker.pid()) - before) / IDLE_CONNECTIONS
        check(each < IDLE_BYTES_MAX, f"each connection uses {each:.0f} bytes")
    finally:
        for connection in idle:
            connection.close()
    wait_until(lambda: connections(broker) < 100, 60, "the broker has closed all connections")
    return f"{each:.0f} bytes per connection"


def connections(broker):
    return value(samples(broker), "kafka_server_socket_server_metrics_connection_count", listener="PLAINTEXT")


def never_reads(broker):
    """A client sends requests continuously and never reads. The broker must not collect the responses in memory without limit."""
    before = resident(broker.pid())
    request = frame(3, 1, struct.pack(">i", -1))
    with connect(broker) as connection:
        connection.settimeout(1)
        try:
            while True:
                connection.sendall(request * 1000)
        except TimeoutError:
            pass
        check(lists_a_broker(broker.port), "the broker does not respond to another client")
        grown = resident(broker.pid()) - before
    check(grown < 50_000_000, f"the broker's memory grew by {grown / 1e6:.0f} MB")
    return f"{grown / 1e6:.1f} MB more"


def byte_by_byte(broker):
    """A client sends a request byte by byte. The broker responds when the request is complete, and serves other clients meanwhile."""
    request = frame(3, 1, struct.pack(">i", 0))
    with connect(broker) as connection:
        for place in range(len(request)):
            connection.sendall(request[place : place + 1])
            check(lists_a_broker(broker.port), "the broker does not respond to another client")
        (size,) = struct.unpack(">i", receive(connection, 4))
        receive(connection, size)


def open_and_close(broker):
    """After 2,000 short connections, half of them closed by a reset, the broker has no open connections and its memory has not grown."""
    before = resident(broker.pid())
    begin = time.monotonic()
    count = 2_000
    for number in range(count):
        connection = connect(broker)
        if number % 2:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        connection.close()
    rate = count / (time.monotonic() - begin)
    check(lists_a_broker(broker.port), "the broker does not respond to a new client")
    wait_until(lambda: connections(broker) < 100, ANSWER_SECONDS, "the broker has closed all connections")
    grown = resident(broker.pid()) - before
    check(grown < 50_000_000, f"the broker's memory grew by {grown / 1e6:.0f} MB")
    return f"{rate:.0f} connections per second, {grown / 1e6:.1f} MB more"


def slow_scrapers(broker):
    """Many HTTP clients send incomplete headers. The broker still answers `/metrics`, before these connections time out."""
    half = [socket.create_connection(("127.0.0.1", broker.http_port), timeout=ANSWER_SECONDS) for _ in range(1200)]
    for connection in half:
        connection.sendall(b"GET /metrics HTTP/1.1\r\nX-Slow: ")
    check(get(broker, "/metrics")[0] == 200, "the broker does not answer `/metrics`")
    half[-1].setblocking(False)
    try:
        check(False, f"the last incomplete request received {half[-1].recv(1)!r}")
    except BlockingIOError:
        pass
    check(lists_a_broker(broker.port), "the broker does not respond to Kafka clients")
    for connection in half:
        connection.close()


class SeenBroker(Broker):
    """A broker with an HTTP listener."""

    def __init__(self, home, properties=None):
        super().__init__(home, "yeoul")
        self.http_port = reserve_port()
        self.extra = {"yeoul.http.listener": f"127.0.0.1:{self.http_port}", **(properties or {})}


def open_transaction(broker, name, timeout_ms=900_000):
    producer = Producer(
        {"bootstrap.servers": broker.bootstrap, "transactional.id": name, "transaction.timeout.ms": timeout_ms}
    )
    producer.init_transactions(ANSWER_SECONDS)
    producer.begin_transaction()
    producer.produce(TOPIC, name.encode(), partition=1)
    check(producer.flush(ANSWER_SECONDS) == 0, "the broker did not acknowledge the record")
    return producer


def transaction_incidents(broker):
    open_transaction(broker, "slow", 8000)
    with suppress(KafkaException):
        open_transaction(broker, "patient", 900_001)
    for cause in (
        "another producer started with the same id",
        "its timeout is out of range",
        "it exceeded its timeout",
    ):
        wait_until(lambda: cause in broker.log.read_text(), ANSWER_SECONDS, f"the log says: {cause}")


def pending_offsets(broker):
    """The transaction commits the offset of the record that it writes, so the consumer must skip all earlier records."""
    member = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": GROUP, "isolation.level": "read_uncommitted"})
    _, end = member.get_watermark_offsets(TopicPartition(TOPIC, 1), ANSWER_SECONDS)
    producer = open_transaction(broker, "pending")
    producer.send_offsets_to_transaction(
        [TopicPartition(TOPIC, 0, 1), TopicPartition(TOPIC, 1, end)], member.consumer_group_metadata()
    )
    flags = f"--bootstrap-server {broker.bootstrap} --topic {TOPIC} --group {GROUP} --from-beginning --max-messages 1 --timeout-ms 60000"
    with subprocess.Popen(
        [yeoul_binary(), "consume", *flags.split()], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as consumer:
        check(any("Retrying" in line for line in consumer.stderr), "the consumer did not wait for the transaction")
        producer.commit_transaction(ANSWER_SECONDS)
        read, _ = consumer.communicate(timeout=ANSWER_SECONDS)
    check(read == "pending\n", f"the consumer read {read!r}")


def hanging_transaction(broker):
    """The broker must report only the transaction that no coordinator knows, and the command in its log must abort it."""
    create_topic(broker)
    open_transaction(broker, "slow")
    data = [{"index": 0, "records": batch(record(b"hangs"), attributes=TRANSACTIONAL, producer=(5001, 0, 0))}]
    with closing(Connection(broker.port)) as connection:
        connection.ask(
            "Produce",
            11,
            {"transactional_id": "nobody", "acks": -1, "topic_data": [{"name": TOPIC, "partition_data": data}]},
        )
    wait_until(lambda: ABORT_COMMAND.search(broker.log.read_text()), ANSWER_SECONDS, "the log names the transaction")
    check_transactions(broker, hanging=1)
    [command] = ABORT_COMMAND.findall(broker.log.read_text())
    subprocess.run([yeoul_binary(), *command.split()], check=True, timeout=ANSWER_SECONDS)
    check_transactions(broker, hanging=0)


def check_transactions(broker, hanging):
    found = samples(broker)
    lags = [
        value(found, "kafka_cluster_partition_laststableoffsetlag", topic=TOPIC, partition=number) for number in "01"
    ]
    check(lags == [hanging, 1], f"the last stable offsets lag by {lags}")
    check(value(found, "yeoul_transactions", state="Ongoing") == 1, "the coordinator does not count its transaction")
    for name in (
        "kafka_server_replicamanager_partitionswithlatetransactionscount",
        "yeoul_partitions_with_hanging_transactions",
    ):
        check(value(found, name) == hanging, f"{name} is {value(found, name)}")


def main():
    suite = Suite("monitoring")
    with tempfile.TemporaryDirectory(prefix="yeoul-seen-") as home:
        # With Kafka's default of 50, the system drops connections that arrive faster than the broker accepts them. Clients retry after a
        # second.
        with SeenBroker(Path(home) / "one", {"socket.listen.backlog.size": "4096"}) as broker:
            if suite.step("create the topic", create_topic, broker):
                for title, action in [
                    ("metrics match what a client did", metrics_count),
                    ("a group's lag in records and in seconds", lag),
                    ("`yeoul cache` shows partitions and consumers", caches),
                    ("curl receives the metrics", curl),
                    ("health", health),
                    ("incomplete headers over HTTP", slow_scrapers),
                    ("10,000 idle connections", idle_connections),
                    ("a client that never reads", never_reads),
                    ("a request that arrives byte by byte", byte_by_byte),
                    ("2,000 short connections", open_and_close),
                ]:
                    suite.step(title, action, broker)
            suite.step("the broker stops cleanly", broker.stop)
            suite.last_words_of(broker)
        properties = {"max.connections.per.ip": "20", "yeoul.slow.request.ms": "0"}
        with SeenBroker(Path(home) / "two", properties) as broker:
            if suite.step("create the topic for the limits", create_topic, broker):
                suite.step("the broker logs and counts slow requests", slow_requests, broker)
                suite.step("periodic jobs show their last success", periodic_jobs, broker)
                suite.step("the limit of connections per address", per_address, broker)
            suite.step("the broker with limits stops cleanly", broker.stop)
            suite.last_words_of(broker)
        with SeenBroker(Path(home) / "three", {"max.connection.creation.rate": str(RATE_MAX)}) as broker:
            suite.step("the limit of new connections per second", too_fast, broker)
            suite.step("a fetch that waits for new metadata is not slow", waiting_metadata_fetch, broker)
            suite.last_words_of(broker)
        properties = {
            "transaction.partition.verification.enable": "false",
            "transaction.abort.timed.out.transaction.cleanup.interval.ms": "500",
        }
        with SeenBroker(Path(home) / "four", properties) as broker:
            suite.step("a hanging transaction", hanging_transaction, broker)
            suite.step("the log explains the errors of transactional producers", transaction_incidents, broker)
            suite.step("the console consumer reports pending offsets, and waits for them", pending_offsets, broker)
            suite.last_words_of(broker)
    suite.step("late groups read from the page cache", late_groups)
    return suite.end()


if __name__ == "__main__":
    import resource

    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    sys.exit(main())
