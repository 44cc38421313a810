//! With the default timeouts, a silent node is replaced within 3 seconds, and a node that is only slow is not.

use std::time::Duration;

use host::sim::{DiskSpeed, seeds};
use host::threads::uptime;
use net::Link;
use protocol::ErrorCode;
use protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{DescribeErasuresRequest, MetadataRequest, ProduceRequest, ShareFetchRequest};
use sim::Process;
use tokio::time::{sleep, timeout};

use super::clients::{create_topic, log_start};
use super::connections::{Connections, GROUP_KEY_TYPE, Leader};
use super::disks::quorum_state;
use super::faults::Fault;
use super::layout::Layout;
use super::node::ip;
use super::{CLIENTS, Cluster, simulate_faults};
use crate::clients::fetch_offset;
use crate::support::{fetch, produce};
use crate::world::now_ms;

/// Each broker is the preferred leader of one partition of this topic.
const TOPIC: &str = "spread";
const SECOND: Duration = Duration::from_secs(1);
/// Kafka's defaults, so that only a fence changes the in-sync replicas.
const SETTINGS: [(&str, &str); 4] = [
    ("replica.lag.time.max.ms", "30000"),
    ("replica.socket.timeout.ms", "30000"),
    ("replica.fetch.backoff.ms", "1000"),
    ("controller.quorum.retry.backoff.ms", "20"),
];

