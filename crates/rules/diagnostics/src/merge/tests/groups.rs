//! Lag, forecasts and diagnoses of groups.

use super::*;
use crate::{CollisionKind, Group, GroupIdCollision, GroupType, ReadSource, ShareOffset, Side};

fn group_after_minutes(partitions: &[(&str, i64, i64)], minutes: i64) -> (Progress, Option<Diagnosis>, Vec<Problem>) {
    let mut cluster = Cluster::new().with_topic("a", &vec![20; partitions.len()]).with_group("g", "a", partitions);
    let sample = cluster.after_minutes(minutes);
    (sample.groups[0].progress, sample.diagnosis(&sample.groups[0]), sample.problems.clone())
}

fn collision(first: &str, second: &str) -> Box<GroupIdCollision> {
    let side = |name: &str| Side { name: Some(name.to_owned()), ..Side::default() };
    Box::new(GroupIdCollision::new(CollisionKind::Names, side(first), side(second)))
}

fn progress(sample: &Sample) -> Progress {
    sample.groups[0].progress
}

#[test]
fn a_group_with_little_lag_keeps_up() {
    let (progress, diagnosis, problems) = group_after_minutes(&[("app-1", 3, 20), ("app-2", 0, 20)], 1);
    let expected = Progress {
        lag: Lag::Exact { ms: 3_000 },
        last_hour_ms: Some(0),
        forecast: Forecast::KeepsUp,
        messages_behind: Some(60),
        consumed_per_second: Some(40.0),
        produced_per_second: Some(40.0),
    };
    assert_eq!((progress, diagnosis, problems), (expected, None, vec![]));
}

#[test]
fn a_second_application_without_commits_makes_the_group_lose_messages() {
    let partitions = [("invoice-export-1", 0, 20), ("report-job-a", 19 * 3_600, 0), ("report-job-b", 19 * 3_600, 0)];
    let mut cluster = Cluster::new().with_topic("a", &[20; 3]).with_group("g", "a", &partitions);
    cluster.groups[0].collision = Some(collision("invoice-export", "report-job"));
    let sample = cluster.after_minutes(110);
    let progress = progress(&sample);
    let diagnosis = sample.diagnosis(&sample.groups[0]);
    let problems = sample.problems.clone();
    let lag = Lag::Exact { ms: 20 * HOUR_MS + 50 * MINUTE_MS };
    let in_ms = 3 * HOUR_MS + 10 * MINUTE_MS;
    assert_eq!((progress.lag, progress.forecast), (lag, Forecast::LosesMessages { in_ms }));
    assert!(progress.last_hour_ms.unwrap().abs_diff(HOUR_MS) < 10);
    let group = "g".into();
    let topic = "a".into();
    assert_eq!(
        problems,
        [Problem::LosesMessages {
            group,
            topic,
            in_ms,
            lag,
            retention_ms: Some(DAY_MS),
            retention_bytes: None,
            is_abandoned: false
        }]
    );
    assert_eq!(problems[0].severity(), Severity::Critical);
    let other = Diagnosis::OtherApplication {
        application: "report-job".to_owned(),
        main_application: "invoice-export".to_owned(),
    };
    assert_eq!(diagnosis, Some(other));
}

#[test]
fn a_warning_of_the_coordinator_is_a_problem_and_its_note_is_not() {
    let mut cluster = Cluster::new().with_topic("a", &[20, 20]).with_topic("b", &[20, 20]);
    cluster = cluster.with_group("g", "a", &[("shop", 0, 20), ("audit", 0, 20)]);
    cluster.groups[0].collision = Some(collision("shop", "audit"));
    let problem = Problem::GroupIdCollision { group: "g".into(), first: "shop".to_owned(), second: "audit".to_owned() };
    assert_eq!(cluster.sample().problems, [problem]);
    cluster.groups[0].collision.as_mut().unwrap().is_warning = false;
    assert_eq!(cluster.sample().problems, []);
}

