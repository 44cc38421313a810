//! The situations in which the coordinator must find a second application, those in which it must not, and
//! reservations.

use std::collections::BTreeMap;

use bytes::Bytes;
use coordinator::transactions::Producer;
use coordinator::{Caller, Denial, Notice, Reply, Request, Settings, ShareRequest};
use diagnostics::GroupIdCollision;
use protocol::ErrorCode;
use protocol::messages::consumer_protocol_assignment::TopicPartition;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::{
    ConfigRecord, ConsumerProtocolAssignment, ConsumerProtocolSubscription, JoinGroupRequest, SyncGroupRequest,
};

use super::consumer_groups::requests::{embed, joining, staying};
use super::{share_groups, streams_groups};
use crate::support::TestCoordinator;
use crate::support::requests::{GROUP, join_request};

const SECOND_MS: i64 = 1_000;
const MINUTE_MS: i64 = 60_000;
const GRACE_MS: i64 = 15 * MINUTE_MS;
const HEARTBEAT_MS: i64 = 3_000;
/// `GROUP_AUTHORIZATION_FAILED`.
const DENIED: i16 = 30;

/// An instance of a program.
#[derive(Clone)]
struct App {
    client_id: String,
    host: u8,
    principal: &'static str,
    software: &'static str,
    topics: Vec<&'static str>,
    /// The topics that the leader assigns, if they differ from the subscription.
    assigned: Option<Vec<&'static str>>,
    protocol_type: &'static str,
    assignors: Vec<&'static str>,
    instance_id: Option<&'static str>,
    connection: u64,
}

fn app(client_id: &str, host: u8) -> App {
    App {
        client_id: client_id.to_owned(),
        host,
        principal: "User:app",
        software: "apache-kafka-java 4.1.0",
        topics: vec!["orders"],
        assigned: None,
        protocol_type: "consumer",
        assignors: vec!["range"],
        instance_id: None,
        connection: 0,
    }
}

impl App {
    fn reading(self, topics: &[&'static str]) -> App {
        App { topics: topics.to_vec(), ..self }
    }

    fn speaking(self, protocol_type: &'static str, assignors: &[&'static str]) -> App {
        App { protocol_type, assignors: assignors.to_vec(), ..self }
    }

    fn caller(&self) -> Caller {
        Caller {
            client_id: self.client_id.clone(),
            client_host: format!("/10.0.0.{}", self.host),
            client_software: Some(self.software.into()),
            principal: Some(self.principal.into()),
            connection: self.connection,
            ..Caller::default()
        }
    }

    fn join_request(&self, member_id: &str) -> JoinGroupRequest {
        let topics = self.topics.iter().map(|topic| (*topic).to_owned()).collect();
        let metadata = embed(&ConsumerProtocolSubscription { topics, ..Default::default() });
        let protocol = |name: &&str| JoinGroupRequestProtocol { name: (*name).to_owned(), metadata: metadata.clone() };
        JoinGroupRequest {
            protocol_type: self.protocol_type.to_owned(),
            protocols: self.assignors.iter().map(protocol).collect(),
            session_timeout_ms: 45_000,
            ..join_request(member_id, self.instance_id)
        }
    }

    fn assignment(&self) -> Bytes {
        let topics = self.assigned.as_ref().unwrap_or(&self.topics).iter();
        let topics = topics.map(|topic| TopicPartition { topic: (*topic).to_owned(), partitions: vec![0] });
        embed(&ConsumerProtocolAssignment { assigned_partitions: topics.collect(), user_data: None })
    }
}

/// A group whose members send heartbeats while the time passes.
struct Scene {
    group: TestCoordinator,
    classic: Vec<(String, App)>,
    generation: i32,
    /// The members of KIP-848 with their epochs.
    modern: BTreeMap<String, (App, i32)>,
}

impl Scene {
    fn new(settings: Settings) -> Scene {
        let mut group = TestCoordinator::new(Settings { initial_rebalance_delay_ms: 0, ..settings });
        group.grow("orders", 1);
        Scene { group, classic: Vec::new(), generation: 0, modern: BTreeMap::new() }
    }

