//! Starts and stops the quorum, and commits changes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI16, Ordering};

use arc_swap::ArcSwap;
use config::Voter;
use host::Host;
use host::threads::Mutex;
use metadata::Image;
use protocol::Uuid;
use protocol::messages::MetadataRecord;
use storage::{Log, LogDir, TopicIdPartition};
use tasks::{spawn_blocking, watch};
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;

use crate::activity::{Activity, LogMeter};
use crate::changes::PendingChanges;
use crate::driver::Driver;
use crate::events::Call;
use crate::format::voter_record;
use crate::load::{self, LoadedMetadata};
use crate::shared::{Phase, Shared};
use crate::voters::{VoterStatus, machine_settings, reject_other_voters, voter, voter_ids};
use crate::wire::METADATA_TOPIC;
use crate::{
    Address, CommittedImage, Endpoint, MetadataLease, MetadataListener, QuorumError, QuorumNetwork, QuorumSettings,
    election,
};

/// The number of received requests that can wait for the task of the quorum. Further callers wait in their own tasks.
const CALLS_MAX: usize = 64;

/// The leader of the quorum, as far as this node knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The newest known epoch.
    pub epoch: i32,
    /// The node id of the leader of this epoch. The leader may have died since.
    pub leader_id: Option<i32>,
    /// The controller listener of the leader.
    pub address: Option<Address>,
    /// Whether this node is the active controller: it leads, has applied all records of previous leaders, and accepts
    /// changes.
    pub is_active: bool,
}

/// The voters except this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OtherVoters {
    /// Their ids and controller listeners. A node that knows no voters yet lists its bootstrap servers, without ids.
    pub nodes: Vec<(Option<i32>, Address)>,
    /// This node can work with the quorum only while at most this many of them fail.
    pub failures_max: usize,
    /// The size of a majority of all voters, with this node. `None` if it knows no voters.
    pub majority: Option<usize>,
    /// Whether this node is a voter with an empty log, which only all voters together can elect.
    pub are_all_needed: bool,
}

/// A change that is committed and applied on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommittedChange<R> {
    /// The reply of the `decide` function.
    pub reply: R,
    /// The offset after the last record. Images at or after this offset contain the change.
    pub offset: i64,
}

/// This node's part in the metadata quorum: a voter or an observer.
pub struct Quorum {
    pub(crate) shared: Arc<Shared>,
    pub(crate) calls: mpsc::Sender<Call>,
    /// The task of the quorum, until it has ended.
    driver: tokio::sync::Mutex<Option<JoinHandle<()>>>,
}

/// Opens and loads the metadata log.
async fn open(
    host: Host,
    log_dir: Arc<LogDir>,
    settings: QuorumSettings,
    network: QuorumNetwork,
) -> Result<(Shared, LoadedMetadata), QuorumError> {
    let id = TopicIdPartition::new(METADATA_TOPIC, Uuid::METADATA_TOPIC_ID, 0);
    let log = log_dir.create_log(&id, settings.log_config.clone())?;

    let loading = spawn_blocking(move || {
        let loaded = load::load(&host, &log_dir, &log, &settings)?;
        let voters = voter_ids(&settings, None);
        if loaded.voters().is_none() && log.log_end_offset() > 0 && voters.contains(&settings.node_id) {
            election::refuse_split(log.dir(), &loaded.former_voters, &voters)?;
        }

        let has_voters = loaded.log.voters.iter().any(|(offset, _)| *offset < loaded.applied.end_offset);
        let shared = Shared {
            voter_status: watch::channel(VoterStatus::Observer).0,
            host,
            log_dir,
            log,
            settings,
            network,
            leadership: watch::channel(Leadership::default()).0,
            phase: watch::channel(Phase::CatchingUp).0,
            snapshot_files: Mutex::new(()),
            image: ArcSwap::from_pointee(loaded.applied.image()),
            lease: Arc::default(),
            kraft_version: AtomicI16::new(has_voters.into()),
            pending: Mutex::new(PendingChanges::default()),
            has_changes: Notify::new(),
            must_resign: AtomicBool::new(false),
            silent_leader: Mutex::new(None),
            skips_handover: AtomicBool::new(false),
            meter: Mutex::new(LogMeter::default()),
            channel_meter: Arc::default(),
        };
        Ok((shared, loaded))
    });
    loading.await.map_err(QuorumError::failed)?
}