#[test]
fn a_member_without_progress_is_named() {
    let (_, diagnosis, _) = group_after_minutes(&[("app-1", 0, 20), ("app-2", 0, 0), ("app-2", 0, 0)], 2);
    let Some(Diagnosis::StalledMember { member, committed_ms, stalled_partitions, partitions, .. }) = diagnosis else {
        panic!("{diagnosis:?}")
    };
    assert_eq!((&*member.client_id, committed_ms, stalled_partitions, partitions), ("app-2", Some(START_MS), 2, 3));
}

#[test]
fn a_silent_leader_makes_the_number_of_unread_messages_unknown() {
    let mut cluster = Cluster::new().with_topic("a", &[20, 20]).with_topic("b", &[20]);
    cluster = cluster.with_group("g", "a", &[("app", 0, 0), ("app", 9, 0)]);
    cluster.groups[0].members[0].assignment.push(("b".to_owned(), vec![0]));
    assert_eq!(progress(&cluster.sample()).messages_behind, Some(180));
    cluster.silent.insert(2);
    let commit = Commit { partition: 0, offset: 20 * 864_000, at_ms: START_MS };
    cluster.groups[0].commits.push(("b".to_owned(), vec![commit]));
    let sample = cluster.sample();
    let by_topic: Vec<_> = sample.groups[0].topics.iter().map(|read| read.progress.messages_behind).collect();
    assert_eq!((progress(&sample).messages_behind, by_topic), (None, vec![None, Some(0)]));
}

#[test]
fn a_fast_group_catches_up() {
    let (progress, diagnosis, _) = group_after_minutes(&[("app", 3_600, 60)], 10);
    assert_eq!((progress.forecast, diagnosis), (Forecast::CatchesUp { in_ms: 20 * MINUTE_MS }, None));
    assert_eq!(progress.last_hour_ms, Some(-20 * MINUTE_MS));
}

#[test]
fn a_slow_group_falls_behind_and_loses_messages_later_than_a_stalled_group() {
    for minutes in [2, 30] {
        let (progress, diagnosis, problems) = group_after_minutes(&[("app", 600, 15)], minutes);
        let in_ms = 4 * (DAY_MS - 10 * MINUTE_MS) - minutes * MINUTE_MS;
        assert_eq!((progress.forecast, problems[0].severity()), (Forecast::LosesMessages { in_ms }, Severity::Warning));
        assert!(matches!(
            diagnosis,
            Some(Diagnosis::TooSlow { consumed_per_second: 15.0, produced_per_second: 20.0, .. })
        ));
    }
    assert_eq!(group_after_minutes(&[("app", 600, 19)], 30).0.forecast, Forecast::FallingBehind);
    assert_eq!(group_after_minutes(&[("app", 600, 20)], 30).0.forecast, Forecast::KeepsUp);
}

#[test]
fn a_hot_partition_explains_the_lag() {
    let mut cluster =
        Cluster::new().with_topic("a", &[10, 90]).with_group("g", "a", &[("app-1", 0, 10), ("app-2", 600, 50)]);
    let sample = cluster.after_minutes(1);
    assert_eq!(
        sample.diagnosis(&sample.groups[0]),
        Some(Diagnosis::HotPartition {
            topic: "a".into(),
            partition: 1,
            share: 0.9,
            key: Some(HotKey { key: Some("big".to_owned()), messages: 2, counted: 4 })
        })
    );
}

#[test]
fn a_stopped_group_gets_the_same_warning_as_a_stalled_group() {
    let problems = |client_id| {
        let mut cluster = Cluster::new().with_topic("a", &[20]).with_group("g", "a", &[(client_id, 3_600, 0)]);
        cluster.topic("a").retention_ms = Some(7 * DAY_MS);
        cluster.after_minutes(2).problems.clone()
    };
    let stopped = problems("");
    assert_eq!((stopped[0].severity(), &stopped), (Severity::Warning, &problems("app")));
}