    fn of(apps: impl IntoIterator<Item = App>) -> Scene {
        let mut scene = Scene::new(Settings::default());
        for app in apps {
            assert_eq!(scene.start(app), 0);
        }
        scene
    }

    fn send_join(&mut self, app: &App, member_id: &str) -> coordinator_runtime::Token {
        self.group.last_random += 1;
        let caller = Caller { random: self.group.last_random, ..app.caller() };
        self.group.send(Request::JoinGroup { version: 3, caller, request: app.join_request(member_id) })
    }

    /// Adds a classic member, and completes the rebalance. Returns the error of its join.
    fn start(&mut self, app: App) -> i16 {
        self.group.advance(1);
        self.classic.retain(|(_, known)| known.instance_id.is_none() || known.instance_id != app.instance_id);
        let token = self.send_join(&app, "");
        if !self.group.has_reply(token) {
            self.rejoin();
        }
        let joined = self.group.joined(token);
        if joined.error_code == 0 {
            self.classic.push((joined.member_id, app));
            self.generation = joined.generation_id;
            self.sync();
        }
        joined.error_code
    }

    fn rejoin(&mut self) {
        let tokens: Vec<_> = self.classic.clone().iter().map(|(id, app)| self.send_join(app, id)).collect();
        for token in tokens {
            self.generation = self.group.joined(token).generation_id;
        }
    }

    fn sync(&mut self) {
        let assign = |(id, app): &(String, App)| SyncGroupRequestAssignment {
            member_id: id.clone(),
            assignment: app.assignment(),
        };
        for (member_id, _) in &self.classic {
            let request = SyncGroupRequest {
                group_id: GROUP.to_owned(),
                generation_id: self.generation,
                member_id: member_id.clone(),
                assignments: self.classic.iter().map(assign).collect(),
                ..Default::default()
            };
            self.group.send(Request::SyncGroup { version: 3, request });
        }
    }

    fn stop(&mut self, client_id: &str) {
        let index = self.classic.iter().position(|(_, app)| app.client_id == client_id).unwrap();
        let (member_id, _) = self.classic.remove(index);
        self.group.leave(&member_id);
        self.rejoin();
        self.sync();
    }

    /// Sends a heartbeat of KIP-848, which joins if the member is new. Returns the error.
    fn beat(&mut self, member_id: &str, app: App) -> i16 {
        let known = self.modern.get(member_id).map(|(_, epoch)| staying(member_id, *epoch));
        let request = known.unwrap_or_else(|| joining(member_id, &app.topics));
        self.group.advance(1);
        let reply = self.group.call(Request::ConsumerGroupHeartbeat { caller: app.caller(), request });
        let Reply::ConsumerGroupHeartbeat(response, _) = reply else { panic!("{reply:?}") };
        if response.error_code == 0 {
            self.modern.insert(member_id.to_owned(), (app, response.member_epoch));
        }
        response.error_code
    }

    fn wait(&mut self, ms: i64) -> &mut Scene {
        for step in 0..(ms + HEARTBEAT_MS - 1) / HEARTBEAT_MS {
            self.group.advance(HEARTBEAT_MS.min(ms - step * HEARTBEAT_MS));
            for (member_id, _) in &self.classic {
                self.group.heartbeat(member_id, self.generation);
            }
            for (member_id, (app, _)) in self.modern.clone() {
                self.beat(&member_id, app);
            }
        }
        self
    }

    /// Commits as a consumer with `assign()` does. Returns the error.
    fn commit(&mut self, caller: Caller, partition: i32) -> i16 {
        let request = self.group.commit_request("", -1, partition, 7);
        let token = self.group.send(Request::OffsetCommit { version: 9, caller, request });
        self.group.committed(token)
    }

    fn set(&mut self, name: &str, value: &str) {
        let resource_name = GROUP.to_owned();
        let name = name.to_owned();
        let value = Some(value.to_owned());
        self.group.change_metadata(ConfigRecord { resource_type: 32, resource_name, name, value });
    }

    fn finding(&self) -> Option<&GroupIdCollision> {
        self.group.coordinator.state().collision(self.group.coordinator.live().unwrap(), GROUP)
    }

