//! One of two voters continues alone with `--take-over`.

use protocol::ErrorCode;
use protocol::messages::ApiVersionsRequest;
use server::Replacement;

use super::transactions::create;
use super::*;
use crate::support::transactor::Transactor;
use crate::support::{batch, produce};

fn two_voters(network: &SimulatedNetwork) -> [Machine; 2] {
    [1, 2].map(|number| Machine::new(network, number, COMBINED, 2).with("controlled.shutdown.enable", "false"))
}

fn dynamic(machine: Machine) -> Machine {
    let endpoint = |id: u8| Endpoint { name: "CONTROLLER".to_owned(), host: format!("10.0.0.{id}"), port: 9093 };
    let voter = |id: u8| InitialVoter { id: id.into(), directory_id: Uuid([id; 16]), endpoint: endpoint(id) };
    let machine = machine.with_logged_voters(VoterSet::Initial([1, 2].map(voter).into()));
    machine.with("controller.quorum.bootstrap.servers", "10.0.0.1:9093,10.0.0.2:9093")
}

fn taking_over() -> ServerOptions {
    ServerOptions { takes_over: true, ..ServerOptions::default() }
}

fn replacing(takes_over: bool) -> ServerOptions {
    ServerOptions { replacement: Some(Replacement::default()), takes_over, ..ServerOptions::default() }
}

async fn start(machine: &Machine, options: ServerOptions) -> Server {
    within(MINUTE, machine.try_start(options)).await.expect("the node starts")
}

async fn expect_refusal(machine: &Machine, reason: &str) {
    let error = machine.try_start(taking_over()).await.err().expect("the node refuses").to_string();
    assert!(error.contains(reason), "{error}");
}

async fn expect_wait(machine: &Machine, options: ServerOptions) {
    let mut starting = Box::pin(machine.try_start(options.clone()));
    assert!(timeout(10 * SECOND, &mut starting).await.is_err());
    options.interrupt.notify_one();
    assert!(matches!(starting.await, Err(StartError::Interrupted)));
}

/// Returns the offset of a new record with acks=all.
async fn write(machine: &Machine, topic: &str) -> Result<i64, ErrorCode> {
    let response = machine.client().await.ask(&produce(topic, 0, batch("value", None)), 9).await?;
    Ok(response.responses[0].partition_responses[0].base_offset)
}

/// Node 2 leads the topic `t`, which has one record.
async fn start_with_record(machines: &[Machine]) -> Vec<Server> {
    let servers = start_all(machines).await;
    create(&machines[1], "t", &[2, 1]).await;
    assert_eq!(write(&machines[1], "t").await, Ok(0));
    servers
}

async fn wait_for_end(machine: &Machine) {
    let mut client = machine.client().await;
    loop {
        let features = client
            .request(
                &ApiVersionsRequest {
                    client_software_name: "test".into(),
                    client_software_version: "1".into(),
                    ..Default::default()
                },
                3,
            )
            .await
            .finalized_features;
        if features.iter().all(|feature| feature.name != metadata::TAKEOVER_VERSION) {
            return;
        }
        sleep(SECOND / 5).await;
    }
}

async fn cut_power(machine: &Machine, server: Server) {
    machine.disk.cut_power_after(0, 0);
    let _ = server.stop().await;
    machine.disk.lose_power(&SeededRandom::new(1));
}

#[test]
fn the_machines_take_over_in_turn_and_a_remaining_flag_does_nothing() {
    for kind in [std::convert::identity, dynamic] {
        simulate(async |network| {
            let machines = two_voters(network).map(kind);
            let [first, second] = &machines;
            stop_all(start_with_record(&machines).await).await;
            for (offset, survivor, other) in [(1, first, second), (2, second, first)] {
                let server = start(survivor, replacing(true)).await;
                assert_eq!(write(survivor, "t").await, Ok(offset));
                let returned = start(other, replacing(offset == 2)).await;
                within(MINUTE, wait_for_end(survivor)).await;
                stop_all([server, returned]).await;
                expect_wait(survivor, taking_over()).await;
            }
            expect_wait(first, ServerOptions::default()).await;
            let server = start(first, taking_over()).await;
            assert_eq!(write(first, "t").await, Ok(3));
            stop_all([server]).await;
        });
    }
}

#[test]
fn only_one_of_two_voters_takes_over_and_only_from_a_silent_node() {
    simulate(async |network| {
        let machines = two_voters(network);
        let mut servers = start_all(&machines).await;
        stop_all(servers.pop()).await;
        expect_refusal(&machines[1], "node 1 still answers").await;
        stop_all(servers).await;
        join_all(machines.iter().map(|machine| expect_refusal(machine, "still answers"))).await;
        let machines = three_voters(network);
        stop_all(start_all(&machines).await).await;
        expect_refusal(&machines[0], "the voters [1, 2, 3]").await;
    });
}

#[test]
fn a_machine_that_returns_without_replace_copies_the_records_but_cannot_take_over() {
    simulate(async |network| {
        let machines = two_voters(network);
        stop_all(start_with_record(&machines).await).await;
        let server = start(&machines[0], taking_over()).await;
        assert_eq!(write(&machines[0], "t").await, Ok(1));
        let returned = machines[1].start().await;
        assert!(timeout(10 * SECOND, wait_for_end(&machines[0])).await.is_err());
        assert_eq!(returned.logs().iter().find(|log| &*log.id().topic == "t").unwrap().log_end_offset(), 2);
        stop_all([server, returned]).await;
        expect_refusal(&machines[1], "the voters [1]").await;
    });
}

