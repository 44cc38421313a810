//! The causes of lag that need more than offsets and rates.

use super::*;

const BACKOFF: &str = "yeoul.share.retry.backoff.ms=1000,10000,60000";

/// Returns a cluster whose only group is ten minutes behind, and reads these messages a second of 20.
fn behind(read_rate: i64) -> Cluster {
    Cluster::new().with_topic("a", &[20]).with_group("g", "a", &[("app", 600, read_rate)])
}

fn diagnosis(sample: &Sample) -> Option<Diagnosis> {
    sample.diagnosis(&sample.groups[0])
}

fn without_details(sample: &Arc<Sample>) -> Option<Diagnosis> {
    diagnosis(&sample.visible_to(Permissions { detail: &|_| false, ..EVERYTHING }))
}

fn cause(sample: &Sample) -> String {
    sample.advice(&sample.groups[0], &[]).cause.map(|cause| cause.to_string()).unwrap_or_default()
}

fn commands(sample: &Sample) -> String {
    let advice = sample.advice(&sample.groups[0], &[]);
    let steps = [advice.steps, advice.alternatives.concat()].concat();
    steps.iter().filter_map(|step| Some(step.command.as_ref()?.to_string())).collect()
}

fn obstacles(cluster: &mut Cluster) -> &mut Obstacles {
    cluster.groups[0].obstacles.get_or_insert_default()
}

/// Lets a member drop out in each of these minutes.
fn after_dropouts(mut cluster: Cluster, minutes: usize, exceeds_poll_interval: bool) -> Option<Diagnosis> {
    cluster.sample();
    for _ in 0..minutes {
        let event = Rebalance { at_ms: cluster.after(60).at_ms, ..Rebalance::default() };
        obstacles(&mut cluster).setbacks.dropouts.push(Dropout { event, exceeds_poll_interval, ..Dropout::default() });
    }
    diagnosis(&cluster.after(5))
}

#[test]
fn members_that_crash_at_the_same_offset_show_a_failing_record_even_between_restarts() {
    let mut cluster = behind(0);
    cluster.groups[0].members.clear();
    assert!(matches!(after_dropouts(cluster, 3, false), Some(Diagnosis::FailingRecord { dropouts: 3, .. })));
    assert!(matches!(after_dropouts(behind(0), 2, false), Some(Diagnosis::StalledMember { .. })));
}

#[test]
fn no_record_is_blamed_if_the_offset_advances_or_the_members_poll_too_late() {
    for (read_rate, is_late) in [(5, false), (0, true)] {
        let found = after_dropouts(behind(read_rate), 3, is_late);
        assert!(
            matches!(found, Some(Diagnosis::RebalanceLoop { exceeds_poll_interval, .. }) if exceeds_poll_interval == is_late)
        );
    }
}

#[test]
fn no_member_is_blamed_for_an_open_transaction() {
    let mut cluster = behind(0);
    cluster.forced_lookup = Some(Lookup::Message { timestamp: START_MS - HOUR_MS, offset: 7, open_producer: Some(9) });
    assert!(matches!(diagnosis(&cluster.after_minutes(2)), Some(Diagnosis::OpenTransaction { expires_ms: None, .. })));
    cluster.transaction =
        Some(Transaction { id: Some("pay".to_owned()), since_ms: cluster.now_ms, timeout_ms: 60_000 });
    assert_eq!(diagnosis(&cluster.after(5)), Some(Diagnosis::Measuring));
    let id = |found| match found {
        Some(Diagnosis::OpenTransaction { transactional_id, .. }) => transactional_id,
        other => panic!("{other:?}"),
    };
    let sample = cluster.after(10);
    assert_eq!((id(diagnosis(&sample)).as_deref(), id(without_details(&sample))), (Some("pay"), None));
    cluster.forced_lookup = None;
    assert!(matches!(diagnosis(&cluster.after(5)), Some(Diagnosis::StalledMember { .. })));
}

