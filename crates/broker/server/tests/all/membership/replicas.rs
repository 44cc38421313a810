//! The topic `t` has a partition with replicas on the brokers 2 and 3. Node 1 is the controller.

use protocol::compression::Compression;
use protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use protocol::messages::elect_leaders_request::TopicPartitions;
use protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, CreateTopicsRequest, DescribeLogDirsRequest,
    ElectLeadersRequest, FetchRequest, FetchResponse, ProduceRequest,
};
use protocol::records::{BatchBuilder, Batches};
use protocol::{ErrorCode, Records};
use storage::{ReadLimit, ReadRequest};

use super::*;
use crate::support::{batch, fetch, produce};

const DIRS: [&str; 2] = ["/data/a", "/data/b"];
const UNCLEAN: i8 = 1;

fn machines(network: &SimulatedNetwork, settings: &[(&str, &str)]) -> [Machine; 3] {
    let broker = |number| {
        let machine = Machine::new(network, number, "broker", 1);
        settings.iter().fold(machine, |machine, (key, value)| machine.with(key, value))
    };
    [Machine::new(network, 1, "controller", 1), broker(2), broker(3)]
}

/// Starts the nodes, and creates the topic. Broker 2 leads.
async fn start_with_topic(machines: &[Machine; 3]) -> Vec<Server> {
    let servers = start_all(machines).await;
    let topic = CreatableTopic {
        name: "t".to_owned(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: vec![2, 3] }],
        configs: Vec::new(),
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    machines[1].client().await.ask(&request, 7).await.expect("the brokers run");
    wait_until_leads(&machines[1], 2).await;
    servers
}

async fn wait_until_leads(machine: &Machine, in_sync: usize) {
    let leads = |metadata: &MetadataResponse| {
        let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.any(|known| known.leader_id == i32::from(machine.number) && known.isr_nodes.len() == in_sync)
    };
    machine.wait_for(leads).await;
}

/// Returns the base offsets of the batches in a response without an error.
fn offsets_in(response: &FetchResponse) -> Vec<i64> {
    let partition = &response.responses[0].partitions[0];
    assert_eq!(ErrorCode::from(partition.error_code), ErrorCode::None);
    let Records::Bytes(bytes) = &partition.records else { panic!("a client decodes bytes") };
    Batches::new(bytes).map(|batch| batch.expect("batches are whole").0.base_offset).collect()
}

async fn offsets(client: &mut Client) -> Vec<i64> {
    let mut offsets = Vec::new();
    loop {
        let next = offsets.last().map_or(0, |last| last + 1);
        match offsets_in(&client.request(&fetch("t", 0, next, 0), 12).await) {
            more if more.is_empty() => return offsets,
            more => offsets.extend(more),
        }
    }
}

/// Returns the log directories with a log or a copy of the partition.
async fn log_dirs(client: &mut Client) -> Vec<String> {
    let dirs = client.request(&DescribeLogDirsRequest { topics: None }, 4).await.results.into_iter();
    dirs.filter(|dir| dir.topics.iter().any(|topic| topic.name == "t")).map(|dir| dir.log_dir).collect()
}

/// Returns the target directory.
async fn begin_move(client: &mut Client) -> &'static str {
    let to = DIRS[usize::from(log_dirs(client).await == [DIRS[0]])];
    let topics = vec![AlterReplicaLogDirTopic { name: "t".to_owned(), partitions: vec![0] }];
    let request = AlterReplicaLogDirsRequest { dirs: vec![AlterReplicaLogDir { path: to.to_owned(), topics }] };
    client.ask(&request, 2).await.expect("the move begins");
    to
}

async fn move_to_other_dir(machine: &Machine) {
    let mut client = machine.client().await;
    let to = begin_move(&mut client).await;
    while log_dirs(&mut client).await != [to] {
        sleep(SECOND / 20).await;
    }
}

