//! On an idle broker, the worker thread that has received a small batch also writes it to the journal, and then sends
//! the response.
//!
//! A disk can hang in any write. So a worker writes only while another one is free to take over the sockets and the
//! timers.

use std::sync::Arc;

use storage::LogDir;
use tokio::runtime::{Handle, RuntimeMetrics};

/// Accepts the offers of a directory's journal. Must be called within a tokio runtime.
pub(super) fn enable(log_dir: &Arc<LogDir>) {
    let runtime = Handle::current();
    let weak = Arc::downgrade(log_dir);
    if runtime.metrics().num_workers() == 1 {
        return;
    }
    log_dir.journal().offer_writes(Box::new(move || {
        let weak = weak.clone();
        // A worker runs its new task next, and wakes no other worker. From any other thread, this wakes a worker.
        runtime.spawn(async move {
            if let Some(log_dir) = weak.upgrade().as_ref() {
                answer_offer(log_dir);
            }
        });
    }));
}

fn answer_offer(log_dir: &LogDir) {
    if has_free_worker(&Handle::current().metrics()) {
        log_dir.write_in_place();
    } else {
        log_dir.journal().wake_writer();
    }
}

fn has_free_worker(metrics: &RuntimeMetrics) -> bool {
    (0..metrics.num_workers()).any(|worker| metrics.worker_park_unpark_count(worker) % 2 == 1)
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::OnceLock;
    use std::sync::mpsc::channel;
    use std::time::{Duration, Instant};

    use host::Host;
    use host::sim::ManualClock;
    use protocol::Uuid;
    use protocol::compression::Compression;
    use protocol::records::BatchBuilder;
    use storage::{AppendInfo, Log, LogConfig, LogDirOptions, Origin, PendingAppend, TopicIdPartition};
    use tokio::runtime::{Builder, Runtime};
    use tokio::task::try_id;
    use tokio::time::sleep;

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(60);

    fn open(path: &Path) -> (Arc<LogDir>, Arc<Log>) {
        // By this clock, every write is quick.
        let host = Host { clock: Arc::new(ManualClock::new(1)), ..Host::real() };
        let (dir, _) = LogDir::open(host, path, LogDirOptions::default()).unwrap();
        let log = dir.create_log(&TopicIdPartition::new("t", Uuid([7; 16]), 0), LogConfig::default()).unwrap();
        log.become_leader(0).unwrap();
        enable(&dir);
        (dir, log)
    }

    #[expect(clippy::disallowed_methods, reason = "the test has no node")]
    fn append(log: &Arc<Log>) -> PendingAppend {
        let batch = BatchBuilder::new(0, Compression::None).append(1, None, Some(b"v"), &[]).build();
        log.append(batch, AppendInfo { leader_epoch: 0, now_ms: 1, origin: Origin::Client }).unwrap().pending
    }

    /// Blocks the writer of each log until a timer has expired. Returns whether a worker was one of the writers.
    fn hang_once(runtime: &Runtime, logs: [Arc<Log>; 2]) -> bool {
        for log in logs.iter().rev() {
            append(log).wait().unwrap();
        }
        let release = Arc::new(OnceLock::new());
        let (sender, writers) = channel();
        let (expired, expiry) = channel();
        let released = Arc::clone(&release);
        runtime.spawn(async move {
            for log in logs {
                sleep(Duration::from_millis(1)).await;
                let sender = sender.clone();
                let released = Arc::clone(&released);
                let appender = try_id();
                append(&log).when_acknowledged(Box::new(move |_| {
                    if try_id() != appender {
                        released.wait();
                        sender.send(try_id()).unwrap_or_default();
                    }
                }));
            }
            sleep(Duration::from_millis(1)).await;
            expired.send(()).unwrap();
        });
        let expiry = expiry.recv_timeout(PATIENCE);
        release.set(()).unwrap();
        expiry.expect("the timers run while the writers hang");
        writers.iter().flatten().count() > 0
    }

    #[test]
    fn the_timers_run_while_a_write_in_place_hangs() {
        let runtime = Builder::new_multi_thread().worker_threads(2).enable_time().build().unwrap();
        let _context = runtime.enter();
        let homes = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let dirs = homes.each_ref().map(|home| open(home.path()));
        let begun = Instant::now();
        // A loaded machine can miss the standby.
        while !hang_once(&runtime, dirs.each_ref().map(|(_, log)| Arc::clone(log))) {
            assert!(begun.elapsed() < PATIENCE, "no worker writes in place");
        }
    }
}