#[test]
fn a_rewind_explains_the_lag_until_the_group_has_repeated_its_messages() {
    let mut cluster = behind(10);
    let to_offset = cluster.groups[0].commits[0].1[0].offset;
    let partitions =
        vec![RewoundPartition { topic: "a".into(), partition: 0, from_offset: to_offset + 1_000, to_offset }];
    obstacles(&mut cluster).setbacks.rewind = Some(Rewind { at_ms: START_MS, partitions, ..Rewind::default() });
    assert!(matches!(
        diagnosis(&cluster.after_minutes(1)),
        Some(Diagnosis::Rewind { messages: 1_000, messages_left: 400, .. })
    ));
    assert!(matches!(diagnosis(&cluster.after(60)), Some(Diagnosis::TooSlow { .. })));
}

#[test]
fn a_withheld_partition_is_the_cause_only_if_no_other_partition_is_behind() {
    let found = |parent_lag_seconds, parent_read_rate| {
        let partitions = [("app", parent_lag_seconds, parent_read_rate), ("app", 600, 0)];
        let mut cluster = Cluster::new().with_topic("a", &[20, 20]).with_group("g", "a", &partitions);
        cluster.groups[0].members[0].assignment[0].1.pop();
        obstacles(&mut cluster).withheld =
            vec![WithheldPartition { topic: "a".into(), partition: 1, parent: Some((0, START_MS)) }];
        diagnosis(&cluster.after_minutes(2))
    };
    assert!(matches!(found(0, 20), Some(Diagnosis::Withheld { partition: 1, waits_for_partition: Some(0), .. })));
    assert!(matches!(found(100, 0), Some(Diagnosis::StalledMember { partition: 0, .. })));
}

#[test]
fn the_broker_is_blamed_if_it_delays_a_member_for_half_of_the_time() {
    let sample = |throttled_ms, disk_ms| {
        let mut cluster = behind(5);
        let client = Client { client_id: "app".to_owned(), host: String::new() };
        let quota = Some(Quota::default());
        cluster.broker(1).delays = vec![FetchDelay { client, period_ms: 60_000, throttled_ms, disk_ms, quota }];
        cluster.partition("a", 0).log.memory_offset = i64::MAX;
        cluster.after_minutes(1)
    };
    assert!(matches!(diagnosis(&sample(29_000, 29_000)), Some(Diagnosis::TooSlow { .. })));
    assert!(matches!(diagnosis(&sample(0, 30_000)), Some(Diagnosis::SlowDisk { broker: 1, .. })));
    assert!(matches!(diagnosis(&sample(30_000, 0)), Some(Diagnosis::Throttled { quota: Some(_), .. })));
    assert!(matches!(without_details(&sample(30_000, 0)), Some(Diagnosis::Throttled { quota: None, .. })));
}

#[test]
fn only_a_viewer_who_may_read_the_topic_sees_its_hot_key() {
    let partitions = [("app-1", 600, 20), ("app-2", 0, 1)];
    let sample = Cluster::new().with_topic("a", &[100, 1]).with_group("g", "a", &partitions).after_minutes(2);
    let key = |found| match found {
        Some(Diagnosis::HotPartition { key, .. }) => key,
        other => panic!("{other:?}"),
    };
    let hot = HotKey { key: Some("big".to_owned()), messages: 2, counted: 4 };
    assert_eq!(key(without_details(&sample)), Some(HotKey { key: None, ..hot.clone() }));
    assert_eq!(key(diagnosis(&sample)), Some(hot));
}

#[test]
fn a_member_that_commits_after_batches_of_four_minutes_is_slow_and_not_stalled() {
    let mut cluster = behind(0);
    cluster.sample();
    for second in (5..=720).step_by(5) {
        cluster.pass(5);
        if second % 240 == 0 {
            let commit = &mut cluster.groups[0].commits[0].1[0];
            commit.offset += 480;
            commit.at_ms = cluster.now_ms;
        }
        let found = diagnosis(&cluster.sample());
        assert!(
            second < 240 || matches!(found, Some(Diagnosis::TooSlow { member_per_second: 2.0, .. })),
            "{second}: {found:?}"
        );
    }
}

#[test]
fn the_offset_to_skip_is_that_of_the_next_message_and_not_of_a_marker() {
    let mut cluster = behind(0);
    let offset = cluster.groups[0].commits[0].1[0].offset + 1;
    cluster.forced_lookup = Some(Lookup::Message { timestamp: START_MS - HOUR_MS, offset, open_producer: None });
    let found = diagnosis(&cluster.after_minutes(2));
    assert!(matches!(found, Some(Diagnosis::StalledMember { offset: Some(named), .. }) if named == offset));
}

