//! The task of the quorum: it passes events to the machine and executes the machine's effects.
//!
//! Appends and requests run in the background. The task waits for all other work on the disk, before the machine
//! receives the next input. So the log never changes between a decision and its execution.

mod committing;
mod following;
mod leading;
pub(crate) mod lease;
mod responding;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use kraft::messages::Request;
use kraft::{Destination, Effect, ElectionState, Input, Machine, RequestId, Token, Violation, VoterSet};
use metadata::Loader;
use protocol::messages::MetadataRecord;
use tokio::sync::mpsc::{Receiver, UnboundedReceiver};
use tokio::time::sleep;

use crate::applied::AppliedMetadata;
use crate::events::{Call, Caller, Event, Events};
use crate::listener::Publisher;
use crate::load::LoadedMetadata;
use crate::log_writer::LogWriter;
use crate::network::Addresses;
use crate::peers::Peers;
use crate::shared::{Phase, Shared};
use crate::snapshots::SnapshotRules;
use crate::voter_changes::describe_voters;
use crate::wire::Reply;
use crate::{Address, Leadership, MetadataListener, QuorumError, VoterStatus, election};

/// The token of requests that this node sends to itself. Nobody waits for their responses.
const OWN_REQUEST: Token = Token(0);

/// Returns the first records of a new cluster.
pub(crate) type Bootstrap = Box<dyn Fn() -> Vec<MetadataRecord> + Send>;

/// The state that only the task of the quorum uses.
pub(crate) struct Driver {
    shared: Arc<Shared>,
    machine: Machine,
    /// The voters that this task published last.
    voters: VoterSet,
    events: Events,
    arrived: UnboundedReceiver<Event>,
    writer: LogWriter,
    /// Whether the only voter is writing `quorum-state` in the background.
    is_persisting: bool,

    applied: AppliedMetadata,
    publisher: Publisher,
    snapshot_rules: SnapshotRules,
    is_writing_snapshot: bool,

    /// The epoch in which this node accepts changes.
    active_epoch: Option<i32>,
    bootstrap: Bootstrap,
    /// The batches that the machine appends next.
    batches: VecDeque<Bytes>,

    peers: Peers,
    addresses: Addresses,
    /// The last fetch of this node, and the uptime at which the node sent it.
    last_fetch: Option<(RequestId, u64)>,
    /// The response that the machine received last.
    last_reply: Option<Reply>,
    /// The parts of the snapshot that this node is fetching.
    fetched_snapshot: Vec<u8>,

    calls: Receiver<Call>,
    callers: BTreeMap<Token, Caller>,
    last_token: Token,
}

impl Driver {
    pub(crate) fn new(
        shared: Arc<Shared>,
        machine_settings: kraft::Settings,
        loaded: LoadedMetadata,
        bootstrap: Bootstrap,
        listener: Arc<dyn MetadataListener>,
        calls: Receiver<Call>,
    ) -> Driver {
        let Shared { host, settings, network, .. } = &*shared;
        let (events, arrived) = Events::new();
        let uptime_ms = host.clock.uptime_ms().unsigned_abs();
        let peers =
            Peers::new(network, settings, machine_settings.node.listeners.clone(), shared.channel_meter.clone());
        let machine = Machine::new(machine_settings, loaded.log, uptime_ms, host.random.next_u64());
        shared.voter_status.send_replace(VoterStatus::of(&machine));

        Driver {
            peers,
            voters: machine.voters().clone(),
            machine,
            writer: LogWriter::new(shared.clone(), events.clone()),
            events,
            arrived,
            is_persisting: false,
            applied: loaded.applied,
            publisher: Publisher::new(listener),
            snapshot_rules: loaded.snapshot_rules,
            is_writing_snapshot: false,
            active_epoch: None,
            bootstrap,
            batches: VecDeque::new(),
            addresses: Addresses::new(network, settings),
            last_fetch: None,
            last_reply: None,
            fetched_snapshot: Vec::new(),
            calls,
            callers: BTreeMap::new(),
            last_token: OWN_REQUEST,
            shared,
        }
    }

    /// Runs until the quorum stops or fails.
    pub(crate) async fn run(mut self) {
        let error = match self.serve().await {
            Ok(()) | Err(QuorumError::Stopped) => QuorumError::Stopped,
            Err(error) => {
                let error = error.into_failure();
                tracing::error!(%error, "metadata changes are no longer possible");
                error
            }
        };

        let committed = Loader::new(self.shared.image.load().image.clone());
        self.shared.pending.lock().failed(error.clone(), committed, self.shared.log.log_end_offset());
        let epoch = self.shared.leadership.get().epoch;
        self.shared.leadership.send_replace(Leadership { epoch, ..Default::default() });
        self.shared.phase.send_replace(Phase::Ended(error));

        // Work in the background still uses the log directory.
        drop((self.events, self.writer, self.peers, self.calls, self.callers));
        while self.arrived.recv().await.is_some() {}
    }