#[test]
fn messages_with_old_timestamps_are_at_risk_only_when_their_arrival_stops_holding_them() {
    let forecast = |held_until_ms| {
        let mut cluster = Cluster::new().with_topic("a", &[20]).with_group("g", "a", &[("", 3_600, 0)]);
        cluster.topic("a").retention_ms = Some(HOUR_MS);
        cluster.topic("a").held_until_ms = held_until_ms;
        progress(&cluster.after_minutes(2)).forecast
    };
    assert_eq!(forecast(None), Forecast::LosesMessages { in_ms: 0 });
    assert_eq!(forecast(Some(START_MS + HOUR_MS)), Forecast::LosesMessages { in_ms: 58 * 60_000 });
}

#[test]
fn the_loss_of_an_abandoned_group_is_only_a_warning() {
    let mut cluster = Cluster::new().with_topic("a", &[20]).with_group("g", "a", &[("", 3_600, 0)]);
    cluster.topic("a").retention_ms = Some(15 * DAY_MS);
    let sample = cluster.after_minutes(1);
    assert_eq!((progress(&sample).forecast, sample.problems.len()), (Forecast::NoMembers, 0));
    assert_eq!(sample.diagnosis(&sample.groups[0]), Some(Diagnosis::NoMembers { committed_ms: Some(START_MS) }));
    let sample = cluster.after(14 * 86_400);
    assert!(matches!(sample.problems[..], [Problem::LosesMessages { is_abandoned: true, .. }]));
    assert_eq!(sample.problems[0].severity(), Severity::Warning);
}

#[test]
fn a_dormant_group_shows_its_lag_but_is_no_problem() {
    let mut cluster = Cluster::new().with_topic("a", &[20]).with_group("g", "a", &[("", 3_600, 0)]);
    cluster.topic("a").retention_ms = Some(7 * DAY_MS);
    cluster.groups[0].obstacles.get_or_insert_default().dormant_topics = vec!["a".to_owned()];
    let sample = cluster.after_minutes(2);
    assert!(progress(&sample).messages_behind > Some(0));
    assert_eq!(sample.problems, []);
}

#[test]
fn consumers_that_assign_their_own_partitions_get_a_forecast() {
    let (progress, diagnosis, _) = group_after_minutes(&[("", 3_600, 60)], 10);
    assert_eq!((progress.forecast, diagnosis), (Forecast::CatchesUp { in_ms: 20 * MINUTE_MS }, None));
}

#[test]
fn a_reset_of_offsets_is_not_consumption() {
    let mut cluster = Cluster::new().with_topic("a", &[20]).with_group("g", "a", &[("", 3_600, 0)]);
    assert_eq!(progress(&cluster.sample()).consumed_per_second, None);
    cluster.groups[0].protocol_type = "consumer".into();
    assert_eq!(progress(&cluster.after(1)).consumed_per_second, Some(0.0));
    for change in [50_000, -60_000] {
        cluster.groups[0].commits[0].1[0].offset += change;
        assert_eq!(progress(&cluster.after(5)).consumed_per_second, Some(0.0));
    }
}

#[test]
fn rare_commits_give_a_steady_rate_until_a_commit_is_overdue() {
    let mut cluster = Cluster::new().with_topic("a", &[20]).with_group("g", "a", &[("app", 0, 0)]);
    cluster.sample();
    let mut rates = Vec::new();
    for second in (5..=140).step_by(5) {
        cluster.pass(5);
        if second % 30 == 0 && second <= 90 {
            let commit = &mut cluster.groups[0].commits[0].1[0];
            commit.offset += 600;
            commit.at_ms = cluster.now_ms;
        }
        rates.push(progress(&cluster.sample()).consumed_per_second);
    }
    assert_eq!((&rates[5..27], rates[27]), (&[Some(20.0); 22][..], Some(0.0)));
}

#[test]
fn messages_below_the_log_start_are_lost() {
    let mut cluster = Cluster::new().with_topic("a", &[20]).with_group("g", "a", &[("app", 3_600, 0)]);
    cluster.sample();
    cluster.partition("a", 0).log.extent.first_offset = cluster.groups[0].commits[0].1[0].offset + 1_200;
    cluster.after(60);
    let sample = cluster.after(60);
    let group = "g".into();
    let topic = "a".into();
    let since_ms = Some(START_MS);
    assert_eq!(
        sample.problems,
        [Problem::LostMessages { group, topic, messages: 1_200, since_ms, is_abandoned: false }]
    );
    assert_eq!(progress(&sample).lag, Lag::Exact { ms: 61 * MINUTE_MS });
    assert!(sample.has_problem(&sample.topics[0]));
}