#[test]
fn a_skip_is_not_consumption() {
    let mut cluster = behind(0);
    cluster.after_minutes(2);
    let commit = &mut cluster.groups[0].commits[0].1[0];
    commit.offset += 1;
    commit.at_ms = cluster.now_ms;
    let skip = Skip { topic: "a".to_owned(), to_offset: commit.offset, ..Skip::default() };
    obstacles(&mut cluster).skips = vec![skip];
    assert_eq!(diagnosis(&cluster.after(5)), Some(Diagnosis::Measuring));
    assert!(matches!(diagnosis(&cluster.after(60)), Some(Diagnosis::StalledMember { .. })));
}

#[test]
fn a_loop_is_found_before_the_first_commit() {
    let mut cluster = behind(0);
    cluster.groups[0].commits[0].1.clear();
    assert!(matches!(after_dropouts(cluster, 3, true), Some(Diagnosis::RebalanceLoop { .. })));
}

#[test]
fn a_stuck_consumer_that_assigns_its_own_partition_is_neither_absent_nor_slow() {
    let sample =
        Cluster::new().with_topic("a", &[20, 20]).with_group("g", "a", &[("", 0, 20), ("", 600, 0)]).after_minutes(2);
    assert!(matches!(diagnosis(&sample), Some(Diagnosis::StuckPartition { member: None, partition: 1, .. })));
}

#[test]
fn a_group_does_not_keep_up_while_a_member_has_never_committed() {
    let mut cluster = Cluster::new().with_topic("a", &[20, 20]).with_group("g", "a", &[("app", 0, 20), ("hung", 0, 0)]);
    cluster.groups[0].commits[0].1.pop();
    cluster.partition("a", 1).log.extent.last_append_ms = Some(START_MS + 2);
    assert_eq!(verdict(&cluster.after(5)), (None, String::new(), 0));
    cluster.partition("a", 1).rate = 0;
    let sample = cluster.after_minutes(2);
    assert_eq!(headline(&sample), "The lag of g is unknown");
    assert_eq!(verdict(&sample), (None, "no first commit".to_owned(), 1));
}

fn listed(sample: &Sample) -> advice::GroupLag {
    sample.lag_report(&Default::default(), sample.at_ms).unwrap().groups.remove(0)
}

/// Returns the lag and the cause in the list, and the number of problems.
fn verdict(sample: &Sample) -> (Option<u64>, String, usize) {
    let group = listed(sample);
    (group.lag, group.cause.unwrap_or_default(), sample.problems.len())
}

#[test]
fn the_first_report_does_not_approve_an_offset_beyond_the_end() {
    let mut cluster = Cluster::new().with_topic("a", &[20]).with_group("g", "a", &[("app", -600, 0)]);
    assert!(listed(&cluster.sample()).is_measuring);
    let group = listed(&cluster.after(5));
    assert_eq!((group.is_measuring, group.cause.as_deref()), (false, Some("offset beyond the end")));
    assert_eq!((group.lag, group.lag_ms), (None, None));
}

#[test]
fn a_transaction_marker_is_no_reason_to_start_an_application() {
    let mut cluster = Cluster::new().with_topic("a", &[0]).with_group("g", "a", &[("", 0, 0)]);
    cluster.partition("a", 0).log.extent.next_offset = 1;
    cluster.forced_lookup = Some(Lookup::NoMessage);
    assert_eq!(verdict(&cluster.after_minutes(1)), (Some(1), String::new(), 0));
}

/// Returns a group that keeps up in partition 0. Partition 1 has only old messages, and no commit.
fn with_idle_partition() -> Cluster {
    let mut cluster = Cluster::new().with_topic("a", &[20, 20]).with_group("g", "a", &[("app", 0, 20), ("app", 0, 0)]);
    cluster.groups[0].protocol_type = "consumer".into();
    cluster.groups[0].commits[0].1.pop();
    cluster.partition("a", 1).rate = 0;
    cluster
}

#[test]
fn an_idle_partition_needs_no_commit_while_it_has_a_member_even_if_it_moves() {
    let mut cluster = with_idle_partition();
    cluster.after_minutes(1);
    cluster.partition("a", 1).log.extent.last_append_ms = Some(cluster.now_ms);
    assert_eq!(verdict(&cluster.after_minutes(3)), (Some(0), String::new(), 0));
    cluster.groups[0].members.clear();
    cluster.read_rates.clear();
    assert_eq!(verdict(&cluster.after(5)), (None, "no members".to_owned(), 0));
}