fn scenario(mut layout: Layout, settings: &[(&str, &str)], faults: impl Fn(&mut Cluster<'_>)) {
    layout.has_default_timeouts = true;
    let run = |seed| {
        simulate_faults(seed, layout.clone(), &[&SETTINGS, settings].concat(), |cluster| {
            println!("seed {seed}");
            // A message can wait for a turn, so long turns are a slow network.
            cluster.turn_ms_max = 8;
            cluster.warm_up();
            cluster.are_clients_paused = true;
            cluster.create_spread_topic();
            faults(cluster);
            cluster.are_clients_paused = false;
        });
    };
    let run_all = || seeds("SILENCES", 0..1).for_each(run);
    if std::env::var_os("RUST_LOG").is_some() { crate::log::print_during(run_all) } else { run_all() }
}

async fn write(client: &mut Connections<'_>, broker: i32, partition: i32, acks: i16) -> Option<ErrorCode> {
    let batch = client.clients.builder().append(now_ms(), Some(b"key"), Some(b"value"), &[]).build();
    let response = client.request(broker, &ProduceRequest { acks, ..produce(TOPIC, partition, batch) }, 12).await?;
    Some(response.responses[0].partition_responses[0].error_code.into())
}

/// Returns whether a broker serves the records that it leads, those that it follows, offsets, and the list of erasures.
async fn served_reads(client: &mut Connections<'_>, broker: i32) -> Option<[bool; 4]> {
    let led = client.request(broker, &fetch(TOPIC, broker - 1, 0, 0), 12).await?;
    let followed = client.request(broker, &fetch(TOPIC, broker % 3, 0, 0), 12).await?;
    let [led, followed] = [led, followed].map(|response| response.responses[0].partitions[0].error_code == 0);
    let start = log_start(client, Leader { id: broker, epoch: -1 }, (TOPIC, broker - 1)).await;
    let erasures = client.request(broker, &DescribeErasuresRequest::default(), 0).await?;
    Some([led, followed, start.is_some(), erasures.error_code == 0])
}

/// Returns the errors of OffsetFetch, and of ShareFetch for the partition that the broker leads.
async fn group_reads(client: &mut Connections<'_>, broker: i32) -> Option<[ErrorCode; 2]> {
    let topic_id = client.describe(broker, TOPIC).await?.topic_id;
    let partitions = vec![FetchPartition { partition_index: broker - 1, ..Default::default() }];
    let request = ShareFetchRequest {
        group_id: Some("late".to_owned()),
        member_id: Some("late".to_owned()),
        max_records: 1,
        batch_size: 1,
        topics: vec![FetchTopic { topic_id, partitions }],
        ..Default::default()
    };
    let offsets = client.request(broker, &fetch_offset(), 7).await?;
    let shared = client.request(broker, &request, 2).await?;
    Some([offsets.error_code, shared.responses[0].partitions[0].error_code].map(ErrorCode::from))
}

impl Cluster<'_> {
    fn served_reads(&mut self, broker: i32) -> [bool; 4] {
        self.with_client(async |client| client.retry(async |client| served_reads(client, broker).await).await)
    }

    fn names_controller(&mut self, broker: i32) -> bool {
        let [for_others, for_own_client] = [false, true].map(|confirm_controller| {
            let request = MetadataRequest { confirm_controller, ..MetadataRequest::default() };
            let ask = async |client: &mut Connections<'_>| client.request(broker, &request, 12).await;
            self.with_client(async |client| client.retry(ask).await).controller_id >= 0
        });
        assert!(for_others, "the admin clients of other projects wait for a controller");
        for_own_client
    }

    /// Kills all other nodes, and gives the survivor the time to notice that.
    fn leave_alone(&mut self, survivor: i32) {
        for id in self.layout.ids().filter(|id| *id != survivor) {
            self.kill(id as usize - 1, uptime() + 5 * SECOND);
        }
        self.run_for(4 * SECOND);
    }

    /// Runs the cluster until a further client has finished.
    pub(super) fn with_client<T>(&mut self, work: impl AsyncFnOnce(&mut Connections<'_>) -> T) -> T {
        let clients = self.clients;
        let network = self.network.clone();
        let mut result = None;
        let mut process = Process::start("observer", async {
            let sockets = network.host(ip(CLIENTS + 1), uptime());
            result = timeout(60 * SECOND, work(&mut Connections::new(clients, &sockets))).await.ok();
        });
        while !process.has_ended() {
            process.run_for(Duration::from_millis(1));
            self.run_turns();
        }
        drop(process);
        result.expect("the client finishes")
    }

    fn create_spread_topic(&mut self) {
        let brokers = || self.layout.brokers.clone();
        let assignment = |index: usize| CreatableReplicaAssignment {
            partition_index: index as i32,
            broker_ids: brokers().cycle().skip(index).take(self.layout.replicas()).collect(),
        };
        let name = TOPIC.to_owned();
        let assignments = (0..brokers().count()).map(assignment).collect();
        let topic = CreatableTopic { name, num_partitions: -1, replication_factor: -1, assignments, configs: vec![] };
        self.with_client(async |client| client.retry(async |client| create_topic(client, topic.clone()).await).await);
    }

    /// Waits until all replicas are in sync and the preferred ones lead. Returns the leader epochs.
    fn settle(&mut self) -> Vec<i32> {
        let broker = self.other_broker(self.controller());
        let epochs = async |client: &mut Connections<'_>| {
            client.full_isr(broker, TOPIC).await?;
            let partitions = client.metadata(broker, TOPIC).await?.into_iter();
            partitions.map(|it| (it.leader_id == it.replica_nodes[0]).then_some(it.leader_epoch)).collect()
        };
        self.run_for(SECOND + self.random_duration(500));
        self.with_client(async |client| client.retry(epochs).await)
    }

    fn newest_quorum_state(&self) -> [i32; 2] {
        self.nodes.iter().filter_map(quorum_state).max().expect("the quorum has had an election")
    }

    fn controller(&self) -> i32 {
        self.newest_quorum_state()[1]
    }

    fn other_broker(&self, id: i32) -> i32 {
        self.layout.brokers.clone().find(|other| *other != id).expect("the cluster has several brokers")
    }

    /// Returns the time until the other brokers have acknowledged a record in each partition.
    /// The victim leads one, and follows others.
    fn outage(&mut self, fault: Fault, victim: i32, duration: Duration) -> Duration {
        let start = uptime();
        let brokers = self.layout.brokers.clone();
        let absent = self.layout.zone_of(victim);
        self.begin(fault, victim as usize - 1, duration);
        self.with_client(async |client| {
            for partition in 0..brokers.clone().count() as i32 {
                for broker in brokers.clone().filter(|id| !absent.contains(id)).cycle() {
                    if write(client, broker, partition, -1).await == Some(ErrorCode::None) {
                        break;
                    }
                    sleep(Duration::from_millis(10)).await;
                }
            }
        });
        uptime() - start
    }

    fn check_replacement(&mut self, fault: Fault, is_controller: bool) {
        self.settle();
        // The witness leads no partition.
        while is_controller && self.layout.witness == Some(self.controller()) {
            self.restart(self.controller() as usize - 1);
            self.settle();
        }
        let victim = if is_controller { self.controller() } else { self.other_broker(self.controller()) };
        let outage = self.outage(fault, victim, 4 * SECOND);
        println!("{fault:?} of node {victim}, is_controller={is_controller}: {outage:?}");
        assert!(outage <= 3 * SECOND, "the writes resume after {outage:?}");
        self.run_for(4 * SECOND - outage);
    }

    fn check_no_election(&mut self, name: &str, disturb: impl FnOnce(&mut Self)) {
        let before = (self.settle(), self.newest_quorum_state());
        disturb(self);
        assert_eq!((self.settle(), self.newest_quorum_state()), before, "{name} causes an election");
    }
}

