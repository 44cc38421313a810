"""Kafka Connect copies the lines of a file through a topic into another file, while the tests kill its workers and the broker."""

from contextlib import closing

import pytest
from confluent_kafka.admin import AdminClient, ConfigResource

from tests.harness.checks import wait_until
from tests.harness.connect import INTERNAL_TOPICS, Cluster, Pipe, Worker, common_properties
from tests.harness.program import write_properties


@pytest.mark.nightly
@pytest.mark.area("standalone")
def test_standalone_copies_a_file_through_kills_of_the_broker_and_the_worker(broker, tmp_path):
    """The worker stores its offsets in a file."""
    pipe = Pipe(tmp_path, "standalone", broker)
    properties = {**common_properties(broker), "offset.storage.file.filename": tmp_path / "standalone.offsets"}
    files = [
        write_properties(tmp_path / f"{name}.properties", {"name": name, **connector})
        for name, connector in pipe.connectors().items()
    ]
    pipe.write()

    with closing(pipe.reader), Worker(tmp_path, "standalone", "Standalone", properties, files) as worker:
        # It copies a file.
        worker.wait_for_running([worker])
        print(pipe.check_arrival(worker))

        # It continues after kill -9 of the broker.
        pipe.write_around(broker.kill)
        broker.restart()
        print(pipe.check_arrival(worker))

        # It continues after kill -9 of the worker.
        pipe.write_around(worker.kill)
        pipe.write()
        worker.start().wait_for_running([worker])
        print(pipe.check_arrival(worker))

        # It stops cleanly.
        worker.stop()


@pytest.fixture(scope="module")
def shared_cluster(shared_broker, tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("connect"), shared_broker)
    yield cluster
    cluster.kill()
    cluster.pipe.reader.close()


@pytest.fixture
def cluster(shared_cluster, has_failed, request):
    """One distributed worker runs both connectors, and has copied all lines. A test leaves one worker, or none."""

    def remove_after_a_failure():
        if has_failed():
            remove_workers(shared_cluster)

    request.addfinalizer(remove_after_a_failure)
    if not shared_cluster.workers:
        shared_cluster.create()
    return shared_cluster


def remove_workers(cluster):
    cluster.kill()
    cluster.workers.clear()


@pytest.mark.area("distributed")
class TestDistributed:
    def test_copies_a_file(self, cluster):
        (worker,) = cluster.workers.values()

        print(cluster.pipe.check_arrival(worker))

    @pytest.mark.parametrize(("kind", "partitions"), INTERNAL_TOPICS.items(), ids=list(INTERNAL_TOPICS))
    def test_the_internal_topics_are_compacted(self, cluster, kind, partitions):
        admin, name = AdminClient({"bootstrap.servers": cluster.broker.bootstrap}), f"connect-{kind}"

        assert len(admin.list_topics(timeout=30).topics[name].partitions) == partitions

        (configs,) = admin.describe_configs([ConfigResource(ConfigResource.Type.TOPIC, name)]).values()
        assert configs.result(30)["cleanup.policy"].value == "compact"

    @pytest.mark.nightly
    def test_a_second_worker_takes_over_a_part_and_continues_after_kill_9_of_the_first(self, cluster):
        (first,) = cluster.workers.values()
        second = cluster.start(f"beside-{first.name}")
        second.wait_for_running([first, second])

        cluster.pipe.write_around(first.kill)
        del cluster.workers[first.name]

        second.wait_for_running([second])
        print(cluster.pipe.check_arrival(second))

    def test_continues_after_kill_9_of_the_broker(self, cluster, broker):
        (worker,) = cluster.workers.values()

        cluster.pipe.write_around(broker.kill)
        broker.restart()

        print(cluster.pipe.check_arrival(worker))

    @pytest.mark.nightly
    def test_a_new_worker_restores_everything_from_the_topics(self, cluster):
        cluster.pipe.write_around(lambda: remove_workers(cluster))

        worker = cluster.start("new")

        worker.wait_for_running([worker])
        for name, connector in cluster.pipe.connectors().items():
            assert worker.ask(f"/connectors/{name}/config") == {"name": name, **connector}
        print(cluster.pipe.check_arrival(worker))

    def test_deletes_connectors(self, cluster):
        (worker,) = cluster.workers.values()

        for name in cluster.pipe.connectors():
            worker.ask(f"/connectors/{name}", "DELETE")

        wait_until(lambda: worker.ask("/connectors") == [], 30, "the worker lists no connectors")
        worker.stop()
        remove_workers(cluster)
