//! Nodes that are dead, silent or faulty, and the report of `yeoul status`.

use super::*;
use crate::PointStatus;
use crate::advice::{NodeState, StatusReport};

/// Returns a quorum of these voters, led by the first.
pub(super) fn active(voters: &[(i32, bool)]) -> Quorum {
    let voter = |&(id, is_up_to_date): &(i32, bool)| Controller { id, is_leader: id == voters[0].0, is_up_to_date };
    Quorum::Active(voters.iter().map(voter).collect())
}

fn healthy() -> Cluster {
    let mut cluster = Cluster::new().with_topic("a", &[0, 5, 5]).with_topic("b", &[1]);
    cluster.contact.quorum = active(&[(1, true), (2, true), (3, true)]);
    cluster
}

fn tenant(sample: &Arc<Sample>, name: &str) -> Arc<Sample> {
    sample.visible_to(Permissions { cluster: false, topic: &|topic| topic == name, ..EVERYTHING })
}

pub(super) fn report(sample: &Sample) -> StatusReport {
    sample.status_report(&["-b".to_owned(), "host:1".to_owned()], |_| None).unwrap()
}

/// Returns all texts of the only problem.
pub(super) fn text(sample: &Sample) -> String {
    let [problem] = &report(sample).problems[..] else { panic!("{:?}", sample.problems) };
    let steps = problem.steps.iter().flat_map(|step| [Some(step.text.clone()), step.command.clone()]).flatten();
    let sentences: Vec<_> = problem.evidence.iter().cloned().chain(steps).collect();
    format!("{:?}: {}. {}", problem.severity, problem.title, sentences.join(" "))
}

#[test]
fn a_healthy_cluster_can_spare_a_node() {
    let sample = healthy().sample();
    assert!(sample.problems.is_empty() && report(&sample).clients_work.unwrap() && sample.can_stop_node());
}

#[test]
fn a_silent_broker_delays_a_restart() {
    let mut cluster = healthy();
    cluster.silent.insert(2);
    assert!(!cluster.sample().can_stop_node());
}

#[test]
fn a_minimum_of_one_is_a_warning_that_delays_no_restart() {
    let sample = healthy().with_topic("loose", &[1]).sample();
    assert!(text(&sample).starts_with("Warning: One lost disk can lose messages of topic loose"));
    assert!(text(&sample).ends_with("topics alter loose -b host:1 --config min.insync.replicas=2"));
    assert!(report(&sample).clients_work.unwrap() && sample.can_stop_node());
    assert_eq!(sample.visible_to(Permissions { topic: &|name| name == "a", ..EVERYTHING }).problems, []);
}

#[test]
fn three_brokers_advise_a_third_replica_for_a_topic_that_needs_both_of_two() {
    let mut sample = Sample::clone(&healthy().sample());
    assert!(report(&sample).advice.is_empty());
    std::sync::Arc::make_mut(&mut sample.topics[1]).partitions[0].replicas = 2;
    let advice = report(&sample).advice.concat();
    assert!(advice.starts_with("Topic b needs both") && advice.ends_with("--min-replicas 3 --execute"), "{advice}");
}

#[test]
fn two_dead_nodes_are_one_critical_problem_although_the_metadata_shows_only_the_first() {
    let mut cluster = healthy();
    cluster.down.insert(2);
    for it in cluster.topics.values_mut().flat_map(|topic| &mut topic.partitions) {
        it.in_sync = vec![1, 3];
    }
    cluster.partition("a", 1).leader = Some(3);
    assert!(text(&cluster.sample()).contains("Producers and consumers work."));
    cluster.silent.insert(3);
    cluster.contact = Contact {
        quorum: Quorum::Absent(vec![(1, true), (2, false), (3, false)]),
        unreachable: vec![3],
        ..Contact::default()
    };
    let sample = cluster.after(5);
    assert_eq!(
        text(&sample),
        "Critical: No active controller answers, and 4 partitions do not work. Controllers that answer: 1 of 3. The cluster needs 2. \
         No controller can replace the missing brokers, so messages with `acks=all` fail, and consumers get no new messages. \
         Start the nodes 2, 3. If they run, check their logs and the network. \
         If half or more of the controllers have lost their disks for good, see `yeoul storage recover-quorum --help`."
    );
    let states: Vec<_> = report(&sample).nodes.iter().map(|node| node.state).collect();
    assert_eq!(states, [NodeState::Running, NodeState::Down, NodeState::Unreachable]);
    assert!(!report(&sample).clients_work.unwrap() && !sample.can_stop_node());
    assert_eq!((sample.topic("a").unwrap().messages, sample.topic("a").unwrap().size_bytes), (None, None));
    assert_eq!((sample.topic("b").unwrap().messages, sample.totals.traffic), (Some(864_005), None));
    cluster.broker(1).condition.is_isolated = true;
    assert!(text(&cluster.after(5)).contains("If only broker 1 is cut off"));
}

