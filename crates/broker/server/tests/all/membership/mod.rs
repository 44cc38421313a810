//! Nodes join and leave a cluster. Time, disks and the network are simulated.

mod defaults;
mod lost_metadata;
mod replicas;
mod share_groups;
mod takeover;
mod transactions;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use config::{BrokerConfig, Properties};
use futures::future::{join, join_all};
use host::Host;
use host::sim::{DiskSpeed, ScheduleClock, SeededRandom, SimDisk};
use host::threads::uptime;
use net::{Link, SimulatedNetwork, Sockets};
use protocol::Uuid;
use protocol::messages::{HeartbeatRequest, MetadataRequest, MetadataResponse, UnregisterBrokerRequest};
use quorum::{Endpoint, Formatting, InitialVoter, VoterSet};
use server::{Server, ServerOptions, StartError};
use sim::{Schedule, block_on};
use tokio::time::{sleep, timeout};

use crate::support::Client;

const COMBINED: &str = "broker,controller";
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

fn simulate(scenario: impl AsyncFn(&SimulatedNetwork)) {
    for seed in 1..=2 {
        let network = SimulatedNetwork::new(Link { latency: Duration::from_millis(1), ..Link::default() }, seed);
        Schedule::run(seed, 16, || block_on(within(10 * MINUTE, scenario(&network))));
    }
}

async fn within<T>(limit: Duration, work: impl Future<Output = T>) -> T {
    timeout(limit, work).await.unwrap_or_else(|_| panic!("a step takes more than {limit:?}"))
}

/// The machine with the address `10.0.0.NUMBER`.
struct Machine {
    number: u8,
    network: SimulatedNetwork,
    disk: SimDisk,
    properties: Properties,
    cluster_id: &'static str,
    voters: VoterSet,
}

impl Machine {
    /// The machines from 1 to `voters` are the controllers.
    fn new(network: &SimulatedNetwork, number: u8, roles: &str, voters: u8) -> Machine {
        let listeners =
            roles.replace("broker", "PLAINTEXT://HOST:9092").replace("controller", "CONTROLLER://HOST:9093");
        let voters: Vec<_> = (1..=voters).map(|id| format!("{id}@10.0.0.{id}:9093")).collect();
        let properties = Properties::from_iter([
            ("process.roles", roles),
            ("node.id", &number.to_string()),
            ("listeners", &listeners.replace("HOST", &format!("10.0.0.{number}"))),
            ("controller.listener.names", "CONTROLLER"),
            ("controller.quorum.voters", &voters.join(",")),
            ("log.dirs", "/data"),
            ("default.replication.factor", "2"),
            ("yeoul.journal.bytes.max", "4194304"),
        ]);
        Machine {
            number,
            network: network.clone(),
            disk: SimDisk::new(),
            properties,
            cluster_id: "ours",
            voters: VoterSet::Static,
        }
    }

    fn with(mut self, key: &str, value: &str) -> Machine {
        self.properties.set(key, value);
        self
    }

    fn with_logged_voters(self, voters: VoterSet) -> Machine {
        Machine { voters, ..self }
            .with("controller.quorum.voters", "")
            .with("controller.quorum.bootstrap.servers", "10.0.0.1:9093")
    }

    fn ip(&self) -> IpAddr {
        IpAddr::from([10, 0, 0, self.number])
    }

    fn host(&self) -> Host {
        Host {
            disk: Arc::new(self.disk.process()),
            clock: Arc::new(ScheduleClock { started_ms: 1_750_000_000_000 }),
            random: Arc::new(SeededRandom::new(uptime().as_nanos() as u64 + u64::from(self.number))),
        }
    }

    async fn try_start(&self, options: ServerOptions) -> Result<Server, StartError> {
        let host = self.host();
        let (config, _) = BrokerConfig::new(&self.properties).expect("the settings are valid");
        let formatting =
            Formatting { voters: self.voters.clone(), ..Formatting::of(&config, self.cluster_id.to_owned()) };
        quorum::format(&host, &formatting, true).expect("the disk works");
        Server::start(host, Arc::new(self.network.host(self.ip(), uptime())), config, options).await
    }

    async fn start(&self) -> Server {
        self.try_start(ServerOptions::default()).await.expect("the node starts")
    }

    async fn start_error(&self) -> String {
        self.try_start(ServerOptions::default()).await.err().expect("the start fails").to_string()
    }

    async fn client(&self) -> Client {
        Client::on(self.network.host(self.ip(), uptime()).connect("localhost:9092").await.expect("the broker listens"))
    }

    async fn wait_for(&self, condition: impl Fn(&MetadataResponse) -> bool) -> MetadataResponse {
        let mut client = self.client().await;
        loop {
            let metadata = client.request(&MetadataRequest { topics: None, ..Default::default() }, 12).await;
            if condition(&metadata) {
                return metadata;
            }
            sleep(SECOND / 20).await;
        }
    }

    async fn wait_for_brokers(&self, count: usize) -> MetadataResponse {
        self.wait_for(|metadata| metadata.brokers.len() == count).await
    }