#[test]
fn a_second_takeover_leaves_a_partition_offline_that_was_not_in_sync_yet() {
    simulate(async |network| {
        let machines = two_voters(network);
        stop_all(start_with_record(&machines).await).await;
        let [first, second] = machines;
        // Node 2 reaches the controller of node 1, but not its broker.
        let first = first.with("advertised.listeners", "PLAINTEXT://10.0.0.1:1");
        let server = start(&first, taking_over()).await;
        assert_eq!(write(&first, "t").await, Ok(1));
        let returned = start(&second, replacing(false)).await;
        assert!(timeout(10 * SECOND, wait_for_end(&first)).await.is_err());
        stop_all([server, returned]).await;
        let server = start(&second, taking_over()).await;
        assert_eq!(write(&second, "t").await, Err(ErrorCode::NotLeaderOrFollower));
        let returned = start(&first, replacing(false)).await;
        assert_eq!(write(&first, "t").await, Ok(2));
        stop_all([server, returned]).await;
    });
}

#[test]
fn an_open_transaction_commits_and_a_new_topic_accepts_records() {
    simulate(async |network| {
        let machines = two_voters(network);
        let servers = start_with_record(&machines).await;
        let survivor = &machines[0];
        for topic in ["__transaction_state", "__consumer_offsets"] {
            create(&machines[1], topic, &[2, 1]).await;
        }
        let mut producer = Transactor::init(machines[1].client().await, "id").await.unwrap();
        producer.add("t", 0).await.unwrap();
        stop_all(servers).await;
        let server = start(survivor, taking_over()).await;
        create(survivor, "new", &[2, 1]).await;
        assert_eq!(write(survivor, "new").await, Ok(0));
        producer.client = survivor.client().await;
        producer.commit_offset("t", 1).await.unwrap();
        producer.commit().await.unwrap();
        producer.wait_for_state("CompleteCommit").await.unwrap();
        assert_eq!(producer.stable_offset("t").await, Ok(1));
        stop_all([server]).await;
    });
}

#[test]
fn after_a_power_failure_a_survivor_leads_only_if_it_flushes_before_it_acknowledges() {
    for (flushes, expected) in [("true", Ok(1)), ("false", Err(ErrorCode::NotLeaderOrFollower))] {
        simulate(async |network| {
            let machines = two_voters(network).map(|machine| machine.with("yeoul.acks.flush", flushes));
            let servers = start_with_record(&machines).await;
            join_all(machines.iter().zip(servers).map(|(machine, server)| cut_power(machine, server))).await;
            let server = start(&machines[0], taking_over()).await;
            assert_eq!(write(&machines[0], "t").await, expected);
            stop_all([server]).await;
        });
    }
}

#[test]
fn the_same_flag_continues_a_takeover_after_a_power_failure_at_any_point() {
    let is_complete = std::cell::Cell::new(false);
    for changes in (0..).step_by(13).take_while(|_| !is_complete.get()) {
        simulate(async |network| {
            let machines = two_voters(network);
            let servers = start_with_record(&machines).await;
            let survivor = &machines[0];
            join_all(machines.iter().zip(servers).map(|(machine, server)| cut_power(machine, server))).await;
            survivor.disk.cut_power_after(changes, 100);
            if let Ok(server) = survivor.try_start(taking_over()).await {
                is_complete.set(true);
                cut_power(survivor, server).await;
            }
            survivor.disk.lose_power(&SeededRandom::new(changes));
            let server = start(survivor, taking_over()).await;
            assert_eq!(write(survivor, "t").await, Ok(1), "after {changes} changes");
            stop_all([server]).await;
        });
    }
}

#[test]
fn a_quorum_with_a_witness_recovers_from_the_log_of_the_witness_or_of_a_broker() {
    for chosen in [0, 2] {
        simulate(async |network| {
            let [first, second, third] = three_voters(network);
            let machines = [first, second, third.with("process.roles", "witness")];
            let mut servers = start_with_record(&machines).await;
            stop_all([servers.remove(1)]).await;
            while write(&machines[0], "t").await.is_err() {
                sleep(SECOND).await;
            }
            stop_all(servers).await;
            recover_quorum(&machines[chosen]);
            // Node 2 lacks the last record. It gets it from the witness alone, or from the other broker alone.
            let servers = [machines[chosen].start().await, start(&machines[1], replacing(false)).await];
            let is_in_sync = |all: &MetadataResponse| all.topics[0].partitions[0].isr_nodes.contains(&2);
            within(MINUTE, machines[1].wait_for(is_in_sync)).await;
            assert!(servers[1].logs().iter().any(|log| &*log.id().topic == "t" && log.log_end_offset() >= 2));
            for server in servers.into_iter().rev() {
                stop_all([server]).await;
            }
        });
    }
}

fn recover_quorum(machine: &Machine) {
    let host = crate::support::host(&machine.disk, 1);
    let (config, _) = BrokerConfig::new(&machine.properties).expect("the settings are valid");
    let path = &config.node.metadata_log_dir;
    let loaded = quorum::load_directories(&host, &[], path, config.node.id).expect("the node has run");
    let options = storage::LogDirOptions { journal_bytes_max: 4 << 20, ..Default::default() };
    let (dir, _) = storage::LogDir::open(host.clone(), path, options).expect("the disk works");
    let settings = quorum::QuorumSettings::of(&config, loaded.directories[0].directory_id);
    let load = || quorum::Survivor::load(host.clone(), &dir, settings.clone()).expect("the log is intact");
    let endpoint = Endpoint { name: "CONTROLLER".to_owned(), host: machine.ip().to_string(), port: 9093 };
    load().become_only_voter(&[endpoint]).expect("the disk works");
    assert!(load().image().cluster.brokers_and_witness().all(|node| node.fenced));
    dir.close().expect("the disk works");
}
