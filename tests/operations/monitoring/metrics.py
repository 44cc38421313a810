"""The metrics, the health checks, and `yeoul cache`."""

import json
import re
import subprocess
import tempfile
import time
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from tests.harness.bad_disks import evict_segments
from tests.harness.broker import REPOSITORY, Broker
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.operations.monitoring.seen import (
    ANSWER_SECONDS,
    GROUP,
    RECORDS,
    TOPIC,
    connections,
    get,
    produce,
    samples,
    value,
)
from tests.runner.build_folder import CACHE

CLIENT = "reader-of-seen"
# The phases of a request. Their sum is the total time.
PHASES = ("requestqueue", "local", "remote", "responsequeue", "responsesend")


def yeoul_cache(broker, *arguments, status=0):
    words = ["cache", "--bootstrap-server", broker.bootstrap, *arguments]
    return yeoul(*words, code=status, seconds=ANSWER_SECONDS).stdout


def disk_read_bytes(broker):
    return int(re.search(r"^read_bytes: (\d+)", Path(f"/proc/{broker.pid()}/io").read_text(), re.MULTILINE)[1])


@pytest.fixture(scope="module")
def production(broker):
    """Produces `RECORDS` to partition 0, and returns the samples before and after that."""
    before = samples(broker)
    produce(broker)
    # The broker counts a request after it has sent the response, and before it notices the closed connection.
    wait_until(lambda: connections(broker) == 0, ANSWER_SECONDS, "the producer's connections are closed")
    return before, samples(broker)


@pytest.fixture
def consumer(broker):
    settings = {
        "bootstrap.servers": broker.bootstrap,
        "group.id": GROUP,
        "client.id": CLIENT,
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
    }
    with closing(Consumer(settings)) as consumer:
        yield consumer


def test_metrics_match_what_a_client_did(production):
    """Counters match what a client did, and totals are the sums of all topics."""
    before, after = production
    name = "kafka_server_brokertopicmetrics_messagesin_total"
    grown = value(after, name, topic=TOPIC) - value(before, name, topic=TOPIC)
    assert grown == RECORDS, f"the metric counted {grown} records"

    requests = sum(
        count
        for (name, labels), count in after.items()
        if name == "kafka_network_requestmetrics_requests_total" and ("request", "Produce") in labels
    )
    for phase in (*PHASES, "throttle", "total"):
        count = value(after, f"kafka_network_requestmetrics_{phase}timems_count", request="Produce")
        assert count == requests, f"{count} of {requests} requests have a {phase} time"

    spent = {
        phase: value(after, f"kafka_network_requestmetrics_{phase}timems_sum", request="Produce")
        for phase in (*PHASES, "throttle", "total")
    }
    assert abs(sum(spent[phase] for phase in PHASES) - spent["total"]) < 0.001 * requests, (
        f"the phases do not add up to the total: {spent}"
    )
    assert spent["throttle"] == 0, f"{spent['throttle']} ms of throttling without a quota"
    assert value(after, "kafka_log_log_logendoffset", topic=TOPIC, partition="0") == RECORDS, (
        "the log end offset is wrong"
    )
    assert value(after, "kafka_network_requestmetrics_errors_total", request="Produce", error="NONE") >= 1, "no success"

    for (name, labels), count in before.items():
        is_histogram_count = name.endswith("_count") and (name.removesuffix("count") + "sum", labels) in before
        if name.endswith(("_total", "_bucket")) or is_histogram_count:
            assert after[name, labels] >= count, f"the counter {name}{labels} decreased"

    print(f"{len(after)} samples")


@pytest.mark.usefixtures("production")
def test_a_group_has_its_lag_in_records_and_in_seconds(broker, consumer):
    """The lag in seconds is the age of the next record to read."""
    consumer.commit(offsets=[TopicPartition(TOPIC, 0, 100), TopicPartition(TOPIC, 1, 0)], asynchronous=False)
    labels = {"consumergroup": GROUP, "topic": TOPIC}
    found = samples(broker)
    assert value(found, "kafka_consumergroup_lag", partition="0", **labels) == RECORDS - 100, (
        "the lag of partition 0 is wrong"
    )
    assert value(found, "kafka_consumergroup_lag", partition="1", **labels) == 0, "an empty partition has a lag"

    age = value(found, "yeoul_consumergroup_lag_seconds", partition="0", **labels)
    assert 0 < age < 600, f"the next record is {age} s old"
    assert value(found, "yeoul_consumergroup_lag_seconds", partition="1", **labels) == 0, (
        "an empty partition has a lag in seconds"
    )
    wait_until(
        lambda: value(samples(broker), "yeoul_consumergroup_lag_seconds", partition="0", **labels) > age,
        10,
        "the age grows",
    )