    async fn serve(&mut self) -> Result<(), QuorumError> {
        self.run_until(|driver| driver.shared.pending.lock().is_closed(), None).await?;

        // The quorum stops. First the pending changes finish.
        let has_finished = |driver: &Driver| !driver.machine.is_leader() || driver.is_everything_applied();
        if self.is_only_voter() {
            self.run_until(has_finished, None).await?;
            self.snapshot_rules.make_due();
            return self.run_until(|driver| !driver.is_writing_snapshot, None).await;
        }

        self.run_until(has_finished, Some(self.shared.settings.request_timeout_ms)).await?;
        if self.machine.is_leader() {
            self.input(Input::Resign);
            // The successor may need the vote of this node.
            // After the timeout, this node would start an election itself.
            let has_successor = |driver: &Driver| driver.leader_id().is_some();
            self.run_until(has_successor, Some(self.shared.settings.election_timeout_ms)).await?;
        }
        Ok(())
    }

    async fn run_until(&mut self, is_done: fn(&Driver) -> bool, timeout_ms: Option<u64>) -> Result<(), QuorumError> {
        let deadline_ms = timeout_ms.map(|timeout_ms| self.uptime_ms() + timeout_ms);
        loop {
            self.advance().await?;
            let skips_handover = self.shared.skips_handover.load(Ordering::Acquire);
            if is_done(self) {
                return Ok(());
            }
            if let Some(at_ms) = deadline_ms
                && (skips_handover || self.uptime_ms() >= at_ms)
            {
                return Ok(());
            }

            self.wait(deadline_ms).await?;
        }
    }

    /// Does all work that needs no further event.
    async fn advance(&mut self) -> Result<(), QuorumError> {
        loop {
            while let Some(effect) = self.machine.next_effect() {
                self.execute(effect).await?;
            }

            self.activate_if_ready()?;
            self.renew_lease_if_leading();
            self.publish_voters();
            self.publish_leadership();
            self.shared.meter.lock().note_state(&self.machine);
            self.finish_catching_up();
            self.write_snapshot_if_due();

            if !self.append_next_changes() {
                return Ok(());
            }
        }
    }

    /// Waits for an event, a message, new changes, or the next timeout. An idle single voter has no timeouts.
    async fn wait(&mut self, deadline_ms: Option<u64>) -> Result<(), QuorumError> {
        let tick_ms = self.machine.next_tick_ms().into_iter().chain(deadline_ms).chain(self.next_snapshot_ms()).min();
        let until_tick = Duration::from_millis(tick_ms.unwrap_or(0).saturating_sub(self.uptime_ms()));
        tokio::select! {
            biased;
            Some(event) = self.arrived.recv() => self.handle(event)?,
            Some((id, reply)) = self.peers.next_answer() => self.answered(id, reply),
            Some(call) = self.calls.recv(), if !self.is_persisting => self.called(call),
            () = async { sleep(until_tick).await }, if tick_ms.is_some() => {}
            () = self.shared.has_changes.notified() => {}
        }

        let must_resign = self.shared.must_resign.swap(false, Ordering::AcqRel);
        if must_resign && self.machine.is_leader() && !self.is_only_voter() {
            tracing::error!("the active controller resigns, because its disk hangs");
            self.input(Input::Resign);
        }

        let silent_leader = *self.shared.silent_leader.lock();
        if silent_leader != self.machine.silent_leader() {
            self.input(Input::SilentLeader(silent_leader));
        }

        // Frequent changes must not delay the timeouts.
        if tick_ms.is_some_and(|at_ms| self.uptime_ms() >= at_ms) {
            self.input(Input::Tick);
        }
        Ok(())
    }

    fn uptime_ms(&self) -> u64 {
        self.shared.host.clock.uptime_ms().unsigned_abs()
    }

    fn is_only_voter(&self) -> bool {
        self.machine.is_only_voter()
    }

    fn input(&mut self, input: Input) {
        self.machine.handle(self.uptime_ms(), input);
        self.deactivate_if_deposed();
    }