impl Quorum {
    /// Opens the metadata log in a log directory, and takes part in a quorum of any size. This node is a voter if the
    /// voters contain it, and otherwise an observer.
    ///
    /// Returns before there is a leader, because an election needs the controller listener: serve it first, and then
    /// wait until this node has [caught up](Quorum::caught_up). If this node leads a new cluster, `bootstrap` turns the
    /// records from formatting into the first change. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// - [`QuorumError::Storage`] or [`QuorumError::File`] if the disk fails.
    /// - [`QuorumError::Damaged`], [`QuorumError::Gap`] or [`QuorumError::UnsupportedLevel`] if the log cannot be
    ///   loaded.
    /// - [`QuorumError::Voters`] if the voters and the settings of this node do not fit together.
    ///
    /// No task runs then. Later failures appear in [`Quorum::ended`].
    pub async fn join(
        host: Host,
        log_dir: Arc<LogDir>,
        settings: QuorumSettings,
        network: QuorumNetwork,
        bootstrap: impl Fn(Vec<MetadataRecord>) -> Vec<MetadataRecord> + Send + 'static,
        listener: Arc<dyn MetadataListener>,
    ) -> Result<Arc<Quorum>, QuorumError> {
        let (shared, loaded) = open(host, log_dir, settings, network).await?;
        Quorum::spawn(Arc::new(shared), loaded, bootstrap, listener)
    }

    /// Like [`join`](Quorum::join), for a node without a network.
    /// Returns when it is the active controller, in a new epoch.
    ///
    /// # Errors
    /// Those of [`join`](Quorum::join) and [`caught_up`](Quorum::caught_up), or [`QuorumError::Voters`] unless this
    /// node is the only voter. No task runs then.
    pub async fn start(
        host: Host,
        log_dir: Arc<LogDir>,
        settings: QuorumSettings,
        bootstrap: impl Fn(Vec<MetadataRecord>) -> Vec<MetadataRecord> + Send + 'static,
        listener: Arc<dyn MetadataListener>,
    ) -> Result<Arc<Quorum>, QuorumError> {
        let (shared, loaded) = open(host, log_dir, settings, QuorumNetwork::isolated()).await?;
        reject_other_voters(&shared.settings, loaded.voters())?;

        let quorum = Quorum::spawn(Arc::new(shared), loaded, bootstrap, listener)?;
        if let Err(error) = quorum.caught_up().await {
            quorum.stop().await;
            return Err(error);
        }
        Ok(quorum)
    }

    /// Starts the task of the quorum.
    fn spawn(
        shared: Arc<Shared>,
        mut loaded: LoadedMetadata,
        bootstrap: impl Fn(Vec<MetadataRecord>) -> Vec<MetadataRecord> + Send + 'static,
        listener: Arc<dyn MetadataListener>,
    ) -> Result<Arc<Quorum>, QuorumError> {
        let machine_settings = machine_settings(&shared.settings, &shared.network, loaded.voters())?;
        let formatted = std::mem::take(&mut loaded.formatted);
        let bootstrap = Box::new(move || bootstrap(formatted.clone()));

        let (calls, called) = mpsc::channel(CALLS_MAX);
        let driver = Driver::new(shared.clone(), machine_settings, loaded, bootstrap, listener, called);
        let driver = tokio::sync::Mutex::new(Some(tokio::spawn(driver.run())));
        Ok(Arc::new(Quorum { shared, calls, driver }))
    }

    /// Waits until this node has applied the records up to a leader's high watermark, and has called
    /// [`MetadataListener::loaded`]. Waits for ever if there is no leader.
    ///
    /// # Errors
    /// The reason from [`Quorum::ended`], if the quorum has stopped or failed, even after it had caught up.
    pub async fn caught_up(&self) -> Result<(), QuorumError> {
        self.wait_for(|phase| !matches!(phase, Phase::CatchingUp)).await
    }

    /// Waits until the quorum has stopped or failed, and returns the reason.
    /// From then on, the metadata of this node does not change.
    pub async fn ended(&self) -> QuorumError {
        self.wait_for(|phase| matches!(phase, Phase::Ended(_))).await.err().unwrap_or(QuorumError::Stopped)
    }

    async fn wait_for(&self, is_reached: fn(&Phase) -> bool) -> Result<(), QuorumError> {
        let mut phase = self.shared.phase.subscribe();
        tokio::select! {
            biased;
            _ = phase.wait_for(is_reached) => {}
            // A task that panics reports no last phase.
            () = self.calls.closed() => {}
        }

        match phase.get() {
            Phase::CaughtUp => Ok(()),
            Phase::CatchingUp => Err(QuorumError::Stopped),
            Phase::Ended(error) => Err(error),
        }
    }