#[test]
fn members_that_fail_before_a_first_commit_have_one_verdict_in_all_states() {
    for (state, commits) in [("Stable", 1), ("Empty", 1), ("PreparingRebalance", 1), ("Empty", 0)] {
        let mut cluster = with_idle_partition();
        let event = Rebalance { at_ms: START_MS, ..Rebalance::default() };
        let dropout = Dropout { event, topics: vec!["a".to_owned()], ..Dropout::default() };
        obstacles(&mut cluster).setbacks.dropouts = vec![dropout; 3];
        let group = &mut cluster.groups[0];
        group.state = state.into();
        group.commits.truncate(commits);
        match state {
            "Stable" => {}
            "Empty" => group.members.clear(),
            _ => group.members[0].assignment.clear(),
        }
        assert_eq!(verdict(&cluster.sample()), (None, "rebalance loop".to_owned(), 1), "{state}");
    }
}

#[test]
fn a_member_is_not_blamed_for_the_time_before_it_had_the_partition() {
    for (read_rate, later_cause) in [(0, "stalled member"), (90, "")] {
        let mut cluster = behind(0);
        cluster.after_minutes(15);
        cluster.groups[0].members[0].member.member_id = "successor".to_owned();
        cluster.groups[0].members[0].member.joined_ms = Some(cluster.now_ms);
        let (_, early_cause, problems) = verdict(&cluster.after_minutes(1));
        assert_eq!((&*early_cause, problems), ("measuring", 0));
        cluster.read_rates[0][0] = read_rate;
        assert_eq!(cause(&cluster.after(1)), "measuring");
        assert_eq!(cause(&cluster.after(29)), later_cause);
    }
}

#[test]
fn a_first_commit_during_a_slow_sample_ends_the_patience_with_its_member() {
    let mut cluster = behind(0);
    let members = std::mem::take(&mut cluster.groups[0].members);
    cluster.after(1);
    cluster.groups[0].members = members;
    assert_eq!(cause(&cluster.after(20)), "stalled member");
}

#[test]
fn a_rebalance_is_a_cause_only_after_a_minute() {
    for mut cluster in [behind(0), with_idle_partition()] {
        cluster.groups[0].state = "PreparingRebalance".into();
        cluster.groups[0].state_since_ms = Some(START_MS);
        assert_eq!([5, 60].map(|seconds| cause(&cluster.after(seconds))), ["", "rebalancing"]);
    }
}

#[test]
fn the_lag_of_a_stuck_group_does_not_shrink_with_its_other_partitions() {
    let partitions = [("app", 600, 60), ("hung", 600, 0)];
    let sample = Cluster::new().with_topic("a", &[20, 20]).with_group("g", "a", &partitions).after_minutes(2);
    assert_eq!((&*cause(&sample), listed(&sample).trend), ("stalled member", Trend::Growing));
}

#[test]
fn a_collision_names_no_hidden_topic() {
    let mut cluster = behind(0).with_topic("secret", &[0]);
    let side = Side { topics: vec!["secret".to_owned()], ..Side::default() };
    cluster.groups[0].collision = Some(Box::new(GroupIdCollision::new(CollisionKind::Topics, Side::default(), side)));
    assert!(!format!("{:?}", only_topic(&cluster.sample(), "a").groups).contains("secret"));
}

#[test]
fn crashes_at_the_same_offset_are_not_blamed_on_the_record_alone() {
    let mut cluster = behind(0);
    cluster.after_minutes(2);
    let dropout = Dropout { event: Rebalance { at_ms: cluster.now_ms, ..Rebalance::default() }, ..Dropout::default() };
    obstacles(&mut cluster).setbacks.dropouts = vec![dropout; 3];
    assert_eq!(cause(&cluster.after(5)), "failing record or crash");
}