    fn handle(&mut self, event: Event) -> Result<(), QuorumError> {
        match event {
            Event::StatePersisted(result) => {
                result?;
                self.is_persisting = false;
                self.input(Input::StatePersisted);
            }
            Event::Written(result) => match self.writer.written(result)? {
                Some(end) => self.input(Input::Flushed(end)),
                // Another voter may have free space.
                None if !self.is_only_voter() => self.input(Input::Resign),
                None => {}
            },
            Event::SpaceFreed(result) => {
                result?;
                self.writer.write()?;
            }
            Event::SnapshotWritten(written) => self.snapshot_written(written),
        }
        Ok(())
    }

    async fn execute(&mut self, effect: Effect) -> Result<(), QuorumError> {
        match effect {
            Effect::PersistState(state) => self.persist(state).await?,
            Effect::Send(id, destination, request) => match self.addresses.of(&self.machine, destination) {
                Some(address) if !self.is_silent(&address) => {
                    if matches!(request, Request::Fetch(_)) {
                        self.last_fetch = Some((id, self.uptime_ms()));
                    }
                    self.peers.send(id, address, request);
                }
                _ => self.input(Input::Answered(id, None)),
            },
            Effect::Respond(token, response, read) => self.respond(token, response, read).await?,
            Effect::Append { base_offset, epoch, content } => self.write_own(base_offset, epoch, &content)?,
            Effect::AppendFetched(end_offset) => self.write_fetched(end_offset)?,
            Effect::Truncate(offset) => self.truncate(offset).await?,
            Effect::RaiseHighWatermark(offset) => self.commit(offset).await?,
            Effect::WriteSnapshot(_) => self.collect_snapshot_part(),
            Effect::InstallSnapshot(id) => self.install_snapshot(id).await?,
            Effect::Report(Violation::CommittedRecordsLost { offset, high_watermark }) => {
                let dir = self.shared.log.dir().to_owned();
                let leader_id = self.leader_id().unwrap_or(-1);
                return Err(QuorumError::Contradicted { dir, leader_id, offset, high_watermark });
            }
            Effect::Report(violation) => {
                tracing::error!(?violation, "another node violates the protocol of the quorum")
            }
        }
        Ok(())
    }

    /// Compares addresses, because the silent leader is usually a bootstrap server too.
    fn is_silent(&self, address: &Address) -> bool {
        let silent =
            self.machine.silent_leader().and_then(|id| self.addresses.of(&self.machine, Destination::Node(id)));
        silent.as_ref() == Some(address)
    }

    /// Writes `quorum-state`. The only voter does not wait for it, because its first batch of the epoch contains the
    /// epoch.
    async fn persist(&mut self, state: ElectionState) -> Result<(), QuorumError> {
        let file = election::to_file(state, self.shared.settings.node_id, &self.machine);
        let stored = election::store(self.shared.clone(), file, state.is_recovering);
        if !self.is_only_voter() {
            return self.handle(Event::StatePersisted(stored.await));
        }

        self.is_persisting = true;
        self.events.send_later(async move {
            match stored.await {
                // The pending changes can still be committed.
                Err(QuorumError::Stopped) => None,
                result => Some(Event::StatePersisted(result)),
            }
        });
        Ok(())
    }

    /// The leader of the epoch, unless it is this node and has resigned.
    fn leader_id(&self) -> Option<i32> {
        self.machine.election().leader_id.filter(|id| *id != self.shared.settings.node_id || self.machine.is_leader())
    }

    fn publish_voters(&mut self) {
        let status = VoterStatus::of(&self.machine);
        if self.shared.voter_status.get() != status {
            let previous = self.shared.voter_status.send_replace(status);
            if previous == VoterStatus::Recovering && !self.machine.is_leader() && self.machine.log_end().offset > 0 {
                tracing::info!("this controller started with an empty metadata log, and has now copied the log");
            }
        }

        if self.voters != *self.machine.voters() {
            self.voters = self.machine.voters().clone();
            tracing::info!(voters = describe_voters(&self.voters), "the voters of the metadata quorum have changed");
        }
    }

    fn publish_leadership(&self) {
        let epoch = self.machine.election().epoch;
        let leader_id = self.leader_id();
        let is_active = self.active_epoch.is_some();
        let address = leader_id.and_then(|id| self.addresses.of(&self.machine, Destination::Node(id)));
        let current = Leadership { epoch, leader_id, address, is_active };
        if self.shared.leadership.get() == current {
            return;
        }

        let previous = self.shared.leadership.send_replace(current);
        let has_new_leader = leader_id.is_some() && (previous.epoch, previous.leader_id) != (epoch, leader_id);
        if has_new_leader && !self.is_only_voter() {
            tracing::info!(
                node_id = self.shared.settings.node_id,
                epoch,
                leader_id,
                "the metadata quorum has a new leader"
            );
        }
    }
}