    /// Watches the leader, its address and its epoch.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.shared.leadership.subscribe()
    }

    /// Returns the figures for the metrics. It does not wait for the task of the quorum, whose disk can hang.
    pub fn activity(&self) -> Activity {
        self.shared.meter.lock().read(&self.shared.channel_meter, self.shared.host.clock.monotonic())
    }

    /// Whether this node is the only voter. Then it needs no other node to catch up.
    pub fn is_only_voter(&self) -> bool {
        self.shared.voter_status.get() == VoterStatus::OnlyVoter
    }

    /// Returns the lease that says whether an image is current.
    pub fn lease(&self) -> Arc<MetadataLease> {
        Arc::clone(&self.shared.lease)
    }

    /// Watches whether this node is a voter.
    pub fn voter_status(&self) -> watch::Receiver<VoterStatus> {
        self.shared.voter_status.subscribe()
    }

    /// Returns the offset after the last record of the local log, which may be uncommitted.
    /// `None` if this node counts for no majority.
    pub fn voter_log_end(&self) -> Option<i64> {
        let counts = matches!(self.shared.voter_status.get(), VoterStatus::OnlyVoter | VoterStatus::Voter);
        counts.then(|| self.shared.log.log_end_offset())
    }

    /// Returns the voters except this node.
    ///
    /// # Errors
    /// Only if the quorum has [ended](Quorum::ended).
    pub async fn other_voters(&self) -> Result<OtherVoters, QuorumError> {
        let Shared { network, settings, .. } = &*self.shared;
        let inspected =
            self.inspect(|machine| (machine.voters().clone(), machine.is_voter() && machine.needs_all_voters()));
        let (voters, are_all_needed) = inspected.await?;

        if voters.is_empty() {
            let nodes: Vec<_> = network.bootstrap_servers.iter().map(|address| (None, address.clone())).collect();
            return Ok(OtherVoters {
                failures_max: nodes.len().saturating_sub(1),
                majority: None,
                nodes,
                are_all_needed,
            });
        }

        let nodes = voters.iter().filter(|voter| voter.key.id != settings.node_id).filter_map(|voter| {
            let listener = voter.listeners.iter().find(|listener| listener.name == network.listener_name)?;
            Some((Some(voter.key.id), Address { host: listener.host.clone(), port: listener.port }))
        });
        let majority = Some(voters.majority());
        Ok(OtherVoters { nodes: nodes.collect(), failures_max: (voters.len() - 1) / 2, majority, are_all_needed })
    }

    /// The committed metadata.
    pub fn image(&self) -> Arc<CommittedImage> {
        self.shared.image.load_full()
    }

    /// Changes the metadata. `decide` receives the metadata with all previous changes applied, including uncommitted
    /// ones, and the offset of its first record. It returns the records and a reply. This method returns when the
    /// records are committed and applied on this node.
    ///
    /// Changes are decided one at a time, in the order of the calls, and then wait together. The records of a change
    /// are in one batch, possibly with other changes. Records that exceed a batch (8 MiB or 10,000 records) become a
    /// transaction, whose first record is one offset later than `decide` was called with.
    ///
    /// While the disk is full, changes that cannot free space are rejected.
    /// Changes that were decided before wait for space.
    ///
    /// Only the [active controller](Leadership::is_active) accepts changes.
    /// Dropping the future does not cancel the change.
    ///
    /// # Errors
    /// - [`QuorumError::NotController`], [`QuorumError::Stopped`] or [`QuorumError::Failed`]: if `decide` was called,
    ///   the next leader may still commit the change.
    /// - [`QuorumError::DiskFull`], [`QuorumError::Unfit`], [`QuorumError::Encode`] or [`QuorumError::TooLarge`]:
    ///   nothing has changed, and later changes are possible.
    pub async fn change<R>(
        &self,
        decide: impl FnOnce(&Image, i64) -> (Vec<MetadataRecord>, R) + Send,
    ) -> Result<CommittedChange<R>, QuorumError> {
        let now_ms = self.shared.host.clock.now_ms();
        let decided = self.shared.pending.lock().decide(now_ms, self.shared.disk_full(), decide)?;

        if let Some(outcome) = decided.outcome {
            self.shared.has_changes.notify_one();
            outcome.await.unwrap_or(Err(QuorumError::Stopped))?;
        }
        Ok(CommittedChange { reply: decided.reply, offset: decided.end_offset })
    }

    /// Lets another voter lead, because the disk of this node hangs. Needs no write.
    /// Has no effect on a follower or on the only voter.
    pub fn resign(&self) {
        self.shared.must_resign.store(true, Ordering::Release);
        self.shared.has_changes.notify_one();
    }

    /// Treats a leader like a process that has ended, until a call with `None`. A voter asks for pre-votes, and an
    /// observer asks other nodes for the successor. The leader stays while a majority hears from it.
    pub fn set_silent_leader(&self, leader_id: Option<i32>) {
        // Without a backoff, a request that fails at once would repeat without end.
        let leader_id = if self.shared.settings.retry_backoff_ms > 0 { leader_id } else { None };
        let previous = std::mem::replace(&mut *self.shared.silent_leader.lock(), leader_id);
        if previous != leader_id {
            self.shared.has_changes.notify_one();
        }
    }

    /// The newest epoch that this node knows.
    pub fn leader_epoch(&self) -> i32 {
        self.shared.leadership.get().epoch
    }

    /// The id of the metadata log directory of this node.
    pub fn directory_id(&self) -> Uuid {
        self.shared.settings.directory_id
    }

    /// The level of `kraft.version`: 1 if the voters are in the log, 0 if they are in the settings.
    pub fn kraft_version(&self) -> i16 {
        self.shared.kraft_version.load(Ordering::Acquire)
    }

    /// Moves the voters from the settings to the log, which raises `kraft.version` to 1 (KIP-853). `listener` is the
    /// name of the controller listener. Returns when the voters are committed.
    ///
    /// # Errors
    /// [`QuorumError::Voters`] if another voter does not support the level, or has not reported its versions within 5
    /// s. Nothing has changed then. Otherwise those of [`change`](Quorum::change). Repeating the call is safe.
    pub async fn move_voters_to_log(&self, listener: &str) -> Result<(), QuorumError> {
        if self.shared.settings.voters.len() > 1 {
            self.check_other_voters().await?;
        }

        let id = self.shared.settings.node_id;
        let own = self.shared.settings.voters.iter().filter(|voter| voter.id == id);
        let endpoint =
            |voter: &Voter| Endpoint { name: listener.to_owned(), host: voter.host.clone(), port: voter.port };
        let endpoints: Vec<_> = own.map(endpoint).collect();
        let voter = voter(&voter_record(id, self.directory_id(), &endpoints));

        let now_ms = self.shared.host.clock.now_ms();
        let disk_full = self.shared.disk_full();
        let outcome = self.shared.pending.lock().log_voters(now_ms, disk_full, voter)?;
        self.shared.has_changes.notify_one();
        match outcome {
            Some(outcome) => outcome.await.unwrap_or(Err(QuorumError::Stopped)),
            None => Ok(()),
        }
    }

    /// The offset after the last committed record.
    pub fn high_watermark(&self) -> i64 {
        self.shared.image.load().offset
    }

    /// The offset after the last record.
    pub fn log_end_offset(&self) -> i64 {
        self.shared.log.log_end_offset()
    }

    /// The metadata log. Its records from [`high_watermark`](Quorum::high_watermark) on are not committed.
    pub fn log(&self) -> &Arc<Log> {
        &self.shared.log
    }

    /// Rejects new changes, waits for the pending ones, and ends the task of the quorum. The log directory stays open.
    ///
    /// A leader with other voters waits at most the request timeout for its changes. Then it resigns, and waits at most
    /// the election timeout for a successor. Serve the controller listener until this returns.
    pub async fn stop(&self) {
        self.close();
        let mut driver = self.driver.lock().await;
        if let Some(running) = driver.as_mut() {
            let _ = running.await;
        }
        *driver = None;
    }

    /// Like [`stop`](Quorum::stop), but does not wait for other voters. Use it if a majority of them has ended.
    pub async fn stop_without_successor(&self) {
        self.shared.skips_handover.store(true, Ordering::Release);
        self.stop().await;
    }

    fn close(&self) {
        self.shared.pending.lock().close();
        self.shared.has_changes.notify_one();
    }
}

impl Drop for Quorum {
    fn drop(&mut self) {
        // The task of the quorum ends after the pending changes.
        self.close();
    }
}

impl std::fmt::Debug for Quorum {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Quorum(node {}, epoch {}, {:?})", self.shared.settings.node_id, self.leader_epoch(), self.shared.log)
    }
}