#[test]
fn clients_work_without_separate_controllers() {
    let mut cluster = healthy();
    cluster.contact.quorum = active(&[(4, true), (5, true), (6, false)]);
    let sample = cluster.sample();
    assert!(text(&sample).starts_with("Warning: Controller 6 is down or behind. 2 of 3") && !sample.can_stop_node());
    cluster.contact.quorum = Quorum::Absent(vec![(4, true), (5, false), (6, false)]);
    cluster.broker(3).condition.is_isolated = true;
    let sample = cluster.sample();
    assert!(text(&sample).contains("Running producers and consumers work") && !text(&sample).contains("cut off"));
    assert!(report(&sample).clients_work.unwrap() && report(&sample).nodes.len() == 6);
    let restricted = sample.visible_to(Permissions { cluster: false, ..EVERYTHING });
    assert!(text(&restricted).contains("Start the controllers.") && report(&restricted).nodes.len() == 3);
}

#[test]
fn a_cluster_with_a_recovering_controller_cannot_spare_a_node() {
    let mut cluster = healthy();
    cluster.broker(2).condition.is_recovering_controller = true;
    let sample = cluster.sample();
    assert!(text(&sample).starts_with("Warning: Controller 2 does not vote yet") && !sample.can_stop_node());
}

#[test]
fn a_silent_broker_stalls_its_partitions_only_if_it_accepts_no_connection() {
    let mut cluster = healthy();
    cluster.partition("b", 0).in_sync = vec![1, 2];
    cluster.silent.insert(3);
    assert!(cluster.sample().problems.is_empty() && report(&cluster.sample()).clients_work.unwrap());
    cluster.contact.unreachable = vec![3];
    let sample = cluster.sample();
    assert_eq!(sample.problems, [Problem::BrokersUnreachable { brokers: vec![3], partitions: 3 }]);
    assert!(!report(&sample).clients_work.unwrap() && report(&tenant(&sample, "b")).clients_work.unwrap());
}

#[test]
fn only_a_lost_partition_gets_the_command_to_discard_its_messages() {
    let mut cluster = healthy();
    cluster.partition("a", 2).leader = None;
    assert!(!text(&cluster.sample()).contains("--election-type unclean"));
    cluster.partition("a", 2).in_sync.clear();
    let command = "yeoul leader-election -b host:1 --election-type unclean --topic a --partition 2";
    assert!(text(&cluster.sample()).ends_with(command));
}

#[test]
fn a_hanging_disk_stops_clients_while_its_broker_leads() {
    let mut cluster = healthy();
    cluster.broker(3).condition.has_hanging_disk = true;
    let sample = cluster.sample();
    assert!(text(&sample).starts_with("Critical: A disk of broker 3 hangs") && !report(&sample).clients_work.unwrap());
    cluster.partition("a", 2).leader = Some(1);
    assert!(report(&cluster.sample()).clients_work.unwrap() && !cluster.sample().can_stop_node());
}

#[test]
fn a_rolling_upgrade_waits_for_a_busy_broker_but_not_for_the_reading_of_another_version() {
    let mut cluster = healthy();
    cluster.silent.insert(2);
    assert!(!cluster.sample().can_stop_node());

    cluster.contact.other_versions = vec![2];
    assert!(cluster.sample().can_stop_node());
}