async fn wait_for_append(machine: &Machine) {
    let mut client = machine.client().await;
    loop {
        let dirs = client.request(&DescribeLogDirsRequest { topics: None }, 4).await.results;
        let topics = dirs.iter().flat_map(|dir| &dir.topics).filter(|topic| topic.name == "t");
        if topics.flat_map(|topic| &topic.partitions).any(|partition| partition.partition_size > 0) {
            return;
        }
        sleep(SECOND / 20).await;
    }
}

#[test]
fn requests_that_wait_for_a_follower_succeed_after_the_leader_has_moved_to_another_directory() {
    simulate(async |network| {
        let machines = machines(network, &[("log.dirs", &DIRS.join(","))]);
        let servers = start_with_topic(&machines).await;
        let [_, leader, follower] = &machines;
        let mut producer = leader.client().await;
        let mut consumer = leader.client().await;
        leader.set_cut(follower, true);
        producer.send(&produce("t", 0, batch("once", None)), 9).await;
        consumer.send(&fetch("t", 0, 0, 60_000), 12).await;
        wait_for_append(leader).await;
        move_to_other_dir(leader).await;
        move_to_other_dir(leader).await;
        assert!(offsets(&mut leader.client().await).await.is_empty(), "the follower lacks the record");
        leader.set_cut(follower, false);

        let produced = producer.receive::<ProduceRequest>(9).await.unwrap();
        assert_eq!(ErrorCode::from(produced.responses[0].partition_responses[0].error_code), ErrorCode::None);
        assert!(offsets_in(&consumer.receive::<FetchRequest>(12).await.unwrap()).len() <= 1);
        move_to_other_dir(follower).await;
        producer.ask(&produce("t", 0, batch("next", None)), 9).await.unwrap();
        assert_eq!(offsets(&mut consumer).await, [0, 1]);
        stop_all(servers).await;
    });
}

#[test]
fn a_replica_that_leaves_its_broker_during_a_move_leaves_no_copy() {
    simulate(async |network| {
        let throttle = ("replica.alter.log.dirs.io.max.bytes.per.second", "1");
        let machines = machines(network, &[("log.dirs", &DIRS.join(",")), throttle]);
        let servers = start_with_topic(&machines).await;
        let mut client = machines[1].client().await;
        client.ask(&produce("t", 0, batch(&"x".repeat(200_000), None)), 9).await.unwrap();
        begin_move(&mut client).await;
        assert_eq!(log_dirs(&mut client).await, DIRS);

        let partitions = vec![ReassignablePartition { partition_index: 0, replicas: Some(vec![3]) }];
        let topics = vec![ReassignableTopic { name: "t".to_owned(), partitions }];
        let request = AlterPartitionReassignmentsRequest { topics, timeout_ms: 10_000, ..Default::default() };
        client.ask(&request, 0).await.unwrap();
        let deadline = tokio::time::Instant::now() + 30 * SECOND;
        while !log_dirs(&mut client).await.is_empty() {
            assert!(tokio::time::Instant::now() < deadline, "the copy stays");
            sleep(SECOND / 20).await;
        }
        stop_all(servers).await;
    });
}

/// Returns the batches of a server's replica that are on its disk.
fn flushed(server: &Server) -> Option<bytes::Bytes> {
    let log = server.logs().into_iter().find(|log| &*log.id().topic == "t")?;
    let request = ReadRequest { offset: 0, max_bytes: 1 << 20, min_one_batch: true, up_to: ReadLimit::LogEnd };
    let batches = log.load(log.read(request).ok()?.data).ok()?;
    batches.filter(|_| log.durable_end_offset() == log.log_end_offset())
}