    /// The rule and both sides of the current warning. Empty without a warning.
    fn warning(&self) -> String {
        let warning = self.finding().filter(|finding| finding.is_warning);
        warning.map(|it| format!("{}: {}, {}", it.rule, it.first.label(), it.second.label())).unwrap_or_default()
    }

    fn logged(&self) -> Vec<&'static str> {
        let line = |notice: &Notice| match notice {
            Notice::Collision(_, finding) => Some(if finding.is_warning { "warning" } else { "note" }),
            Notice::Separated(_) => Some("end"),
            _ => None,
        };
        self.group.notices.iter().filter_map(line).collect()
    }

    #[track_caller]
    fn assert_flagged_after_grace(&mut self, expected: &str) {
        assert_eq!(self.wait(GRACE_MS - MINUTE_MS).warning(), "");
        assert_eq!(self.wait(MINUTE_MS + 5 * SECOND_MS).warning(), expected);
    }

    #[track_caller]
    fn assert_never_flagged(&mut self) {
        assert_eq!(self.wait(2 * GRACE_MS).logged(), [""; 0]);
        assert_eq!(self.finding(), None);
    }
}

/// Checks two programs that only a principal, a name or a reservation can tell apart.
#[track_caller]
fn assert_needs_a_difference(program: impl Fn(&str, u8) -> App, default_id: &str) {
    Scene::of([program(default_id, 1), program(default_id, 2)]).assert_never_flagged();
    let other = App { principal: "User:other", ..program(default_id, 2) };
    let mut scene = Scene::of([program(default_id, 1), other]);
    assert_eq!(scene.wait(GRACE_MS - MINUTE_MS).warning(), "");
    assert_eq!(scene.wait(2 * MINUTE_MS).finding().unwrap().second.principal.as_deref(), Some("User:other"));
    Scene::of([program("east-1", 1), program("east-2", 2), program("west-1", 3)])
        .assert_flagged_after_grace("E: east, west");
    let mut scene = Scene::of([program(default_id, 1)]);
    scene.set("yeoul.group.owner", "east");
    scene.set("yeoul.group.allowed.hosts", "10.0.0.0/31");
    assert_eq!(scene.start(program(default_id, 2)), DENIED);
}

mod flagged {
    use super::*;

    #[test]
    fn two_services_with_different_topics() {
        let mut scene = Scene::of([app("consumer-g-1", 1), app("consumer-g-1", 2).reading(&["refunds"])]);
        scene.assert_flagged_after_grace("E: consumer-g-1, consumer-g-1");
        assert_eq!(scene.logged(), ["note", "warning"]);
    }

    #[test]
    fn kafkajs_consumers_with_different_topics() {
        let second = App { assigned: Some(vec!["orders"]), ..app("kafkajs", 1).reading(&["refunds"]) };
        Scene::of([app("kafkajs", 1), second]).assert_flagged_after_grace("D: kafkajs, kafkajs");
    }

    #[test]
    fn a_foreign_assignment_is_a_note_during_the_grace_period() {
        let second = App { assigned: Some(vec!["orders"]), ..app("audit", 1).reading(&["refunds"]) };
        let mut scene = Scene::of([app("billing", 1), second]);
        assert_eq!(scene.wait(MINUTE_MS).finding().map(|it| (it.rule.as_str(), it.is_warning)), Some(("D", false)));
    }

    #[test]
    fn two_streams_topologies_with_one_application_id() {
        let streams = |topics| app("g-StreamThread-1", 1).reading(topics).speaking("consumer", &["stream"]);
        let second = App { assigned: Some(vec!["orders"]), ..streams(&["refunds"]) };
        let mut scene = Scene::of([streams(&["orders"]), second]);
        assert!(scene.warning().starts_with("D"));
        // The second topology fails on its assignment.
        scene.classic.swap(0, 1);
        scene.stop("g-StreamThread-1");
        assert!(scene.wait(MINUTE_MS).warning().starts_with("D"));
        assert_eq!(scene.wait(5 * MINUTE_MS).warning(), "");
    }

