//! Rates, sums and histories of topics.

use super::*;

fn rate(sample: &Sample, topic: &str) -> Option<f64> {
    Some(sample.topic(topic)?.traffic?.messages_per_second)
}

#[test]
fn rates_need_two_samples_and_add_up_without_internal_topics() {
    let mut cluster = Cluster::new().with_topic("a", &[10, 20, 30]).with_topic("b", &[5]).with_topic("__offsets", &[7]);
    assert_eq!(cluster.sample().totals.traffic, None);
    let sample = cluster.after(5);
    let total =
        Traffic { messages_per_second: 65.0, produced_bytes_per_second: 6_500.0, consumed_bytes_per_second: 13_000.0 };
    assert_eq!(
        (sample.totals.traffic, rate(&sample, "a"), rate(&sample, "__offsets")),
        (Some(total), Some(60.0), Some(7.0))
    );
    let led = |broker: &Broker| (broker.leader_partitions, broker.traffic.unwrap().messages_per_second);
    assert_eq!(sample.brokers.iter().map(led).collect::<Vec<_>>(), [(3, 15.0), (1, 20.0), (1, 30.0)]);
    assert_eq!((sample.totals.health.in_sync, sample.totals.connections), (5, Some(30)));
}

#[test]
fn a_sample_that_follows_at_once_repeats_the_rate_and_loses_no_message() {
    let mut cluster = Cluster::new().with_topic("a", &[10]);
    cluster.after_minutes(1);
    cluster.partition("a", 0).rate = 50;
    assert_eq!(rate(&cluster.after(1), "a"), Some(10.0));
    cluster.partition("a", 0).rate = 0;
    assert_eq!(rate(&cluster.after(4), "a"), Some(10.0));
    assert_eq!(rate(&cluster.after(5), "a"), Some(0.0));
}

#[test]
fn the_counters_of_a_new_leader_cause_no_jump() {
    for messages in [0, 9_000_000] {
        let mut cluster = Cluster::new().with_topic("a", &[10]);
        cluster.after_minutes(2);
        let moved = cluster.partition("a", 0);
        moved.leader = Some(2);
        moved.log.counters.messages = messages;
        assert_eq!([rate(&cluster.after(5), "a"), rate(&cluster.after(5), "a")], [Some(10.0); 2]);
    }
}

#[test]
fn counters_that_begin_again_cause_no_jump() {
    let mut cluster = Cluster::new().with_topic("a", &[10]);
    cluster.after_minutes(2);
    cluster.partition("a", 0).log.counters = Counters::default();
    assert_eq!(rate(&cluster.after(5), "a"), Some(10.0));
    cluster.partition("a", 0).log.counters = Counters::default();
    cluster.broker(1).process.started_ms = cluster.now_ms;
    cluster.partition("a", 0).rate = 40;
    assert_eq!(rate(&cluster.after(20), "a"), Some(40.0));
}

#[test]
fn a_new_topic_with_an_old_name_starts_without_the_old_counters() {
    let mut cluster = Cluster::new().with_topic("a", &[10]);
    cluster.after_minutes(1);
    cluster = cluster.with_topic("a", &[1_000]);
    assert_eq!(rate(&cluster.after(5), "a"), Some(1_000.0));
}

#[test]
fn the_partitions_of_a_silent_broker_are_unknown_until_it_answers() {
    let mut cluster = Cluster::new().with_topic("a", &[10, 20]).with_topic("b", &[1]);
    cluster.after_minutes(1);
    cluster.silent.insert(1);
    let sample = cluster.after(5);
    assert_eq!(sample.silent, [SilentBroker { broker: 1, partitions: 2, groups: 0 }]);
    assert_eq!(
        (rate(&sample, "a"), rate(&sample, "b"), sample.topic("b").unwrap().size_bytes),
        (Some(20.0), None, None)
    );
    assert!(!sample.topic("b").unwrap().is_idle(sample.at_ms) && sample.problems.is_empty());
    cluster.silent.clear();
    assert_eq!(rate(&cluster.after(5), "a"), Some(30.0));
}