#[test]
fn deleted_offsets_are_lost_only_if_they_can_be_messages() {
    let forecast = |offsets, seen: Option<Lookup>| {
        let mut cluster = Cluster::new().with_topic("a", &[0]).with_group("g", "a", &[("app", 0, 0)]);
        cluster.partition("a", 0).log.extent.next_offset = offsets;
        cluster.forced_lookup = seen;
        if seen.is_some() {
            cluster.sample();
        }
        cluster.partition("a", 0).log.extent.first_offset = offsets;
        cluster.after(60);
        progress(&cluster.after(60)).forecast
    };
    assert_eq!(forecast(5, Some(Lookup::NoMessage)), Forecast::KeepsUp);
    assert_eq!(forecast(1, None), Forecast::KeepsUp);
    assert_eq!(forecast(1, Some(message(START_MS))), Forecast::LostMessages { messages: 1 });
    assert_eq!(forecast(2, None), Forecast::LostMessages { messages: 2 });
}

#[test]
fn a_stalled_group_loses_messages_when_they_fill_the_retention_size() {
    let mut cluster = Cluster::new().with_topic("a", &[20]).with_group("g", "a", &[("app", 3_600, 0)]);
    let bytes = 2 * 3_600 * 20 * MESSAGE_BYTES;
    cluster.topic("a").retention_bytes = Some(bytes);
    cluster.after_minutes(9);
    cluster.pass(60);
    let extent = &mut cluster.partition("a", 0).log.extent;
    extent.size_bytes = extent.messages() * MESSAGE_BYTES;
    let in_ms = 50 * MINUTE_MS;
    let lag = Lag::Exact { ms: 70 * MINUTE_MS };
    let group = "g".into();
    let topic = "a".into();
    let retention_ms = None;
    let retention_bytes = Some(bytes);
    assert_eq!(
        cluster.sample().problems,
        [Problem::LosesMessages { group, topic, in_ms, lag, retention_ms, retention_bytes, is_abandoned: false }]
    );
}

#[test]
fn the_lag_ends_when_a_marker_aborts_the_next_message() {
    let mut cluster = Cluster::new().with_topic("a", &[1]).with_group("g", "a", &[("app", 9, 0)]);
    assert_eq!(progress(&cluster.sample()).lag, Lag::Exact { ms: 9_000 });
    cluster.forced_lookup = Some(Lookup::NoMessage);
    assert_eq!(progress(&cluster.after(1)).lag, Lag::Exact { ms: 0 });
}

#[test]
fn an_offset_that_stays_beyond_the_end_has_no_lag() {
    let mut cluster = Cluster::new().with_topic("a", &[20]).with_group("g", "a", &[("app", -600, 0)]);
    assert_eq!(progress(&cluster.sample()).lag, Lag::Exact { ms: 0 });
    assert_eq!(progress(&cluster.after(5)).lag, Lag::Unknown { reason: Reason::OffsetBeyondEnd });
}

#[test]
fn an_unknown_lag_has_a_reason() {
    let reason = |change: fn(&mut Cluster)| {
        let mut cluster =
            Cluster::new().with_topic("a", &[20, 20]).with_group("g", "a", &[("app", 0, 0), ("app", 9, 0)]);
        change(&mut cluster);
        let Lag::Unknown { reason } = progress(&cluster.sample()).lag else { return None };
        Some(reason)
    };
    assert_eq!(reason(|cluster| cluster.groups[0].commits.clear()), Some(Reason::NoCommittedOffset));
    assert_eq!(reason(|cluster| cluster.groups[0].commits[0].1.truncate(1)), None);
    assert_eq!(reason(|cluster| cluster.forced_lookup = Some(message(-1))), Some(Reason::NoTimestamp));
    assert_eq!(reason(|cluster| cluster.forced_lookup = Some(Lookup::Skipped)), Some(Reason::NotMeasuredYet));
    assert_eq!(reason(|cluster| cluster.silent = [2].into()), Some(Reason::LeaderUnavailable));
}