#[test]
fn a_member_with_a_foreign_partition_is_not_stalled_during_the_grace_period() {
    for (kind, expected) in [
        (CollisionKind::ForeignAssignment, "second application or deployment"),
        (CollisionKind::Topics, "stalled member"),
    ] {
        let mut cluster = behind(0);
        let note =
            GroupIdCollision { is_warning: false, ..GroupIdCollision::new(kind, Side::default(), Side::default()) };
        cluster.groups[0].collision = Some(Box::new(note));
        let sample = cluster.after_minutes(2);
        assert_eq!(
            (&*cause(&sample), commands(&sample).contains("groups skip")),
            (expected, kind == CollisionKind::Topics)
        );
    }
}

#[test]
fn a_commit_of_the_last_offset_is_not_a_failing_record_and_hides_no_other_cause() {
    for (other, expected) in [(("app", 0, 20), "last record uncommitted"), (("other", 100, 0), "stalled member")] {
        let mut cluster = Cluster::new().with_topic("a", &[1, 20]).with_group("g", "a", &[("app", 1, 0), other]);
        cluster.partition("a", 0).rate = 0;
        cluster.forced_lookup = Some(message(START_MS - HOUR_MS));
        assert_eq!(cause(&cluster.after_minutes(2)), expected);
    }
}

#[test]
fn a_deleted_offset_that_blocks_a_new_partition_needs_a_reset_and_no_skip() {
    let mut cluster = behind(0);
    cluster.partition("a", 0).log.extent.first_offset = cluster.groups[0].commits[0].1[0].offset + 50;
    obstacles(&mut cluster).withheld =
        vec![WithheldPartition { topic: "a".into(), partition: 1, parent: Some((0, START_MS)) }];
    let sample = cluster.after_minutes(2);
    assert_eq!(cause(&sample), "deleted offset");
    assert!(commands(&sample).contains("reset-offsets") && !commands(&sample).contains("groups skip"));
    let evidence = sample.advice(&sample.groups[0], &[]).evidence;
    assert!(evidence.iter().any(|line| line.to_string().contains("partition 1 stays withheld")));
}

#[test]
fn more_members_do_not_help_an_ordered_share_group_if_a_key_exceeds_a_member() {
    // The most frequent key has half of the 20 messages a second.
    for (orders_keys, read_rate, expected) in [(true, 8, "hot key"), (true, 12, "too slow"), (false, 8, "too slow")] {
        let mut cluster = behind(read_rate);
        cluster.groups[0].group_type = GroupType::Share;
        obstacles(&mut cluster).orders_keys = orders_keys;
        assert_eq!(cause(&cluster.after_minutes(2)), expected);
    }
}

#[test]
fn withheld_partitions_that_leave_members_idle_have_a_remedy() {
    let partitions = [("app", 0, 20), ("app", 0, 20), ("app", 600, 0), ("idle", 600, 0)];
    let mut cluster = Cluster::new().with_topic("a", &[20; 4]).with_group("g", "a", &partitions);
    for member in cluster.groups[0].members.iter_mut() {
        member.assignment[0].1.retain(|number| *number < 2);
    }
    let withheld =
        |partition| WithheldPartition { topic: "a".into(), partition, parent: Some((partition - 2, START_MS)) };
    obstacles(&mut cluster).withheld = vec![withheld(2), withheld(3)];
    let sample = cluster.after_minutes(2);
    assert!(sample.advice(&sample.groups[0], &[]).steps[0].text.to_string().ends_with("run 4 members."));
}

#[test]
fn kafka_streams_gets_no_advice_to_skip_while_it_runs() {
    let mut cluster = behind(0);
    obstacles(&mut cluster).is_streams = true;
    assert!(!commands(&cluster.after_minutes(2)).contains("groups skip"));
}

fn headline(sample: &Sample) -> String {
    sample.advice(&sample.groups[0], &[]).headline.to_string()
}

#[test]
fn a_slow_group_falls_behind_in_its_first_minute() {
    let mut cluster = Cluster::new().with_topic("a", &[24]).with_group("g", "a", &[("app", 0, 6)]);
    cluster.sample();
    assert_eq!(headline(&cluster.after(20)), "g falls behind");
}

#[test]
fn an_old_timestamp_counts_only_after_the_commit_is_overdue() {
    let mut cluster = Cluster::new().with_topic("a", &[1]).with_group("g", "a", &[("app", 0, 0)]);
    cluster.sample();
    cluster.forced_lookup = Some(message(START_MS - 3 * HOUR_MS));
    assert_eq!(headline(&cluster.after(60)), "g keeps up");
    assert_eq!(cause(&cluster.after(15)), "stalled member");
}

