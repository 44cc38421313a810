//! The transaction coordinator on node 1, while other nodes are slow or absent.

use protocol::ErrorCode;
use protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig};
use protocol::messages::{CreateTopicsRequest, InitProducerIdRequest};

use super::*;
use crate::support::transactor::{Transactor, init_request};

/// Creates a partition that needs all its replicas.
pub(super) async fn create(machine: &Machine, name: &str, replicas: &[i32]) {
    let value = Some(replicas.len().to_string());
    let topic = CreatableTopic {
        name: name.to_owned(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: replicas.to_vec() }],
        configs: vec![CreatableTopicConfig { name: "min.insync.replicas".to_owned(), value }],
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    machine.client().await.ask(&request, 7).await.expect("the brokers run");
}

/// Starts the nodes, and creates the internal topics and `t` with these replicas.
async fn start_with_topics(machines: &[Machine], replicas: &[i32]) -> Vec<Server> {
    let servers = start_all(machines).await;
    for name in ["__transaction_state", "__consumer_offsets", "t"] {
        create(&machines[0], name, replicas).await;
    }
    servers
}

async fn transactor(machine: &Machine, id: &str) -> Transactor {
    Transactor::init(machine.client().await, id).await.expect("the coordinator works")
}

fn on_a_single_node(settings: &[(&str, &str)], scenario: impl AsyncFn(&Machine, Transactor)) {
    simulate(async |network| {
        let machine = Machine::new(network, 1, COMBINED, 1);
        let machines = [settings.iter().fold(machine, |machine, (key, value)| machine.with(key, value))];
        let servers = start_with_topics(&machines, &[1]).await;
        scenario(&machines[0], transactor(&machines[0], "id").await).await;
        stop_all(servers).await;
    });
}

#[test]
fn a_slow_partition_delays_no_marker_for_another_partition_of_its_leader() {
    simulate(async |network| {
        let machines =
            [(1, COMBINED), (2, "broker"), (3, "broker")].map(|(id, roles)| Machine::new(network, id, roles, 1));
        let servers = start_with_topics(&machines, &[1]).await;
        create(&machines[0], "slow", &[2, 3]).await;
        create(&machines[0], "fast", &[2]).await;
        let mut slow = transactor(&machines[0], "slow").await;
        let mut fast = transactor(&machines[0], "fast").await;
        machines[2].set_cut(&machines[1], true);
        assert_eq!(join(slow.add("slow", 0), fast.add("fast", 0)).await, (Ok(()), Ok(())));
        assert_eq!(join(slow.commit(), fast.commit()).await, (Ok(()), Ok(())));
        within(SECOND / 5, fast.wait_for_state("CompleteCommit")).await.unwrap();
        assert_eq!(slow.state().await.unwrap(), "PrepareCommit");
        machines[2].set_cut(&machines[1], false);
        slow.wait_for_state("CompleteCommit").await.unwrap();
        stop_all(servers).await;
    });
}

#[test]
fn a_coordinator_decides_nothing_while_it_has_too_few_in_sync_replicas() {
    simulate(async |network| {
        let machines = pair(network);
        let mut servers = start_with_topics(&machines, &[1, 2]).await;
        let mut producer = transactor(&machines[0], "id").await;
        producer.commit_offset("t", 1).await.unwrap();
        stop_all(servers.pop()).await;
        machines[0].wait_for_brokers(1).await;
        assert_eq!(producer.commit_offset("t", 2).await, Err(ErrorCode::CoordinatorNotAvailable));
        assert_eq!(producer.commit().await, Err(ErrorCode::CoordinatorNotAvailable));
        servers.push(machines[1].start().await);
        machines[0].wait_for(|all| all.topics.iter().all(|topic| topic.partitions[0].isr_nodes.len() == 2)).await;
        assert_eq!(producer.stable_offset("t").await, Err(ErrorCode::UnstableOffsetCommit));
        producer.commit().await.unwrap();
        producer.wait_for_state("CompleteCommit").await.unwrap();
        assert_eq!(producer.stable_offset("t").await, Ok(1));
        stop_all(servers).await;
    });
}

#[test]
fn successive_transactions_need_four_flushes_each() {
    on_a_single_node(&[], async |machine, mut producer| {
        machine.disk.set_speed(DiskSpeed { flush: SECOND / 100, ..DiskSpeed::default() });
        let mut flushes = Vec::new();
        for _ in 0..5 {
            producer.write("t", 0).await.unwrap();
            flushes.push(machine.disk.write_counts().flushes);
            producer.commit().await.unwrap();
        }
        // Background work adds flushes to some transactions.
        assert_eq!(flushes.windows(2).map(|pair| pair[1] - pair[0]).min(), Some(4));
        machine.disk.set_speed(DiskSpeed::default());
    });
}

#[test]
fn a_write_that_the_previous_marker_overtakes_is_verified_again() {
    on_a_single_node(&[], async |machine, mut producer| {
        machine.disk.set_speed(DiskSpeed { flush: SECOND / 100, ..DiskSpeed::default() });
        for offset in 0..3 {
            producer.write("t", 0).await.unwrap();
            producer.commit_offset("t", offset).await.unwrap();
            producer.commit().await.unwrap();
            producer.commit_offset("t", offset).await.unwrap();
            producer.write("t", 0).await.unwrap();
            producer.commit().await.unwrap();
        }
        machine.disk.set_speed(DiskSpeed::default());
    });
}

#[test]
fn the_transaction_of_a_silent_producer_is_aborted_and_its_id_expires() {
    let settings = [
        ("transactional.id.expiration.ms", "60000"),
        ("transaction.remove.expired.transaction.cleanup.interval.ms", "10000"),
    ];
    on_a_single_node(&settings, async |_, mut producer| {
        producer.commit_offset("t", 1).await.unwrap();
        sleep(5 * MINUTE + 20 * SECOND).await;
        assert_eq!(producer.stable_offset("t").await, Ok(-1));
        assert_eq!(producer.commit_offset("t", 2).await, Err(ErrorCode::InvalidProducerEpoch));
        sleep(MINUTE + 10 * SECOND).await;
        assert_eq!(producer.state().await, Err(ErrorCode::TransactionalIdNotFound));
    });
}

#[test]
fn offsets_of_version_1_need_their_group_in_the_transaction() {
    on_a_single_node(&[], async |_, mut producer| {
        producer.is_v2 = false;
        assert_eq!(producer.commit_offset("t", 1).await, Err(ErrorCode::TransactionAbortable));
        producer.add_group().await.unwrap();
        assert_eq!(producer.commit_offset("t", 1).await, Ok(()));
    });
}

#[test]
fn the_flags_of_two_phase_commit_get_kafkas_errors() {
    on_a_single_node(&[("unstable.api.versions.enable", "true")], async |_, Transactor { mut client, .. }| {
        let two_phase = InitProducerIdRequest { enable2_pc: true, ..init_request("id") };
        assert_eq!(client.ask(&two_phase, 6).await, Err(ErrorCode::TransactionalIdAuthorizationFailed));
        let keeping = InitProducerIdRequest { keep_prepared_txn: true, ..init_request("id") };
        assert_eq!(client.ask(&keeping, 6).await, Err(ErrorCode::UnsupportedVersion));
    });
}