#[test]
fn a_timestamp_far_from_the_end_is_looked_up_again_only_after_the_group_moved() {
    let mut cluster = Cluster::new().with_topic("a", &[20; 3]).with_group(
        "g",
        "a",
        &[("app", 90, 0), ("app", 9, 20), ("app", 0, 20)],
    );
    assert_eq!(progress(&cluster.after_minutes(1)).lag, Lag::Exact { ms: 150_000 });
    assert_eq!(cluster.positions.iter().map(|position| position.partition).collect::<Vec<_>>(), [1]);
}

#[test]
fn a_transaction_marker_is_no_lag_until_a_message_follows() {
    let mut cluster = Cluster::new().with_topic("a", &[0]).with_group("g", "a", &[("app", 0, 0)]);
    (cluster.partition("a", 0).log.extent.next_offset, cluster.forced_lookup) = (1, Some(Lookup::NoMessage));
    let Progress { lag, messages_behind, forecast, .. } = progress(&cluster.after_minutes(3));
    assert_eq!((lag, messages_behind, forecast), (Lag::Exact { ms: 0 }, Some(1), Forecast::KeepsUp));
    (cluster.partition("a", 0).log.extent.next_offset, cluster.forced_lookup) = (2, Some(message(cluster.now_ms)));
    assert_eq!(progress(&cluster.after(5)).lag, Lag::Exact { ms: 5_000 });
}

#[test]
fn a_lag_without_a_lookup_is_estimated() {
    for first_lookup in [None, Some(Lookup::Skipped)] {
        let mut cluster = Cluster::new().with_topic("a", &[20]).with_group("g", "a", &[("app", 600, 10)]);
        cluster.forced_lookup = first_lookup;
        cluster.sample();
        cluster.forced_lookup = Some(Lookup::Skipped);
        assert_eq!(progress(&cluster.after(60)).lag, Lag::About { ms: 630_000 });
    }
}

#[test]
fn only_the_fetches_of_a_member_show_the_source_of_messages_before_the_tail() {
    let mut cluster = Cluster::new().with_topic("a", &[1]);
    cluster = cluster.with_group("active", "a", &[("c", 3, 1)]).with_group("empty", "a", &[("", 3, 0)]);
    for (cached, disk, source) in [(0, 0, ReadSource::Tail), (1, 0, ReadSource::PageCache), (1, 1, ReadSource::Disk)] {
        let log = &mut cluster.partition("a", 0).log;
        (log.memory_offset, log.read_source) = (i64::MAX, ReadSource::slowest(1, cached, disk));
        let sample = cluster.after(5);
        let reads = [0, 1].map(|group| &sample.groups[group].topics[0]);
        assert_eq!(reads.map(|read| read.reads_from()), [Some(source), Some(ReadSource::PageCacheOrDisk)]);
        assert_eq!(reads.map(|read| read.reads_from_disk()), [Some(disk > 0), Some(true)]);
    }
}

#[test]
fn the_worst_partition_of_each_group_is_read_from_disk_first() {
    let mut cluster = Cluster::new().with_topic("a", &[1, 1]);
    cluster =
        cluster.with_group("g", "a", &[("", 10, 0), ("", 40, 0)]).with_group("h", "a", &[("", 30, 0), ("", 20, 0)]);
    for partition in &mut cluster.topic("a").partitions {
        partition.leader = Some(1);
        partition.log.memory_offset = i64::MAX;
    }
    assert_eq!(cluster.sample().groups[0].topics[0].reads_from_disk(), Some(true));
    assert_eq!(
        cluster.positions.iter().map(|position| 864_000 - position.offset).collect::<Vec<_>>(),
        [40, 30, 10, 20]
    );
}