#[test]
fn a_follower_flushes_before_its_leader_and_drops_the_record_if_the_leaders_disk_is_full() {
    for moves in [false, true] {
        simulate(async |network| {
            let settings = [("log.dirs", &*DIRS.join(",")), ("metadata.log.dir", "/metadata")];
            let machines = machines(network, &settings).map(|machine| machine.with("min.insync.replicas", "2"));
            let servers = start_with_topic(&machines).await;
            let [_, leader, follower] = &machines;
            let mut producer = leader.client().await;
            let mut consumer = leader.client().await;
            let dir = log_dirs(&mut consumer).await.remove(0);
            // The leader begins to share at its next tick.
            sleep(2 * SECOND).await;
            let write = leader.disk.hold_writes(&dir);
            producer.send(&produce("t", 0, batch("discarded", None)), 9).await;
            within(SECOND / 20, async {
                while flushed(&servers[2]).is_none() {
                    sleep(SECOND / 200).await;
                }
            })
            .await;
            assert!(offsets(&mut consumer).await.is_empty(), "the leader's disk lacks the record");

            // The follower must not see the shorter log, so that only the epoch can show the difference.
            leader.set_cut(follower, true);
            leader.disk.fail_writes(&dir, std::io::ErrorKind::StorageFull);
            drop(write);
            let produced = producer.receive::<ProduceRequest>(9).await.unwrap();
            assert_eq!(produced.responses[0].partition_responses[0].error_code, ErrorCode::KafkaStorageError.code());
            leader.disk.heal();
            if moves {
                move_to_other_dir(leader).await;
            }
            let kept = ProduceRequest { acks: 1, ..produce("t", 0, batch("kept", None)) };
            while producer.ask(&kept, 9).await.is_err() {
                sleep(SECOND / 20).await;
            }
            assert!(offsets(&mut consumer).await.is_empty(), "the follower has another record at this offset");
            leader.set_cut(follower, false);
            while offsets(&mut consumer).await.is_empty() {
                sleep(SECOND / 20).await;
            }
            assert_eq!(flushed(&servers[1]).unwrap(), flushed(&servers[2]).unwrap());
            stop_all(servers).await;
        });
    }
}

/// Each record has its own segment, and one of three keys.
async fn produce_keys(client: &mut Client, numbers: std::ops::Range<u8>) {
    for number in numbers {
        let timestamp = 1_000 * (1 + i64::from(number));
        let batch = BatchBuilder::new(0, Compression::None).append(timestamp, Some(&[number % 3]), Some(b"v"), &[]);
        client.ask(&produce("t", 0, batch.build()), 9).await.expect("the broker leads");
    }
}

#[test]
fn a_follower_copies_the_values_again_that_compaction_has_replaced_with_truncated_records() {
    let settings = [
        ("log.cleanup.policy", "compact"),
        ("log.roll.ms", "1"),
        ("log.cleaner.backoff.ms", "500"),
        ("log.cleaner.min.cleanable.ratio", "0"),
    ];
    simulate(async |network| {
        let machines = machines(network, &settings);
        let mut servers = start_with_topic(&machines).await;
        let [_, first, second] = &machines;
        let mut client = first.client().await;
        produce_keys(&mut client, 0..3).await;
        stop_all(servers.pop()).await;
        produce_keys(&mut client, 3..7).await;
        // The first batch of a leader epoch can keep its header.
        while offsets(&mut client).await.contains(&2) {
            sleep(SECOND).await;
        }
        stop_all(servers.pop()).await;

        let second_server = second.start().await;
        let topic_partitions = Some(vec![TopicPartitions { topic: "t".to_owned(), partitions: vec![0] }]);
        let election = ElectLeadersRequest { election_type: UNCLEAN, topic_partitions, timeout_ms: 10_000 };
        second.client().await.ask(&election, 2).await.unwrap();
        servers.push(first.start().await);
        wait_until_leads(second, 2).await;
        stop_all([second_server]).await;
        wait_until_leads(first, 1).await;
        assert_eq!(offsets(&mut first.client().await).await, [0, 1, 2]);
        stop_all(servers).await;
    });
}