    #[test]
    fn two_streams_programs_that_cannot_run_together() {
        use streams_groups::requests::{joining, subtopology};
        let mut scene = Scene::new(Settings::default());
        for (name, topic) in [("counter", "orders"), ("joiner", "refunds")] {
            let request = Box::new(joining(name, name, vec![subtopology("0", &[topic], &[], &[])]));
            scene.group.call(Request::StreamsGroupHeartbeat { version: 1, caller: app(name, 1).caller(), request });
        }
        assert_eq!(scene.wait(SECOND_MS).warning(), "A: counter, joiner");
    }

    #[test]
    fn streams_and_a_plain_consumer() {
        let mut scene = Scene::of([app("counter", 1).speaking("consumer", &["stream"])]);
        assert_eq!(scene.start(app("listener", 1)), ErrorCode::InconsistentGroupProtocol.code());
        assert_eq!(scene.wait(SECOND_MS).warning(), "A: counter, listener");
        assert_eq!(scene.wait(7 * MINUTE_MS).logged(), ["warning", "end"]);
    }

    #[test]
    fn a_java_tool_in_a_group_of_node_js() {
        let mut scene = Scene::of([app("kafkajs", 1).speaking("consumer", &["RoundRobinAssigner"])]);
        scene.start(app("console-consumer", 2));
        assert_eq!(scene.wait(SECOND_MS).warning(), "A: kafkajs, console-consumer");
        scene.stop("kafkajs");
        assert_eq!(scene.wait(SECOND_MS).warning(), "");
    }

    #[test]
    fn retry_consumers_that_assign_partitions_in_the_main_group() {
        let mut scene = Scene::of([app("main", 1)]);
        for _ in 0..13 {
            assert_eq!(scene.wait(5 * SECOND_MS).warning(), "");
            scene.commit(app("retry", 1).caller(), 0);
        }
        assert_eq!(scene.wait(SECOND_MS).warning(), "B: main, retry");
    }

    #[test]
    fn flink_jobs_with_the_same_generated_id() {
        let mut scene = Scene::of([]);
        for (name, connection) in [("ingest", 1), ("enrich", 2)].repeat(3) {
            assert_eq!(scene.wait(30 * SECOND_MS).commit(App { connection, ..app(name, 1) }.caller(), 0), 0);
        }
        assert_eq!(scene.wait(SECOND_MS).warning(), "C: ingest, enrich");
    }

    #[test]
    fn equally_named_sinks_in_two_connect_clusters() {
        let task = |number, host| app(&format!("connector-consumer-sink-{number}"), host);
        let mut scene = Scene::of([task(0, 1), task(1, 1), task(0, 2)]);
        let finding = scene.wait(6 * SECOND_MS).finding().unwrap();
        assert_eq!([&finding.rule, &finding.first.hosts[0], &finding.second.hosts[0]], ["F", "10.0.0.1", "10.0.0.2"]);
    }

    #[test]
    fn two_services_that_each_need_all_messages() {
        assert_needs_a_difference(app, "consumer-g-1");
    }

    #[test]
    fn local_deployments_that_collide() {
        assert_needs_a_difference(|id, host| App { software: "kgo 1.19", ..app(id, host) }, "kgo");
    }

    #[test]
    fn two_connect_clusters_with_one_group_id() {
        assert_needs_a_difference(|id, host| app(id, host).speaking("connect", &["sessioned"]), "connect-worker:8083");
    }

    #[test]
    fn two_schema_registries() {
        assert_needs_a_difference(|id, host| app(id, host).speaking("sr", &["v0"]), "sr-1");
    }

    #[test]
    fn two_spark_applications() {
        assert_needs_a_difference(|id, host| app(id, host).reading(&["orders", "refunds"]), "consumer-1");
    }

    #[test]
    fn two_names_on_one_host_within_10_seconds_in_each_protocol() {
        let apps = || [app("shop-billing", 1), app("shop-audit", 1)];
        let [mut modern, mut share] = [Scene::of([]), Scene::of([])];
        for app in apps() {
            assert_eq!(modern.beat(&app.client_id.clone(), app), 0);
        }
        for app in [apps(), apps()].concat() {
            share.wait(1).join_share_group(&app);
        }
        for mut scene in [Scene::of(apps()), modern, share] {
            assert_eq!(scene.wait(6 * SECOND_MS).warning(), "E: shop-billing, shop-audit");
        }
    }