#[test]
fn a_reader_without_membership_has_a_quarter_of_an_hour_for_its_commit() {
    let mut cluster = Cluster::new().with_topic("a", &[20]).with_group("g", "a", &[("", 0, 0)]);
    cluster.partition("a", 0).log.read_source = ReadSource::Tail;
    let sample = cluster.after_minutes(14);
    assert!(cause(&sample).is_empty() && sample.problems.is_empty());
    assert_eq!(cause(&cluster.after_minutes(2)), "no members");
}

#[test]
fn a_reader_without_membership_that_stops_hours_behind_is_a_problem_after_two_minutes() {
    let mut cluster = Cluster::new().with_topic("a", &[20]).with_group("g", "a", &[("", 3 * 3_600, 0)]);
    cluster.partition("a", 0).log.read_source = ReadSource::Tail;
    assert_eq!(cluster.after_minutes(1).problems, []);
    let sample = cluster.after_minutes(1);
    assert_eq!((&*cause(&sample), sample.problems.len()), ("no members", 1));
}

#[test]
fn the_command_for_more_partitions_matches_no_other_topic() {
    let mut cluster = Cluster::new().with_topic("a.b", &[20]).with_group("g", "a.b", &[("app", 600, 6)]);
    cluster.sample();
    cluster.after(10);
    assert!(commands(&cluster.after(50)).contains("topics alter a.b --partitions"));
}

#[test]
fn more_partitions_are_the_first_remedy_and_get_a_command_after_a_minute_of_evidence() {
    let mut cluster = behind(6);
    cluster.sample();
    let early = cluster.after(10);
    assert!(cause(&early) == "too slow" && !commands(&early).contains("--partitions"));
    assert_eq!(listed(&early).remedy.unwrap(), "add partitions");
    let all = commands(&cluster.after(50));
    assert!(all.starts_with("yeoul topics alter a --partitions 4 --keep-key-order") && !all.contains("--dry-run"));
    assert!(all.contains("groups alter g-shared --config yeoul.share.order=key") && all.contains("topic.name=dead.a"));
}

#[test]
fn the_drops_on_all_leaders_are_a_problem_for_those_who_see_the_topic() {
    let mut cluster = Cluster::new().with_topic("a", &[20]).with_group("g", "a", &[("app", 0, 20)]);
    let drops = Drops { group: "g".into(), topic_id: cluster.topic("a").id, messages: 4, last_ms: START_MS };
    for id in [2, 3] {
        cluster.broker(id).drops = vec![drops.clone()];
    }
    let sample = cluster.sample();
    assert_eq!(headline(&sample), "g dropped 8 messages of a");
    assert_eq!(verdict(&sample), (Some(0), "dropped messages".to_owned(), 1));
    assert!(commands(&sample).contains("topics create") && only_topic(&sample, "b").problems.is_empty());

    let mut without_prefix = Sample::clone(&sample);
    without_prefix.clues.dead_letters.prefix.clear();
    assert!(commands(&without_prefix).contains("topic.name=dlq.a"));

    assert!(commands(&sample).starts_with(&format!("yeoul groups alter g --config {BACKOFF}")));
    obstacles(&mut cluster).has_backoff = true;

    let mut cluster = cluster.with_topic("dead.a", &[0]);
    assert!(commands(&cluster.sample()).starts_with("yeoul topics alter dead.a"));
    obstacles(&mut cluster).has_dead_letters = true;
    assert_eq!(commands(&cluster.sample()).trim(), "yeoul share-groups reset-offsets g --topic a --to-earliest");
}

#[test]
fn drops_hide_no_coming_loss() {
    for retention_ms in [HOUR_MS, 3 * DAY_MS] {
        let mut cluster = behind(0);
        cluster.topic("a").retention_ms = Some(retention_ms);
        let drops = Drops { group: "g".into(), topic_id: cluster.topic("a").id, messages: 4, last_ms: START_MS };
        cluster.broker(2).drops = vec![drops];
        let sample = cluster.after_minutes(10);
        assert!(matches!(sample.problems_by_group()["g"], Problem::LosesMessages { .. }));
        assert_eq!(commands(&sample).contains("retention.ms"), retention_ms == HOUR_MS);
    }
}

