//! Checks the segments of a log directory.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join3;
use protocol::PartitionId;
use storage::{Log, LogDir, Scan};
use tasks::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until};

use super::{POLL, Scrubber, id_of};
use crate::node::{LastSuccess, Retry};

/// The rate of the checks for which nobody waits.
const BACKGROUND_BYTES_PER_SECOND: u64 = 4 << 20;
/// The rate of the other checks. It leaves most of a disk to the clients.
const URGENT_BYTES_PER_SECOND: u64 = 200 << 20;
const RETRY: Retry = Retry::after(Duration::from_secs(10));
const HOUR: Duration = Duration::from_secs(3_600);
/// Each segment gets a check in this time.
const PERIOD_HOURS: u64 = 30 * 24;

impl Scrubber {
    pub(super) async fn check_directory(self, dir: Arc<LogDir>, success: LastSuccess) {
        join3(self.check_monthly(&dir, success), self.check_suspects(&dir), self.check_requested(&dir)).await;
    }

    async fn check_monthly(&self, dir: &LogDir, success: LastSuccess) {
        let mut due = Instant::now();
        let first_hour = self.node.host.clock.now_ms().unsigned_abs() / 3_600_000;
        for hour in first_hour..=u64::MAX {
            due += HOUR;
            sleep_until(due).await;
            for log in dir.logs() {
                let is_due = |scan: &Scan| hour_of(id_of(&log), scan.base_offset()) == hour % PERIOD_HOURS;
                let due = Scan::all(&log).into_iter().filter(is_due).collect();
                self.check(&log, due, BACKGROUND_BYTES_PER_SECOND, drop).await;
            }
            success.record_if(dir.failure().is_none());
        }
    }

    async fn check_suspects(&self, dir: &Arc<LogDir>) {
        loop {
            sleep(POLL).await;
            for scan in Vec::from_iter(std::iter::from_fn(|| Scan::next_suspect(dir))) {
                self.check(&Arc::clone(scan.log()), vec![scan], URGENT_BYTES_PER_SECOND, drop).await;
            }
        }
    }

    async fn check_requested(&self, dir: &Arc<LogDir>) {
        let requested = &self.scrub.requested;
        loop {
            sleep(POLL).await;
            let ids = Vec::from_iter(requested.lock().keys().copied());
            for id in ids {
                match self.served.in_any_role(id.topic_id, id.partition) {
                    Some(partition) if !Arc::ptr_eq(&partition.log_dir, dir) => continue,
                    Some(partition) => {
                        let checked =
                            |bytes| _ = requested.lock().entry(id).and_modify(|rest| *rest -= (*rest).min(bytes));
                        self.check(&partition.log, Scan::all(&partition.log), URGENT_BYTES_PER_SECOND, checked).await;
                    }
                    None => {}
                }
                requested.lock().remove(&id);
            }
        }
    }

    /// Checks segments of a log. `checked` receives the bytes of each step.
    async fn check(&self, log: &Arc<Log>, mut scans: Vec<Scan>, bytes_per_second: u64, checked: impl Fn(u64)) {
        let mut retry = RETRY;
        while let Some(mut scan) = scans.pop() {
            let begin = Instant::now();
            let this = self.clone();
            let step = spawn_blocking(move || {
                let step = scan.step();
                if matches!(step, Ok(0)) {
                    this.scrub.found(this.node.id, scan.log(), scan.log().corrupt_ranges());
                }
                (scan, step)
            });
            match step.await {
                Ok((_, Ok(0))) | Err(_) => {}
                Ok((scan, Ok(bytes))) => {
                    scans.push(scan);
                    checked(bytes);
                    sleep_until(begin + Duration::from_secs_f64(bytes as f64 / bytes_per_second as f64)).await;
                }
                Ok((scan, Err(error))) => {
                    scans.push(scan);
                    if retry.should_warn() {
                        let partition = log.id();
                        tracing::warn!(%partition, %error, "the broker cannot check a segment now; retrying");
                    }
                    retry.wait().await;
                }
            }
        }
    }
}

/// Returns the hour of the period in which a segment gets its check. So a restart needs no stored position.
fn hour_of(PartitionId { topic_id, partition }: PartitionId, base_offset: i64) -> u64 {
    let parts = [u128::from_be_bytes(topic_id.0) as u64, partition.unsigned_abs().into(), base_offset.unsigned_abs()];
    parts.iter().fold(0u64, |hash, part| (hash ^ part).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(32))
        % PERIOD_HOURS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_of_the_same_size_spread_over_the_period() {
        let mut counts = [0; PERIOD_HOURS as usize];
        for (partition, number) in (0..100).flat_map(|partition| (0..720).map(move |number| (partition, number))) {
            counts[hour_of(PartitionId::new(protocol::Uuid([7; 16]), partition), number * 720_000) as usize] += 1;
        }
        assert!(counts.iter().all(|count| (50..200).contains(count)), "{counts:?}");
    }
}