    #[test]
    fn a_permanent_mix_of_libraries() {
        Scene::of([app("consumer-g-1", 1), App { software: "librdkafka 2.12", ..app("rdkafka", 1) }])
            .assert_flagged_after_grace("E: consumer-g-1, rdkafka");
    }
}

mod not_flagged {
    use super::*;

    /// Replaces each old instance with a new one, 10 minutes apart.
    fn roll_out(old: impl Fn(u8) -> App, new: impl Fn(u8) -> App) -> Scene {
        let mut scene = Scene::of((1..=4).map(&old));
        for number in 1..=4 {
            assert_eq!(scene.start(new(number)), 0);
            scene.wait(10 * MINUTE_MS).stop(&old(number).client_id);
        }
        scene
    }

    #[test]
    fn a_rolling_deployment_with_new_pod_names() {
        let pod = |hash: &'static str| move |number| app(&format!("billing-{hash}-x{number}kqz"), 1);
        roll_out(pod("7d9f8b6c4"), pod("cdfbd")).assert_never_flagged();
    }

    #[test]
    fn a_slow_rollout_that_changes_the_library_or_the_principal() {
        let by_number = |number| app(&format!("billing-{number}"), number);
        let by_host = |number| app(["", "ant", "bee", "cat", "dog"][usize::from(number)], number);
        roll_out(by_number, |number| App { software: "kgo 1.19", ..by_number(number + 4) }).assert_never_flagged();
        roll_out(by_host, |number| App { principal: "User:new", ..by_host(number) }).assert_never_flagged();
    }

    #[test]
    fn a_canary_that_adds_a_topic() {
        Scene::of([app("billing-1", 1), app("billing-canary", 2).reading(&["orders", "refunds"])])
            .assert_never_flagged();
    }

    #[test]
    fn a_new_client_version() {
        Scene::of([app("billing-1", 1), App { software: "apache-kafka-java 4.2.0", ..app("billing-2", 1) }])
            .assert_never_flagged();
    }

    #[test]
    fn a_change_from_eager_to_cooperative_and_then_to_kip_848() {
        let with = |assignors| move |number| app(&format!("billing-{number}"), 1).speaking("consumer", assignors);
        let mut scene = Scene::of([with(&["range"][..])(1), with(&["cooperative-sticky", "range"][..])(2)]);
        scene.stop("billing-1");
        assert_eq!(scene.start(with(&["cooperative-sticky"][..])(3)), 0);
        assert_eq!(scene.wait(MINUTE_MS).beat("new", app("billing-4", 1)), 0);
        scene.assert_never_flagged();
    }

    #[test]
    fn a_default_id_beside_a_name() {
        Scene::of([app("rdkafka", 1), app("billing-1", 1)]).assert_never_flagged();
    }

    #[test]
    fn host_names_as_client_ids() {
        Scene::of([app("ant", 1), app("bee", 2), app("cat", 3)]).assert_never_flagged();
    }

    #[test]
    fn blue_and_green_deployments() {
        Scene::of([app("billing-blue-1", 1), app("billing-green-1", 1)]).assert_never_flagged();
    }

    #[test]
    fn spring_listeners_with_their_own_topics_and_prefixes() {
        let listeners = |host| [app("orders-0", host), app("refunds-0", host).reading(&["refunds"])];
        Scene::of([listeners(1), listeners(2)].concat()).assert_never_flagged();
    }

    #[test]
    fn connect_workers_and_a_restarted_sink_task() {
        Scene::of(["connect-ant:8083", "connect-bee:8083"].map(|id| app(id, 1).speaking("connect", &["sessioned"])))
            .assert_never_flagged();
        let mut scene = Scene::of([]);
        scene.beat("killed", app("connector-consumer-sink-0", 1));
        scene.beat("running", app("connector-consumer-sink-1", 1));
        scene.wait(MINUTE_MS).modern.remove("killed");
        scene.beat("restarted", app("connector-consumer-sink-0", 2));
        scene.assert_never_flagged();
    }