#[test]
fn a_silent_node_of_three_is_replaced_within_three_seconds_and_returns() {
    scenario(Layout::of(1..=3, 1..=3), &[], |cluster| {
        cluster.check_replacement(Fault::Pause, false);
        for it in [Fault::Pause, Fault::Isolation, Fault::PowerFailure] {
            cluster.check_replacement(it, true);
        }
    });
}

#[test]
fn a_silent_broker_beside_a_witness_is_replaced_within_three_seconds() {
    scenario(Layout::with_witness(), &[], |cluster| {
        cluster.check_replacement(Fault::PowerFailure, false);
        cluster.check_replacement(Fault::Pause, true);
    });
}

#[test]
fn a_cut_zone_is_replaced_within_five_seconds_also_if_it_has_the_active_controller() {
    scenario(Layout::with_zones(4, 3), &[], |cluster| {
        cluster.settle();
        while cluster.layout.is_witness(cluster.controller()) {
            cluster.restart(cluster.controller() as usize - 1);
            cluster.settle();
        }
        let outage = cluster.outage(Fault::ZoneCut, cluster.controller(), 6 * SECOND);
        println!("the zone of the active controller: {outage:?}");
        assert!(outage <= 5 * SECOND, "the writes resume after {outage:?}");
    });
}

#[test]
fn a_broker_without_a_vote_finds_the_successor_of_a_silent_controller_in_time() {
    scenario(Layout::of(1..=3, 1..=4), &[], |cluster| cluster.check_replacement(Fault::Pause, true));
}

#[test]
fn an_isolated_leader_soon_rejects_writes_and_reads() {
    scenario(Layout::of(1..=3, 1..=3), &[], |cluster| {
        cluster.settle();
        let victim = cluster.controller();
        cluster.begin(Fault::Isolation, victim as usize - 1, 5 * SECOND);
        cluster.run_for(Duration::from_millis(3_200));
        let answer = cluster.with_client(async |client| write(client, victim, victim - 1, 1).await);
        assert_eq!(answer, Some(ErrorCode::NotLeaderOrFollower));
        assert_eq!(cluster.served_reads(victim), [false; 4]);
        assert!(!cluster.names_controller(victim));
    });
}

#[test]
fn an_isolated_broker_rejects_the_reads_of_groups() {
    scenario(Layout::of(1..=3, 1..=3), &[], |cluster| {
        cluster.settle();
        let victim = cluster
            .with_client(async |client| client.retry(async |client| client.coordinator(GROUP_KEY_TYPE).await).await);
        cluster.begin(Fault::Isolation, victim as usize - 1, 6 * SECOND);
        cluster.run_for(4 * SECOND);
        let errors =
            cluster.with_client(async |client| client.retry(async |client| group_reads(client, victim).await).await);
        assert_eq!(errors, [ErrorCode::NotCoordinator, ErrorCode::NotLeaderOrFollower]);
    });
}