    fn set_cut(&self, to: &Machine, is_cut: bool) {
        self.network.set_link(self.ip(), to.ip(), Link { is_cut, ..Link::default() });
    }
}

/// A combined node that is the only voter, and a broker.
fn pair(network: &SimulatedNetwork) -> [Machine; 2] {
    [Machine::new(network, 1, COMBINED, 1), Machine::new(network, 2, "broker", 1)]
}

fn three_voters(network: &SimulatedNetwork) -> [Machine; 3] {
    [1, 2, 3].map(|number| Machine::new(network, number, COMBINED, 3))
}

async fn start_all(machines: &[Machine]) -> Vec<Server> {
    within(5 * SECOND, join_all(machines.iter().map(Machine::start))).await
}

async fn stop_all(servers: impl IntoIterator<Item = Server>) {
    let stopped = within(2 * SECOND, join_all(servers.into_iter().map(Server::stop))).await;
    assert!(stopped.iter().all(Result::is_ok), "{stopped:?}");
}

#[test]
fn nodes_stop_promptly_one_after_the_other_and_all_at_once() {
    simulate(async |network| {
        let machines = three_voters(network);
        let servers = start_all(&machines).await;
        assert_eq!(machines[0].client().await.create_topic("t", 3).await, 0);
        for server in servers {
            stop_all([server]).await;
        }
        stop_all(start_all(&machines).await).await;
    });
}

#[test]
fn a_stopping_node_does_not_wait_long_for_vanished_controllers() {
    simulate(async |network| {
        let machines = three_voters(network);
        let servers = start_all(&machines).await;
        assert_eq!(machines[0].client().await.create_topic("t", 3).await, 0);
        for (from, to) in [(0, 1), (1, 0), (0, 2), (2, 0), (1, 2), (2, 1)] {
            machines[from].set_cut(&machines[to], true);
        }
        let stopped = within(4 * SECOND, join_all(servers.into_iter().map(Server::stop))).await;
        assert!(stopped.iter().all(Result::is_ok), "{stopped:?}");
    });
}

#[test]
fn heartbeats_ticks_and_a_small_change_read_no_other_partition_on_any_node() {
    const PARTITIONS: i32 = 60;
    simulate(async |network| {
        let machines = three_voters(network);
        let servers = start_all(&machines).await;
        let mut client = machines[0].client().await;
        assert_eq!(client.create_topic("large", PARTITIONS).await, 0);
        sleep(2 * SECOND).await;
        // All simulated threads run on the thread of the test.
        let before = metadata::partition_visits();
        client.request(&HeartbeatRequest { group_id: "g".into(), ..Default::default() }, 4).await;
        sleep(12 * SECOND).await;
        assert_eq!(metadata::partition_visits(), before);
        assert_eq!(client.create_topic("small", 1).await, 0);
        sleep(SECOND).await;
        assert!((1..PARTITIONS as u64).contains(&(metadata::partition_visits() - before)));
        stop_all(servers).await;
    });
}

#[test]
fn a_restart_of_the_only_voter_ends_its_leader_epochs_if_it_has_followers() {
    simulate(async |network| {
        let [first, second] = pair(network);
        let first = first.with("controlled.shutdown.enable", "false");
        let voter = first.start().await;
        let broker = within(SECOND, second.start()).await;
        assert_eq!(first.client().await.create_topic("t", 2).await, 0);
        stop_all([voter]).await;
        let voter = first.start().await;
        let partitions = first.wait_for_brokers(2).await.topics.remove(0).partitions;
        assert!(partitions.iter().all(|partition| partition.leader_id == 2), "{partitions:?}");
        stop_all([voter, broker]).await;
    });
}

#[test]
fn a_closed_connection_fences_a_broker_within_a_second_but_a_cut_link_needs_a_session() {
    simulate(async |network| {
        let [first, second] = pair(network).map(|machine| machine.with("controlled.shutdown.enable", "false"));
        let (voter, broker) = join(first.start(), second.start()).await;
        second.set_cut(&first, true);
        assert!(timeout(6 * SECOND, first.wait_for_brokers(1)).await.is_err());
        within(4 * SECOND, first.wait_for_brokers(1)).await;
        second.set_cut(&first, false);
        first.wait_for_brokers(2).await;
        assert!(timeout(20 * SECOND, first.wait_for_brokers(1)).await.is_err());
        stop_all([broker]).await;
        within(SECOND, first.wait_for_brokers(1)).await;
        stop_all([voter]).await;
    });
}

#[test]
fn a_node_without_a_quorum_closes_client_connections_and_waits_until_it_is_interrupted() {
    simulate(async |network| {
        let machine = Machine::new(network, 1, COMBINED, 3);
        let options = ServerOptions::default();
        let mut starting = Box::pin(machine.try_start(options.clone()));
        assert!(timeout(2 * MINUTE, &mut starting).await.is_err());
        let ask = async { machine.client().await.try_create_topic("t", 1).await };
        assert_eq!(join(within(SECOND, ask), timeout(SECOND, &mut starting)).await.0, None);
        options.interrupt.notify_one();
        assert!(matches!(within(SECOND, starting).await, Err(StartError::Interrupted)));
    });
}