    #[test]
    fn streams_threads() {
        let thread = |process, number| app(&format!("g-{process}-StreamThread-{number}-consumer"), 1);
        let [first, second] = ["0f8fad5b-d9cb-469f-a165-70867728950e", "7c9e6679-beef-40de-944b-e07fc1f90ae7"];
        let threads = [thread(first, 1), thread(first, 2), thread(second, 1)];
        Scene::of(threads.map(|app| app.speaking("consumer", &["stream"]))).assert_never_flagged();
    }

    #[test]
    fn flink_restarts_from_a_checkpoint() {
        let mut scene = Scene::of([]);
        for attempt in 0..5 {
            for subtask in [0, 1].repeat(4) {
                let connection = 2 * attempt + u64::try_from(subtask).unwrap();
                scene.wait(SECOND_MS).commit(App { connection, ..app("flink", 1) }.caller(), subtask);
            }
        }
        scene.assert_never_flagged();
    }

    #[test]
    fn a_rolling_restart_of_static_members_with_a_new_principal() {
        let member = |id, principal| App { instance_id: Some(id), principal, ..app("billing", 1) };
        let mut scene = Scene::of(["a", "b", "c"].map(|id| member(id, "User:old")));
        for id in ["a", "b", "c"] {
            assert_eq!(scene.wait(10 * MINUTE_MS).start(member(id, "User:new")), 0);
        }
        scene.assert_never_flagged();
    }

    #[test]
    fn members_whose_principal_a_new_coordinator_does_not_know() {
        let mut scene = Scene::of([app("billing-1", 1), app("billing-2", 2)]);
        scene.group.restart();
        scene.beat("new", app("billing-3", 3));
        scene.assert_never_flagged();
    }
}

impl Scene {
    fn join_share_group(&mut self, app: &App) -> Reply {
        let request = share_groups::requests::heartbeat(GROUP, &app.client_id, 0, &app.topics);
        let ShareRequest::Heartbeat(_, request) = request else { panic!("another request") };
        self.group.call(Request::Share(ShareRequest::Heartbeat(app.caller(), request)))
    }

    fn bytes(&self) -> usize {
        self.group.coordinator.state().bytes_of(self.group.coordinator.live().unwrap(), GROUP)
    }
}

#[test]
fn default_ids_without_a_common_topic_get_a_note_at_once_and_on_one_host_no_warning() {
    let mut scene = Scene::of([app("rdkafka", 1), app("rdkafka", 1).reading(&["refunds"])]);
    assert!(!scene.wait(SECOND_MS).finding().unwrap().is_warning);
    assert_eq!(scene.wait(2 * GRACE_MS).logged(), ["note"]);
}

#[test]
fn a_finding_ends_when_a_side_leaves_and_its_restarts_add_no_lines_to_the_log() {
    let mut scene = Scene::of([app("billing", 1)]);
    for _ in 0..10 {
        scene.start(app("audit", 1));
        assert_eq!(scene.wait(10 * SECOND_MS).warning(), "E: billing, audit");
        scene.stop("audit");
        assert_eq!(scene.wait(SECOND_MS).finding(), None);
    }
    assert_eq!(scene.wait(2 * MINUTE_MS).logged(), ["warning", "end"]);
}

#[test]
fn a_new_coordinator_learns_the_principals_from_heartbeats() {
    let mut scene = Scene::of([]);
    scene.beat("a", app("rdkafka", 1));
    scene.beat("b", App { principal: "User:other", ..app("rdkafka", 1) });
    scene.wait(MINUTE_MS).group.restart();
    scene.wait(SECOND_MS).assert_flagged_after_grace("E: rdkafka, rdkafka");
}

#[test]
fn the_settings_of_a_group_allow_a_collision_and_shorten_the_grace_period() {
    let mut scene = Scene::of([app("billing", 1), App { principal: "User:other", ..app("billing", 1) }]);
    scene.set("yeoul.group.sharing", "allow");
    scene.set("yeoul.group.sharing.grace.ms", "1000");
    assert_eq!(scene.wait(MINUTE_MS).logged(), [""; 0]);
    assert_eq!(scene.warning(), "");
    scene.set("yeoul.group.sharing", "warn");
    assert_eq!(scene.warning(), "E: billing, billing");
}