#[test]
fn the_faults_of_a_broker_are_one_problem_for_each_kind_and_name_only_visible_topics() {
    use Fault::*;
    for fault in [
        KeepsRecords,
        SavedRecords,
        SlowFollower,
        LeaderLackedRecords,
        LeaderUnreachable,
        LeaderUnfit,
        Damaged,
        DamagedEverywhere,
        WasDamaged,
        UnusableLeader,
        UnusableFollower,
        DeadLettersFail,
        LoadingLeader,
        LoadingFollower,
        LostIndex,
        StuckIndex,
        NearlyFullIndex,
        StuckExpiry,
        Unknown,
    ] {
        let mut cluster = healthy();
        let of = |topic: &str, partition| ReplicaFault {
            fault,
            broker: 3,
            topic: topic.into(),
            partition,
            path: None,
            offset: None,
        };
        cluster.broker(1).condition.faults = vec![of("a", 0), of("b", 0)];
        cluster.broker(2).condition.faults = vec![of("a", 1), of("a", 0)];
        let sample = cluster.sample();
        assert!(text(&sample).contains("This affects 3 partitions, such as partition 0 of a."));
        assert!(text(&only_topic(&sample, "b")).contains("This affects partition 0 of b."));
        let hidden = Vec::from_iter(fault.stops_clients().then_some(Problem::HiddenFailure));
        assert_eq!(sample.visible_to(Permissions { cluster: false, ..EVERYTHING }).problems, hidden);
    }
}

#[test]
fn clients_fail_if_a_leader_has_no_log_or_a_silent_leader_has_too_few_replicas() {
    for (fault, works) in
        [(Fault::UnusableLeader, false), (Fault::UnusableFollower, true), (Fault::DamagedEverywhere, false)]
    {
        let mut cluster = healthy();
        cluster.broker(1).condition.faults =
            vec![ReplicaFault { fault, broker: 1, topic: "a".into(), partition: 0, path: None, offset: None }];
        assert_eq!(report(&cluster.sample()).clients_work.unwrap(), works);
    }
    let mut cluster = healthy();
    cluster.partition("a", 2).in_sync = vec![3];
    cluster.silent.insert(3);
    assert!(!report(&cluster.sample()).clients_work.unwrap());
}

#[test]
fn a_cluster_with_a_controller_that_is_no_voter_cannot_spare_a_node() {
    let mut cluster = healthy();
    cluster.broker(2).condition.is_observing_controller = true;
    let sample = cluster.sample();
    assert!(text(&sample).starts_with("Warning: Controller 2 is no voter") && !sample.can_stop_node());
}

#[test]
fn the_backup_is_as_old_as_its_oldest_partition_and_unknown_if_any_is_unknown() {
    assert_eq!(healthy().sample().backup(), None);
    let mut cluster = Cluster::new().with_topic("backed-up", &[0, 0]);
    let lag_ms = |cluster: &mut Cluster| cluster.sample().backup().unwrap().lag_ms;
    cluster.partition("backed-up", 0).log.extent.backup_lag_ms = Some(0);
    assert_eq!(lag_ms(&mut cluster), None);
    cluster.partition("backed-up", 1).log.extent.backup_lag_ms = Some(900_000);
    assert_eq!(lag_ms(&mut cluster), Some(900_000));
    assert!(text(&cluster.sample()).contains("The backup of backed-up is 15"));
    cluster.silent.insert(1);
    assert_eq!(lag_ms(&mut cluster), None);
}

#[test]
fn the_report_names_the_partition_that_delays_the_point_also_if_no_topic_is_backed_up() {
    let mut cluster = healthy();
    assert_eq!(report(&cluster.sample()).point, None);

    let point = PointStatus { age_ms: Some(90_000), delayed_by: Some(("a".to_owned(), 2)), ..Default::default() };
    cluster.broker(2).condition.point = Some(point);
    let report = report(&cluster.sample());
    assert_eq!(report.backup, None);
    assert_eq!(report.point.unwrap().summary()[1].to_string(), "Partition 2 of a delays it.");
}

#[test]
fn the_point_of_a_backup_is_unknown_if_no_broker_reports_it() {
    let point = Cluster::new().with_topic("backed-up", &[0]).sample().point().unwrap();
    assert_eq!((point.age_ms, point.is_late), (None, None));
}

#[test]
fn a_view_without_topics_never_hides_an_outage() {
    let mut cluster = healthy();
    assert_eq!(tenant(&cluster.sample(), "absent").clients_work, None);
    cluster.partition("a", 2).leader = None;
    let monitor = only_topic(&cluster.sample(), "absent");
    assert_eq!(monitor.clients_work, Some(false));
    assert_eq!(monitor.problems, [Problem::HiddenFailure]);
}

#[test]
fn a_schema_topic_with_retention_gets_a_complete_command() {
    let command = "yeoul topics alter _schemas -b host:1 --config cleanup.policy=compact";
    assert!(text(&healthy().with_topic("_schemas", &[0]).sample()).ends_with(command));
}
