//! The broker state that the HTTP endpoints show, from startup to shutdown.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use host::Clock;
use host::threads::Mutex;
use metadata::{Index, Partition};
use storage::{LogDir, StorageError};

use crate::Broker;
use crate::monitoring::metrics::ThreadUse;

/// The status of a broker. Available before the broker serves clients and until it has stopped.
pub(crate) struct BrokerStatus {
    stage: Mutex<Stage>,
    clock: Arc<dyn Clock>,
    started: Duration,
    has_caught_up: AtomicBool,
    /// Makes scrapes run one at a time.
    pub(crate) scrape_turn: tokio::sync::Mutex<()>,
    /// The start of the period for the next idle share.
    pub(crate) thread_use: Mutex<ThreadUse>,
}

/// The lifecycle stage of a broker.
#[derive(Clone)]
pub(crate) enum Stage {
    /// The logs and the metadata are being loaded.
    Starting,
    /// The broker serves clients.
    Serving(Arc<Serving>),
    /// The broker is stopping.
    Stopping,
}

/// A broker that serves clients.
pub(crate) struct Serving {
    pub(crate) broker: Arc<Broker>,
    pub(crate) log_dirs: Vec<Arc<LogDir>>,
}

impl BrokerStatus {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Arc<BrokerStatus> {
        let started = clock.monotonic();
        Arc::new(BrokerStatus {
            stage: Mutex::new(Stage::Starting),
            clock,
            started,
            has_caught_up: AtomicBool::new(false),
            scrape_turn: tokio::sync::Mutex::default(),
            thread_use: Mutex::new(ThreadUse::default()),
        })
    }

    pub(crate) fn advance(&self, stage: Stage) {
        // Dropping the old stage may take long, so drop it after releasing the lock.
        let before = std::mem::replace(&mut *self.stage.lock(), stage);
        drop(before);
    }

    pub(crate) fn stage(&self) -> Stage {
        self.stage.lock().clone()
    }

    /// Returns the time since the process started.
    pub(crate) fn uptime(&self) -> Duration {
        self.clock.monotonic().saturating_sub(self.started)
    }

    /// Returns the current time in milliseconds since 1970.
    pub(crate) fn now_ms(&self) -> i64 {
        self.clock.now_ms()
    }

    /// Returns the reasons why the broker is not ready. Empty if it serves clients.
    pub(crate) fn not_ready_reasons(&self) -> Vec<String> {
        match self.stage() {
            Stage::Starting => {
                vec!["the broker is starting: loading logs and metadata".into()]
            }
            Stage::Stopping => vec!["the broker is stopping".into()],
            Stage::Serving(serving) => serving.problems(LogDir::refusal),
        }
    }

    /// Returns the reasons why a rolling restart must wait for this node: it is not ready, or has not caught up since
    /// its start.
    ///
    /// A later lag and a full disk do not count. Both can hit all brokers at once, and a load balancer would then have
    /// no broker left through which clients can read or delete records.
    pub(crate) fn not_caught_up_reasons(&self) -> Vec<String> {
        let Stage::Serving(serving) = self.stage() else { return self.not_ready_reasons() };
        let mut reasons = serving.problems(LogDir::essential_refusal);
        if !self.has_caught_up.load(Ordering::Relaxed) {
            reasons.extend(serving.backlog());
            reasons.extend(serving.loading_indexes());
            self.has_caught_up.fetch_or(reasons.is_empty(), Ordering::Relaxed);
        }
        reasons
    }
}

/// Without a leader, a replica has nothing to copy. A new replica of a reassignment does not protect the partition yet.
fn must_catch_up(partition: &Partition, node_id: i32) -> bool {
    let is_needed = partition.replicas.contains(&node_id) && !partition.adding_replicas.contains(&node_id);
    is_needed && partition.leader >= 0 && !partition.isr.contains(&node_id)
}

impl Serving {
    fn backlog(&self) -> Option<String> {
        let node = &self.broker.node;
        if node.is_recovering_controller() || node.is_observing_controller() {
            return Some("the controller does not vote yet".into());
        }
        let published = node.published();
        let replicas = published.image.topics.indexed(Index::Broker(node.id));
        let count = replicas.filter(|(_, _, partition)| must_catch_up(partition, node.id)).count();
        (count > 0).then(|| format!("replicas that are not in sync yet: {count}"))
    }

    fn loading_indexes(&self) -> Option<String> {
        let count = crate::lookups::loading_count(&self.broker.lookups);
        (count > 0).then(|| format!("topics whose indexes for lookups are loading: {count}"))
    }

    fn problems(&self, refusal: fn(&LogDir) -> Option<StorageError>) -> Vec<String> {
        // Health checks need no login, and the path in an error can contain the name of a topic.
        let failing = self.log_dirs.iter().filter(|dir| refusal(dir).is_some()).map(|dir| {
            format!("cannot write to the journal of {}: the broker's log has the cause", dir.path().display())
        });
        failing.chain(self.registration_problem().map(str::to_owned)).collect()
    }

    fn registration_problem(&self) -> Option<&'static str> {
        match self.broker.membership.incarnation.registration(&self.broker.node.published().image) {
            Some(known) => known.fenced.then_some("the broker is fenced"),
            None => self.broker.node.config().node.roles.broker.then_some("the broker is not registered"),
        }
    }
}