#[test]
fn hostile_client_ids_give_a_small_finding_without_control_characters() {
    let mut scene = Scene::of([]);
    for number in 0..100_u8 {
        let letters = [number / 10, number % 10].map(|digit| char::from(b'a' + digit));
        let client_id = format!("o{}{}\u{1b}[m\n{}", letters[0], letters[1], "x".repeat(30_000));
        assert_eq!(scene.beat(&number.to_string(), app(&client_id, 1)), 0);
    }
    let finding = scene.wait(10 * SECOND_MS).finding().unwrap();
    let text = format!("{} {}", finding.first, finding.second);
    assert!(text.len() < 2_000 && !text.contains(char::is_control), "{text}");
    let with_finding = scene.bytes();
    scene.group.restart();
    assert!((1_000..10_000).contains(&(with_finding - scene.bytes())));
}

fn reserved() -> Scene {
    let mut scene = Scene::of([]);
    scene.set("yeoul.group.owner", "payments");
    scene.set("yeoul.group.allowed.client.ids", "billing-*");
    scene
}

#[test]
fn a_reservation_rejects_each_kind_of_join_and_commit_without_a_record() {
    let mut scene = reserved();
    let audit = app("audit", 1);
    assert_eq!(
        [scene.start(audit.clone()), scene.beat("a", audit.clone()), scene.commit(audit.caller(), 0)],
        [DENIED; 3]
    );
    assert!(matches!(scene.join_share_group(&audit), Reply::Share(Err(it)) if it.code.code() == DENIED));
    let request = Box::new(streams_groups::requests::joining("a", "a", streams_groups::requests::word_count()));
    let reply = scene.group.call(Request::StreamsGroupHeartbeat { version: 1, caller: audit.caller(), request });
    assert!(matches!(reply, Reply::StreamsGroupHeartbeat(it, _) if it.error_code == DENIED));
    let producer = Producer::new(1, 0);
    let request = scene.group.commit_request("", -1, 0, 7);
    let token = scene.group.send(Request::TxnOffsetCommit { version: 3, caller: audit.caller(), producer, request });
    assert_eq!(scene.group.committed(token), DENIED);
    assert!(scene.group.log.is_empty());
    let [Notice::Denied(_, client, denial)] = &scene.group.notices[..] else { panic!("{:?}", scene.group.notices) };
    assert_eq!(client.client_id, "audit");
    assert_eq!(*denial, Denial::Reserved("payments".to_owned(), "yeoul.group.allowed.client.ids"));
}

#[test]
fn a_reservation_admits_its_owner_with_its_producer_and_the_reset_of_a_tool() {
    let mut scene = reserved();
    assert_eq!(scene.commit(Caller { is_admin: true, ..app("adminclient-1", 9).caller() }, 0), 0);
    assert_eq!([scene.start(app("billing-1", 1)), scene.start(app("audit", 1))], [0, DENIED]);
    assert_eq!(scene.group.heartbeat(&scene.classic[0].0, scene.generation), 0, "the stranger caused no rebalance");
    let request = scene.group.commit_request(&scene.classic[0].0, scene.generation, 0, 7);
    let caller = app("producer-1", 1).caller();
    let producer = Producer::new(1, 0);
    let token = scene.group.send(Request::TxnOffsetCommit { version: 3, caller, producer, request });
    assert_eq!(scene.group.committed(token), 0);
}

#[test]
fn without_automatic_creation_only_existing_reserved_and_listed_groups_admit_clients() {
    let scene = |patterns: &[&str]| {
        let created_groups = patterns.iter().map(|pattern| (*pattern).to_owned()).collect();
        let names = config::GroupNames { creates_groups: false, created_groups, ..Default::default() };
        Scene::new(Settings { names, ..Settings::default() })
    };
    let mut unknown = scene(&["console-*"]);
    let billing = || app("billing", 1);
    assert_eq!([unknown.start(billing()), unknown.commit(billing().caller(), 0)], [DENIED; 2]);
    assert_eq!(unknown.commit(Caller { is_admin: true, ..billing().caller() }, 0), 0);
    assert_eq!(unknown.start(billing()), 0);
    assert_eq!(scene(&["g*"]).start(billing()), 0);
    let mut owned = scene(&[]);
    owned.set("yeoul.group.owner", "payments");
    assert_eq!(owned.start(billing()), 0);
}