#[test]
fn the_history_has_half_hours_of_one_day_and_only_visible_topics() {
    let mut cluster = Cluster::new().with_topic("a", &[10]).with_topic("b", &[30]);
    let sample = cluster.after_minutes(25 * 60 + 1);
    let values = |line: Vec<Point>| line.iter().map(|point| point.value).collect::<Vec<_>>();
    assert_eq!(values(sample.produced_history()), [4_000.0; 49]);
    assert_eq!(values(only_topic(&sample, "a").consumed_history()), [2_000.0; 49]);
    assert_eq!(only_topic(&sample, "a").broker(1).unwrap().traffic.unwrap().messages_per_second, 10.0);
}

#[test]
fn the_history_has_a_line_after_two_samples_and_reveals_no_hidden_topic() {
    let mut cluster = Cluster::new().with_topic("a", &[10]).with_topic("b", &[30]);
    let values = |sample: &Sample| sample.produced_history().iter().map(|point| point.value).collect::<Vec<_>>();
    cluster.after(5);
    assert_eq!(values(&cluster.after(5)), [4_000.0; 2]);
    let sample = cluster.after(5);
    assert_eq!(values(&sample), [4_000.0; 3]);
    assert_eq!(values(&only_topic(&sample, "a")), [1_000.0]);
}

#[test]
fn topics_and_brokers_have_lines_that_reveal_no_hidden_topic() {
    let mut cluster = Cluster::new().with_topic("a", &[10]).with_topic("b", &[30]);
    let values = |line: Vec<Point>| line.iter().map(|point| point.value).collect::<Vec<_>>();
    cluster.after(5);
    let sample = cluster.after(5);
    assert_eq!(values(sample.broker_lines(&sample.brokers[0]).unwrap().produced), [4_000.0; 2]);
    let restricted = only_topic(&sample, "a");
    assert_eq!(values(restricted.topic_lines(&restricted.topics[0]).produced), [1_000.0; 2]);
    assert!(restricted.broker_lines(&restricted.brokers[0]).is_none());
}

#[test]
fn consecutive_samples_share_quiet_topics() {
    let mut cluster = Cluster::new().with_topic("busy", &[10]).with_topic("quiet", &[0]);
    let before = cluster.after_minutes(2);
    let after = cluster.after(5);
    assert_eq!([0, 1].map(|index| Arc::ptr_eq(&before.topics[index], &after.topics[index])), [false, true]);
    cluster.topic("quiet").retention_ms = None;
    assert!(cluster.after(5).topics[1].retention.unwrap().is_forever());
}

#[test]
fn a_partition_is_hot_if_it_gets_far_more_than_the_others() {
    let hot = |rates: &[i64]| Cluster::new().with_topic("a", rates).after_minutes(1).topics[0].hot_partition();
    assert_eq!(hot(&[10, 80, 10]), Some(HotPartition { partition: 1, share: 0.8 }));
    assert_eq!([hot(&[95, 103, 112]), hot(&[500]), hot(&[3, 0, 0])], [None; 3]);
}

#[test]
fn a_topic_is_idle_after_seven_days_without_a_message() {
    let mut cluster = Cluster::new().with_topic("a", &[1]);
    let mut is_idle = |last_append_ms| {
        cluster.partition("a", 0).log.extent.last_append_ms = last_append_ms;
        cluster.sample().topics[0].is_idle(START_MS)
    };
    assert_eq!(
        [Some(START_MS - 8 * DAY_MS), Some(START_MS - 6 * DAY_MS), None].map(&mut is_idle),
        [true, false, false]
    );
}

#[test]
fn an_empty_topic_is_idle_only_after_seven_days() {
    let mut cluster = Cluster::new().with_topic("a", &[0]);
    let is_idle_after = |days: i64| {
        let sample = cluster.after(days * 86_400);
        sample.topics[0].is_idle(sample.at_ms)
    };
    assert_eq!([0, 6, 2].map(is_idle_after), [false, false, true]);
}