#[test]
fn a_resumed_leader_rejects_reads_until_it_has_caught_up() {
    scenario(Layout::of(1..=3, 1..=3), &[], |cluster| {
        for is_controller in [true, false] {
            cluster.settle();
            let victim = if is_controller { cluster.controller() } else { cluster.other_broker(cluster.controller()) };
            cluster.begin(Fault::Isolation, victim as usize - 1, 5 * SECOND);
            cluster.begin(Fault::Pause, victim as usize - 1, 3 * SECOND);
            cluster.run_for(Duration::from_millis(2_900));
            assert_eq!(cluster.served_reads(victim), [false; 4]);
            cluster.run_for(4 * SECOND);
            cluster.settle();
            assert_eq!(cluster.served_reads(victim), [true; 4]);
            assert!(cluster.names_controller(victim));
        }
    });
}

#[test]
fn the_survivor_of_ended_controllers_serves_reads_and_shows_whether_it_can_have_missed_changes() {
    scenario(Layout::of(1..=3, 1..=3), &[], |cluster| {
        for was_paused in [false, true] {
            cluster.settle();
            if was_paused {
                cluster.begin(Fault::Pause, 0, 2 * SECOND);
            }
            cluster.leave_alone(1);
            assert_eq!(cluster.served_reads(1), [true; 4]);
            assert_eq!(cluster.names_controller(1), !was_paused);
            cluster.run_for(5 * SECOND);
        }
    });
}

#[test]
fn an_explicit_session_timeout_wins() {
    scenario(Layout::of(1..=3, 1..=3), &[("broker.session.timeout.ms", "9000")], |cluster| {
        cluster.settle();
        assert!(cluster.outage(Fault::Pause, cluster.other_broker(cluster.controller()), 10 * SECOND) > 6 * SECOND);
    });
}

#[test]
fn a_pause_of_one_second_causes_no_election() {
    scenario(Layout::of(1..=3, 1..=3), &[], |cluster| {
        let controller = cluster.controller();
        for paused in [&[controller][..], &[cluster.other_broker(controller)], &[1, 2, 3]] {
            cluster.check_no_election(&format!("a pause of {paused:?}"), |cluster| {
                for id in paused.iter() {
                    cluster.nodes[*id as usize - 1].paused_until = uptime() + SECOND;
                }
                cluster.run_for(SECOND);
            });
        }
    });
}

#[test]
fn one_slow_or_cut_link_causes_no_election() {
    for layout in [Layout::of(1..=3, 1..=3), Layout::with_witness()] {
        scenario(layout, &[], |cluster| {
            let from = ip(cluster.controller());
            let to = ip(cluster.other_broker(cluster.controller()));
            let good = cluster.network.link(from, to);
            for bad in [Link { is_cut: true, ..good }, Link { latency: SECOND, ..good }] {
                cluster.check_no_election(&format!("{bad:?}"), |cluster| {
                    for (link, duration) in [(bad, 4 * SECOND), (good, SECOND)] {
                        cluster.network.set_link(from, to, link);
                        cluster.network.set_link(to, from, link);
                        cluster.run_for(duration);
                    }
                });
            }
        });
    }
}

#[test]
fn a_slow_disk_with_a_full_request_queue_or_a_lack_of_cpu_causes_no_election() {
    scenario(Layout::of(1..=3, 1..=3), &[("queued.max.requests", "2")], |cluster| {
        let busy = cluster.busy_leader().expect("the partition has a leader");
        cluster.are_clients_paused = false;
        cluster.check_no_election("a slow disk", |cluster| {
            cluster.nodes[busy].disk.set_speed(DiskSpeed { flush: 3 * SECOND, write_bytes_per_second: None });
            cluster.run_for(4 * SECOND);
            cluster.nodes[busy].repair_disk();
        });
        cluster.check_no_election("a lack of CPU", |cluster| {
            for _ in 0..8 {
                cluster.nodes[busy].paused_until = uptime() + Duration::from_millis(480);
                cluster.run_for(SECOND / 2);
            }
        });
    });
}