#[test]
fn a_broker_with_another_cluster_id_or_a_used_node_id_does_not_start() {
    simulate(async |network| {
        let servers = start_all(&pair(network)).await;
        let foreign = Machine { cluster_id: "theirs", ..Machine::new(network, 3, "broker", 1) };
        assert!(foreign.start_error().await.contains("node 1 at 10.0.0.1:9093 belongs to cluster ours"));
        let duplicate = Machine::new(network, 4, "broker", 1).with("node.id", "2");
        assert!(duplicate.start_error().await.contains("DUPLICATE_BROKER_REGISTRATION"));
        stop_all(servers).await;
    });
}

#[test]
fn a_start_that_waits_for_the_controller_ends_when_its_disk_fails() {
    simulate(async |network| {
        let servers = start_all(&pair(network)).await;
        let duplicate = Machine::new(network, 3, "broker", 1).with("node.id", "2");
        // The metadata does not change any more, so only the next checkpoint meets the failure.
        let fail = async {
            sleep(5 * SECOND).await;
            duplicate.disk.fail_writes("/data", std::io::ErrorKind::Other);
        };
        let (error, ()) = join(duplicate.start_error(), fail).await;
        assert!(error.contains("cannot run without this log directory"), "{error}");
        stop_all(servers).await;
    });
}

#[test]
fn a_broker_fails_when_it_learns_that_another_process_has_replaced_it() {
    simulate(async |network| {
        let machines = pair(network);
        let mut servers = start_all(&machines).await;
        machines[1].set_cut(&machines[0], true);
        servers.push(Machine::new(network, 3, "broker", 1).with("node.id", "2").start().await);
        machines[1].set_cut(&machines[0], false);
        assert!(servers[1].failed().await.contains("another process has registered as broker 2"));
        stop_all(servers).await;
    });
}

#[test]
fn an_unregistered_broker_stays_unregistered_until_its_restart() {
    simulate(async |network| {
        let [first, second] = pair(network);
        let (voter, broker) = join(first.start(), second.start()).await;
        let response = first.client().await.request(&UnregisterBrokerRequest { broker_id: 2 }, 0).await;
        assert_eq!(response.error_code, 0);
        assert!(timeout(20 * SECOND, broker.failed()).await.is_err());
        first.wait_for_brokers(1).await;
        stop_all([broker]).await;
        stop_all([voter, second.start().await]).await;
    });
}

#[test]
fn brokers_and_further_controllers_find_the_voters_through_bootstrap_servers() {
    let endpoint = |id: u8| Endpoint { name: "CONTROLLER".to_owned(), host: format!("10.0.0.{id}"), port: 9093 };
    let voter = |id: u8| InitialVoter { id: id.into(), directory_id: Uuid([id; 16]), endpoint: endpoint(id) };
    for (count, voters) in
        [(1, VoterSet::Standalone(vec![endpoint(1)])), (3, VoterSet::Initial([1, 2, 3].map(voter).into()))]
    {
        simulate(async |network| {
            let machines = [(1, COMBINED), (2, "controller"), (3, COMBINED), (4, "broker")].map(|(number, roles)| {
                let voters = if number <= count { voters.clone() } else { VoterSet::NoInitialControllers };
                Machine::new(network, number, roles, 0).with_logged_voters(voters)
            });
            for topic in ["first", "second"] {
                let servers = start_all(&machines).await;
                assert_eq!(machines[3].client().await.create_topic(topic, 1).await, 0);
                stop_all(servers).await;
            }
        });
    }
}

#[test]
fn the_only_voter_reports_no_wait_for_other_nodes_on_a_slow_disk() {
    simulate(async |network| {
        let machine = Machine::new(network, 1, COMBINED, 1);
        machine.disk.set_speed(DiskSpeed { write_bytes_per_second: None, flush: 2 * SECOND });
        let options = ServerOptions { on_wait: Some(|status| panic!("{status}")), ..ServerOptions::default() };
        machine.try_start(options).await.unwrap().stop().await.unwrap();
    });
}

#[test]
fn a_node_does_not_start_with_a_topic_that_apache_kafka_has_tiered() {
    use protocol::messages::{ConfigRecord, TopicRecord};
    simulate(async |network| {
        let machine = Machine::new(network, 1, COMBINED, 1);
        let topic = TopicRecord { name: "t".into(), topic_id: Uuid([7; 16]) };
        let name = "remote.storage.enable".into();
        let value = Some("true".into());
        let records =
            vec![topic.into(), ConfigRecord { resource_type: 2, resource_name: "t".into(), name, value }.into()];
        let (config, _) = BrokerConfig::new(&machine.properties).unwrap();
        quorum::format(&machine.host(), &Formatting { records, ..Formatting::of(&config, "ours".into()) }, false)
            .unwrap();
        for _ in 0..2 {
            assert!(machine.start_error().await.starts_with("topic t uses the tiered storage of Apache Kafka"));
        }
    });
}
