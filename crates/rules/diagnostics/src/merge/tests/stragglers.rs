//! Share groups whose oldest message stays incomplete while newer messages pass it.

use super::*;
use crate::advice::Advice;

/// The messages a second in each partition.
const RATE: i64 = 20;

/// A share group without lag. The next message of partition 0 will stay incomplete.
struct Queue {
    cluster: Cluster,
    straggler: i64,
}

impl Queue {
    /// `waiting` is 1 if the straggler waits for a retry, and 0 if a member holds it.
    fn new(waiting: u64) -> Queue {
        let mut cluster = Cluster::new().with_topic("a", &[RATE; 2]).with_group("g", "a", &[("app", 0, RATE); 2]);
        cluster.groups[0].group_type = GroupType::Share;
        let waits = Waits { topic_id: cluster.topic("a").id, partition: 0, messages: waiting, ..Waits::default() };
        cluster.broker(1).waits = vec![("g".into(), vec![waits])];
        cluster.sample();

        let straggler = cluster.partition("a", 0).log.extent.next_offset;
        Queue { cluster, straggler }
    }

    /// Takes a sample every 10 seconds, and returns the last.
    fn after(&mut self, seconds: i64) -> Arc<Sample> {
        let mut last = Arc::default();
        for _ in 0..seconds / 10 {
            self.cluster.pass(10);
            last = self.sample();
        }
        last
    }

    /// The model's commit in partition 0 says how far the members have come.
    fn sample(&mut self) -> Arc<Sample> {
        let group = &mut self.cluster.groups[0];
        let reached = group.commits[0].1.remove(0);
        // The stored start offset is stale: the 100 messages before the straggler are complete.
        let start_offset = self.straggler - 100;
        let share = ShareOffset {
            partition: 0,
            start_offset: Some(start_offset),
            complete_count: (reached.offset - start_offset - 1) as i32,
            first_incomplete: Some(self.straggler),
        };
        group.share_offsets = vec![("a".to_owned(), vec![share])];

        let sample = self.cluster.sample();
        self.cluster.groups[0].commits[0].1.insert(0, reached);
        sample
    }
}

fn advice(sample: &Sample) -> Advice {
    sample.advice(&sample.groups[0], &[])
}

fn cause(sample: &Sample) -> Option<String> {
    advice(sample).cause.map(|cause| cause.to_string())
}

fn forecast(sample: &Sample) -> Forecast {
    sample.groups[0].progress.forecast
}

#[test]
fn the_lag_is_the_age_of_a_message_that_newer_ones_pass() {
    for (waiting, headline) in [(1, "g waits to retry failed messages"), (0, " behind")] {
        let mut queue = Queue::new(waiting);
        let sample = queue.after(80);

        let progress = sample.groups[0].progress;
        assert_eq!((progress.lag, progress.messages_behind), (Lag::Exact { ms: 80_000 }, Some(1)));
        let advice = advice(&sample);
        assert!(advice.headline.to_string().ends_with(headline), "{}", advice.headline);
        assert!(advice.evidence[0].to_string().contains("have passed the incomplete message"));
    }
}

#[test]
fn a_straggler_far_from_the_retention_is_no_problem_and_needs_no_further_members() {
    for (waiting, expected) in [(1, Some("waiting retries")), (0, None)] {
        let mut queue = Queue::new(waiting);
        queue.cluster.topic("a").retention_bytes = Some(RATE.unsigned_abs() * 7_200 * MESSAGE_BYTES);
        fill(&mut queue.cluster);
        queue.after(1_200);

        // The rates of a group that keeps up differ by chance.
        queue.cluster.read_rates[0][0] = RATE - 1;
        let sample = queue.after(10);
        assert_eq!((forecast(&sample), cause(&sample).as_deref()), (Forecast::KeepsUp, expected));
        assert!(sample.problems.is_empty());
    }
}

#[test]
fn a_waiting_message_in_an_idle_queue_is_no_problem() {
    let mut queue = Queue::new(1);
    queue.after(10);
    queue.cluster.read_rates[0] = vec![0; 2];
    for partition in &mut queue.cluster.topic("a").partitions {
        partition.rate = 0;
    }

    let sample = queue.after(600);
    assert_eq!((cause(&sample).as_deref(), sample.problems.len()), (Some("waiting retries"), 0));
}

/// Gives the logs the size of their messages.
fn fill(cluster: &mut Cluster) {
    for ModelPartition { log, .. } in &mut cluster.topic("a").partitions {
        log.extent.size_bytes = log.extent.messages() * MESSAGE_BYTES;
    }
}

#[test]
fn the_forecast_warns_after_a_straggler_has_used_half_of_the_retention() {
    for by_size in [false, true] {
        let mut queue = Queue::new(1);
        if by_size {
            queue.cluster.topic("a").retention_bytes = Some(RATE.unsigned_abs() * 600 * MESSAGE_BYTES);
            fill(&mut queue.cluster);
        } else {
            queue.cluster.topic("a").retention_ms = Some(600_000);
        }
        assert_eq!(forecast(&queue.after(280)), Forecast::KeepsUp);

        let sample = queue.after(120);
        assert!(matches!(forecast(&sample), Forecast::LosesMessages { in_ms: 199_000..=201_000 }));
        assert!(matches!(sample.problems[..], [Problem::LosesMessages { .. }]));
    }
}

#[test]
fn a_deleted_straggler_is_a_loss() {
    let mut queue = Queue::new(0);
    queue.after(80);

    queue.cluster.partition("a", 0).log.extent.first_offset = queue.straggler + 500;
    assert_eq!(forecast(&queue.after(10)), Forecast::LostMessages { messages: 1 });
}

#[test]
fn a_straggler_hides_no_backlog() {
    for slow_partition in [0, 1] {
        let mut queue = Queue::new(1);
        queue.after(600);

        queue.cluster.read_rates[0][slow_partition] = RATE / 4;
        assert_eq!(cause(&queue.after(200)).as_deref(), Some("too slow"));
    }
}