#[test]
fn a_history_survives_a_silent_or_loading_coordinator_but_not_a_deletion() {
    let mut cluster =
        Cluster::new().with_topic("a", &[20]).with_topic("__offsets", &[0]).with_group("g", "a", &[("app", 0, 0)]);
    cluster.after_minutes(61);
    cluster.silent.insert(1);
    let sample = cluster.after(60);
    assert_eq!((sample.groups.len(), sample.silent[0].groups), (0, 1));
    assert_eq!(sample.visible_to(Permissions { group: &|_| false, ..EVERYTHING }).silent[0].groups, 0);
    (cluster.silent, cluster.broker(1).is_loading_groups) = (BTreeSet::new(), true);
    cluster.after(60);
    cluster.broker(1).is_loading_groups = false;
    let minutes = |sample: Arc<Sample>| -> Vec<_> {
        sample.groups[0].lag_history(sample.at_ms).iter().map(|point| point.value / 6e4).collect()
    };
    assert_eq!(minutes(cluster.after(60)), [0.0, 30.0, 60.0, 64.0]);
    let groups = std::mem::take(&mut cluster.groups);
    cluster.after(60);
    cluster.groups = groups;
    assert_eq!(minutes(cluster.after(60)), [66.0]);
}

#[test]
fn a_viewer_sees_only_the_lag_and_the_problems_of_visible_topics() {
    let mut cluster = Cluster::new().with_topic("a", &[20]).with_topic("secret", &[20]);
    cluster = cluster.with_group("g", "secret", &[("app", 80_000, 0)]).with_group("h", "a", &[("app", 9, 20)]);
    cluster.groups[0]
        .commits
        .push(("a".to_owned(), vec![Commit { partition: 0, offset: 20 * 864_000, at_ms: START_MS }]));
    cluster.sample();
    let all = cluster.after(30);
    assert_eq!((all.problems.len(), progress(&all).lag), (1, Lag::Exact { ms: 80_030_000 }));
    assert_eq!(all.readers("a").map(|(group, _)| &*group.id).collect::<Vec<_>>(), ["g", "h"]);
    let some = only_topic(&all, "a");
    assert_eq!((progress(&some).lag, progress(&some).messages_behind), (Lag::Exact { ms: 30_000 }, Some(600)));
    assert!(!format!("{some:?}").contains("secret") && some.problems.is_empty());
    let without_group = all.visible_to(Permissions { group: &|id| id == "h", cluster: false, ..EVERYTHING });
    assert_eq!((without_group.readers("secret").count(), without_group.totals.connections), (0, None));
    assert!(Arc::ptr_eq(&all, &all.visible_to(EVERYTHING)));
}

/// Returns a cluster with a share group of two members, which both read the only partition.
fn share_group(start_offset: impl Fn(i64) -> Option<i64>, complete_count: i32) -> Cluster {
    let mut cluster = Cluster::new().with_topic("a", &[20]).with_group("g", "a", &[("app-1", 0, 0)]);
    let group = &mut cluster.groups[0];
    let start_offset = start_offset(group.commits[0].1[0].offset);
    let offset = ShareOffset { start_offset, complete_count, ..ShareOffset::default() };
    group.group_type = GroupType::Share;
    group.share_offsets = vec![("a".to_owned(), vec![offset])];
    group.commits.clear();
    group.members.push(group.members[0].clone());
    cluster
}

#[test]
fn the_complete_messages_after_the_start_offset_of_a_share_group_are_no_lag() {
    let figures = |complete_count| {
        let progress = progress(&share_group(|end| Some(end - 100), complete_count).sample());
        (progress.lag, progress.messages_behind)
    };
    assert_eq!(figures(0), (Lag::Exact { ms: 5_000 }, Some(100)));
    assert_eq!(figures(60), (Lag::About { ms: 2_000 }, Some(40)));
    assert_eq!(figures(100), (Lag::Exact { ms: 0 }, Some(0)));
}

#[test]
fn the_lag_of_a_share_group_is_unknown_without_its_share_coordinator() {
    let progress = progress(&share_group(|_| None, 0).sample());
    assert_eq!(
        (progress.lag, progress.messages_behind),
        (Lag::Unknown { reason: Reason::ShareCoordinatorUnavailable }, None)
    );
}