/// Returns a slow share group with a back-off. Its partitions are 12,000 messages behind, on the brokers 1 and 2.
fn retrying() -> Cluster {
    let mut cluster = Cluster::new().with_topic("a", &[20, 20]).with_group("g", "a", &[("app", 600, 8); 2]);
    cluster.groups[0].group_type = GroupType::Share;
    obstacles(&mut cluster).has_backoff = true;
    cluster
}

fn report_waits(cluster: &mut Cluster, broker: i32, partition: i32, messages: u64, is_blocking: bool) {
    let waits = Waits { topic_id: cluster.topic("a").id, partition, messages, is_blocking, failing: None };
    cluster.broker(broker).waits = vec![("g".into(), vec![waits])];
}

fn evidence(sample: &Sample) -> String {
    sample.advice(&sample.groups[0], &[]).evidence.iter().map(ToString::to_string).collect()
}

#[test]
fn the_waiting_messages_are_the_sum_of_all_leaders_or_unknown() {
    let mut cluster = retrying();
    report_waits(&mut cluster, 1, 0, 3, false);
    // Broker 3 no longer leads the partition.
    report_waits(&mut cluster, 3, 1, 100, false);
    let sample = cluster.sample();
    assert_eq!(listed(&sample).waiting, None);
    assert!(evidence(&sample).ends_with("wait for a retry is unknown."));

    report_waits(&mut cluster, 2, 1, 4, false);
    let sample = cluster.sample();
    assert_eq!(listed(&sample).waiting, Some(7));
    assert!(evidence(&sample).ends_with("7 failed messages wait for their retry."));
    assert_eq!(listed(&only_topic(&sample, "b")).waiting, Some(0));
    assert_eq!(listed(&behind(8).sample()).waiting, Some(0));
}

#[test]
fn more_members_do_not_help_if_waiting_messages_block_a_partition() {
    for (orders_keys, messages, is_blocking, expected, fact) in [
        (false, 1_900, true, "waiting retries", "fill the limit of locks"),
        (true, 1, true, "waiting retries", "blocks its key"),
        (false, 1_900, false, "too slow", "1,900 failed messages wait"),
        (false, 1, false, "too slow", "1 failed message waits"),
    ] {
        let mut cluster = retrying();
        obstacles(&mut cluster).orders_keys = orders_keys;
        report_waits(&mut cluster, 1, 0, messages, is_blocking);
        report_waits(&mut cluster, 2, 1, 0, false);

        let sample = cluster.after_minutes(2);
        assert_eq!(cause(&sample), expected);
        assert!(evidence(&sample).contains(fact), "{}", evidence(&sample));
    }
}

#[test]
fn a_lag_of_waiting_messages_is_the_cause_unless_another_partition_is_slow() {
    for (other_waiting, expected) in [(10_000, "waiting retries"), (0, "too slow")] {
        let mut cluster = retrying();
        report_waits(&mut cluster, 1, 0, other_waiting, false);
        report_waits(&mut cluster, 2, 1, 10_000, false);
        assert_eq!(cause(&cluster.after_minutes(2)), expected);
    }
}

#[test]
fn a_message_that_keeps_failing_is_a_problem_with_its_position_and_the_way_on() {
    for (has_limit, stops_partition) in [(true, false), (false, false), (false, true)] {
        let mut cluster = retrying();
        report_waits(&mut cluster, 2, 1, 1, false);
        let failing = crate::Failing { offset: 77, deliveries: 9, messages: 1, has_limit, stops_partition };
        cluster.broker(2).waits[0].1[0].failing = Some(failing);
        let reading = cluster.reading(2);
        assert_eq!(through_json(&reading), reading);

        let sample = cluster.after_minutes(2);
        let problem = sample.problems.iter().find(|it| matches!(it, Problem::FailingMessage { .. })).unwrap();
        assert!(matches!(problem, Problem::FailingMessage { partition: 1, offset: 77, deliveries: 9, .. }));
        assert_eq!(problem.severity() == crate::Severity::Critical, stops_partition);
        assert!(evidence(&sample).contains("offset 77 of partition 1 has failed 9 deliveries"));
        assert_eq!(commands(&sample).contains("errors.deadletterqueue.topic.name"), !has_limit);
        assert!(only_topic(&sample, "b").problems.is_empty());
    }
}
