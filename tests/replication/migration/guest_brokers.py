"""A broker of one kind joins a cluster of another kind, takes each role, fails, is drained, and leaves."""

import pytest

from tests.harness.clusters import BROKER, COMBINED
from tests.harness.migration import applications
from tests.harness.topics import expect
from tests.replication.migration.metadata_records import check_record_versions
from tests.replication.migration.mixing import KAFKA, KAFKA_4_3, RELEASES, YEOUL, cluster_of, compare_replicas, place

HOST, GUEST = 1, 2
COORDINATOR_TOPICS = ["__consumer_offsets", "__transaction_state", "__share_group_state"]
# Each bit gives a role to the guest: the three coordinators, and the leader of all other topics. A Gray code moves a single role at a time.
ALL_PLACEMENTS = [number ^ number >> 1 for number in range(1, 16)]
GUEST_HAS_ALL = 0b1111


def replicas_in(placement):
    def replicas_of(topic):
        bit = COORDINATOR_TOPICS.index(topic) if topic in COORDINATOR_TOPICS else len(COORDINATOR_TOPICS)
        return [GUEST, HOST] if placement >> bit & 1 else [HOST, GUEST]

    return replicas_of


def leave(cluster, guest):
    def registered():
        return [
            row["broker_id"]
            for row in cluster[HOST].ask("DescribeCluster", 2, {"include_fenced_brokers": True})["brokers"]
        ]

    place(cluster, lambda _: [HOST])
    cluster.until(lambda: not list(guest.data.glob("classic-0")), "the guest deletes its replicas")
    guest.stop()
    assert GUEST in registered(), "the stopped guest is not registered"
    expect(cluster[HOST].ask("UnregisterBroker", 0, {"broker_id": GUEST}))
    cluster.until(lambda: registered() == [HOST], "the guest is unregistered")


@pytest.mark.nightly
@pytest.mark.parametrize(
    ("host_kind", "guest_kind"), [(KAFKA, YEOUL), (YEOUL, KAFKA), (KAFKA_4_3, YEOUL), (YEOUL, KAFKA_4_3)]
)
def test_a_broker_of_another_kind_joins_leads_coordinates_and_leaves(tmp_path, host_kind, guest_kind):
    release = RELEASES.get(host_kind) or RELEASES[guest_kind]
    with cluster_of(tmp_path, [COMBINED], [host_kind], release) as cluster:
        running = applications.start(cluster.start(), applications.BASIC | applications.NEWER)
        guest = cluster.add(BROKER, guest_kind)
        cluster.start()

        for placement in [*ALL_PLACEMENTS, GUEST_HAS_ALL]:
            place(cluster, replicas_in(placement))
            applications.step(running)

        guest.kill()
        applications.step(running)
        cluster.start()
        print(compare_replicas(cluster))

        leave(cluster.start(), guest)
        applications.step(running)
        compare_replicas(cluster, with_tools=False)
        check_record_versions(cluster[HOST])