#[test]
fn each_member_of_a_share_group_has_the_shared_partition_and_none_is_blamed() {
    let sample = share_group(|end| Some(end - 20 * 3_600), 0).sample();
    let group = &sample.groups[0];
    assert_eq!([0, 1].map(|member| group.assignment(member).count()), [1, 1]);
    let mut stalled = Group::clone(group);
    stalled.topics[0].partitions[0].consumed_per_second = Some(0.0);
    assert!(!matches!(sample.diagnosis(&stalled), Some(Diagnosis::StalledMember { .. })));
}

#[test]
fn a_member_that_works_through_another_partition_is_slow_and_not_stalled() {
    let (_, diagnosis, _) = group_after_minutes(&[("app", 600, 30), ("app", 600, 0)], 2);
    assert!(
        matches!(diagnosis, Some(Diagnosis::TooSlow { capacity: Capacity::Members { needed: 2 }, .. })),
        "{diagnosis:?}"
    );
}

#[test]
fn a_partition_is_stuck_if_its_member_keeps_up_elsewhere() {
    let (_, diagnosis, _) = group_after_minutes(&[("app", 0, 20), ("app", 600, 0)], 2);
    assert!(matches!(diagnosis, Some(Diagnosis::StuckPartition { partition: 1, .. })), "{diagnosis:?}");
}

#[test]
fn the_first_sample_of_a_group_with_fresh_commits_blames_nobody() {
    assert_eq!(group_after_minutes(&[("app", 600, 0)], 0).1, Some(Diagnosis::Measuring));
}

#[test]
fn a_partition_without_a_member_does_not_make_its_topic_unread() {
    let mut cluster =
        Cluster::new().with_topic("a", &[20, 20]).with_group("g", "a", &[("app", 0, 20), ("app", 600, 0)]);
    cluster.groups[0].members[0].assignment[0].1.pop();
    let sample = cluster.after_minutes(2);
    assert_eq!(sample.diagnosis(&sample.groups[0]), None);
}

#[test]
fn a_lake_that_is_silent_for_ten_minutes_is_a_problem_but_a_backfill_is_none() {
    let is_stalled = |group, read_rate, minutes| {
        let mut cluster = Cluster::new().with_topic("a", &[20]).with_group(group, "a", &[("", 3600, read_rate)]);
        cluster.after_minutes(minutes).problems.contains(&Problem::TableStalled { topic: "a".into() })
    };
    assert!(is_stalled("yeoul-lake", 0, 11));
    assert!(!is_stalled("yeoul-lake", 0, 9) && !is_stalled("yeoul-lake", 30, 11) && !is_stalled("g", 0, 11));
}

#[test]
fn a_view_that_holds_compaction_back_is_a_problem_only_after_ten_minutes() {
    let problems = |waited_ms| {
        let mut cluster = Cluster::new().with_topic("a", &[20]);
        let view = crate::AwaitedTable { topic: "a".into(), group: Some("yeoul-views-shop".to_owned()), waited_ms };
        cluster.broker(1).condition.awaited_tables = vec![view];
        let mut problems = cluster.after_minutes(1).problems.clone();
        problems.retain(|it| matches!(it, Problem::CompactionWaits { .. } | Problem::ViewHoldsCompaction { .. }));
        problems
    };
    assert_eq!(problems(540_000), []);
    assert_eq!(problems(660_000), [Problem::ViewHoldsCompaction { topic: "a".into() }]);
}

#[test]
fn a_table_that_holds_compaction_back_is_a_problem_unless_a_running_lake_is_about_to_commit() {
    let is_reported = |protocol_type: &str, waited_ms| {
        let mut cluster = Cluster::new().with_topic("a", &[20]).with_group("g", "a", &[("app", 0, 20)]);
        cluster.groups[0].protocol_type = protocol_type.into();
        let table = crate::AwaitedTable { topic: "a".into(), group: Some("g".to_owned()), waited_ms };
        cluster.broker(1).condition.awaited_tables = vec![table];
        let problem = Problem::CompactionWaits { topic: "a".into(), table_group: Some("g".to_owned()) };
        cluster.after_minutes(1).problems.contains(&problem)
    };
    assert!(is_reported("consumer", 0) && is_reported("lake", 660_000));
    assert!(!is_reported("lake", 540_000));
}