@pytest.mark.usefixtures("production")
def test_yeoul_cache_shows_partitions_and_consumers(broker, consumer):
    """`yeoul cache` lists a consumer, its group, and the source of the bytes that it read. The bytes of a partition add up."""
    consumer.subscribe([TOPIC])
    wait_until(lambda: consumer.poll(1.0) is not None, ANSWER_SECONDS, "the consumer reads a record")
    told = json.loads(yeoul_cache(broker, "--topic", TOPIC, "--output", "json"))
    partition = next(found for found in told["partitions"] if found["partition"] == 0)
    assert partition["bytes"] == partition["segment_bytes"] + partition["unwritten_bytes"], (
        f"the bytes do not add up: {partition}"
    )
    assert partition["tail_bytes"] > 0, f"{partition}"
    assert partition["page_cache_bytes"] is not None, f"{partition}"

    reader = next(found for found in told["readers"] if found["client_id"] == CLIENT)
    assert reader["groups"] == [GROUP]
    assert reader["recent"]["tail_bytes"] > 0, f"{reader}"

    read = {(found["topic"], found["partition"]): found["recent"] for found in reader["partitions"]}
    assert list(read) == [(TOPIC, 0)], f"{reader}"
    assert read[TOPIC, 0]["tail_bytes"] == reader["recent"]["tail_bytes"]
    assert partition["broker"] == reader["broker"] == 1, f"{told}"

    table = yeoul_cache(broker, "--http", f"127.0.0.1:{broker.http_port}")
    assert CLIENT in table
    assert "DISK-WAIT" in table
    yeoul_cache(broker, "--topic", "nope", status=1)


def test_curl_receives_the_metrics(broker):
    """curl receives the metrics with the content type that Prometheus expects."""
    url = f"http://127.0.0.1:{broker.http_port}/metrics"
    done = subprocess.run(["curl", "-sS", "-D", "-", url], capture_output=True, text=True, timeout=ANSWER_SECONDS)

    assert done.returncode == 0, done.stderr
    assert "content-type: application/openmetrics-text; version=1.0.0" in done.stdout, done.stdout[:300]
    assert done.stdout.endswith("# EOF\n"), "the last line of the metrics is missing"


def test_the_health_checks_answer(broker):
    assert get(broker, "/health/live")[0] == 200, "not live"
    assert get(broker, "/health/ready") == (200, '{"status":"ready"}\n'), "not ready"
    assert get(broker, "/nothing")[0] == 404, "an unknown path does not return 404"


def test_periodic_jobs_show_their_last_success(broker):
    """A job shows its last success, or 0 without one. The page explains each job."""
    name = "yeoul_job_last_success_timestamp_seconds"
    begin = time.time()
    wait_until(
        lambda: value(samples(broker), name, job_name="health-check") > begin - 2,
        ANSWER_SECONDS,
        "no recent health check",
    )
    jobs = {dict(labels)["job_name"]: at for (metric, labels), at in samples(broker).items() if metric == name}
    assert max(jobs.values()) <= time.time(), f"a success is in the future: {jobs}"
    assert jobs["metadata-backup"] == 0, "a backup has succeeded without tiered topics"

    page = (REPOSITORY / "docs/reference/metrics.md").read_text()
    for job in jobs:
        assert f"`{job.split(':')[0]}" in page, f"docs/reference/metrics.md lacks the job {job}"


def test_late_groups_read_from_the_page_cache():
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
                assert len(consumer.consume(count, ANSWER_SECONDS)) == count, "records are missing"
        read = disk_read_bytes(broker) - before
        return read, json.loads(yeoul_cache(broker, "--topic", "late", "--output", "json"))["partitions"][0]["total"]

    # The usual temporary directory can be a tmpfs, which has no disk.
    with tempfile.TemporaryDirectory(dir=CACHE) as home, Broker(home) as broker:
        producer = Producer({"bootstrap.servers": broker.bootstrap})
        for _ in range(count):
            producer.produce("late", bytes(value_bytes), partition=0)
        assert producer.flush(ANSWER_SECONDS) == 0, "the broker does not accept the records"

        broker.stop()
        broker.start()
        read, total = read_four_times()
        assert read < size / 2, f"{read} bytes from disk after a restart: {total}"
        assert total["page_cache_bytes"] > 3.5 * size, f"{read} bytes from disk after a restart: {total}"

        evict_segments(broker.data)
        read, total = read_four_times()
        assert read < 1.5 * size, f"{read} bytes from disk after an eviction: {total}"
        assert size / 2 < total["disk_bytes"] < 1.5 * size, f"{read} bytes from disk after an eviction: {total}"

        broker.stop()
        evict_segments(broker.data)
        broker.start()
        _, total = read_four_times()
        assert total["disk_wait_us"] > 0, f"no wait for the disk after a cold start: {total}"
