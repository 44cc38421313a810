//! A toy node: the machine with a toy disk. It executes the effects as the shell does.

use super::disk::{Disk, Snapshot, StoredBatch};
use crate::messages::{FetchedContent, Request, Response, ResponseBody};
use crate::random::Random;
use crate::{
    Content, Destination, Effect, Input, KRaftVersions, Machine, Read, ReplicaKey, RequestId, Settings, Token, Voter,
    VoterSet,
};
use protocol::{ErrorCode, Uuid};

/// Number of parts in which a follower fetches a snapshot.
const SNAPSHOT_PARTS: i64 = 2;

/// A response with the data that the shell adds.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Answer {
    pub response: Response,
    pub batches: Vec<StoredBatch>,
    pub snapshot: Option<Snapshot>,
}

/// An effect that takes time, or that others notice.
#[derive(Clone, Debug)]
pub enum Action {
    PersistState,
    Flush,
    Send(RequestId, Destination, Request),
    Respond(Token, Answer),
    Install(Snapshot),
    Commit(i64),
}

#[derive(Clone, Debug)]
pub struct Node {
    pub settings: Settings,
    pub disk: Disk,
    pub machine: Machine,
    /// Number of batches in a response.
    pub batches_max: usize,
    /// Number of restarts.
    pub incarnation: u32,
    /// The data of the response that the machine is processing.
    batches: Vec<StoredBatch>,
    snapshot: Option<Snapshot>,
}

/// A voter with a directory id that follows from its node id.
pub fn voter(id: i32) -> Voter {
    let key = ReplicaKey { id, directory_id: Uuid([id as u8 + 1; 16]) };
    Voter { key, listeners: Vec::new(), kraft_versions: KRaftVersions { min: 0, max: 1 } }
}

/// The voters of `controller.quorum.voters`, which has no directory ids.
pub fn configured_voters(ids: impl Iterator<Item = i32>) -> VoterSet {
    let without_directory = |id| ReplicaKey { id, directory_id: Uuid::ZERO };
    ids.map(|id| Voter { key: without_directory(id), ..voter(id) }).collect()
}

impl Node {
    pub fn new(settings: Settings, disk: Disk, uptime_ms: u64, seed: u64) -> Node {
        let machine = Machine::new(settings.clone(), disk.load(), uptime_ms, seed);
        Node { settings, disk, machine, batches_max: 3, incarnation: 0, batches: Vec::new(), snapshot: None }
    }

    /// Replaces the disk of a stopped node. The new log directory has another id.
    pub fn replace_disk(&mut self) {
        self.disk = Disk::new(None);
        self.settings.node.key.directory_id = Uuid([self.id() as u8 + 101; 16]);
    }

    /// Kills the process and starts it again.
    pub fn restart(&mut self, uptime_ms: u64, random: &mut Random) {
        self.disk.crash(random);
        let fault = self.machine.fault;
        self.machine = Machine::new(self.settings.clone(), self.disk.load(), uptime_ms, random.below(u64::MAX));
        self.machine.fault = fault;
        self.incarnation += 1;
    }

    /// Whether the node is a recovering voter, or would be one after a restart.
    pub fn is_recovering(&self) -> bool {
        self.disk.load().election.is_none_or(|state| state.is_recovering)
    }

    pub fn id(&self) -> i32 {
        self.settings.node.key.id
    }

    pub fn handle_answer(&mut self, uptime_ms: u64, id: RequestId, answer: Option<Answer>) {
        let response = answer.map(|answer| {
            self.batches = answer.batches;
            self.snapshot = answer.snapshot;
            answer.response
        });
        self.machine.handle(uptime_ms, Input::Answered(id, response));
    }

    /// Executes the next effects until one of them concerns others.
    pub fn next_action(&mut self) -> Option<Action> {
        loop {
            let effect = self.machine.next_effect()?;
            if let Some(action) = self.execute(effect) {
                return Some(action);
            }
        }
    }

    fn execute(&mut self, effect: Effect) -> Option<Action> {
        match effect {
            Effect::PersistState(state) => {
                self.disk.write_state(state);
                Some(Action::PersistState)
            }
            Effect::Send(id, to, request) => Some(Action::Send(id, to, request)),
            Effect::Respond(token, response, read) => Some(Action::Respond(token, self.read(response, read))),
            Effect::Append { base_offset, epoch, content } => {
                self.append(base_offset, epoch, &content);
                Some(Action::Flush)
            }
            Effect::AppendFetched(end_offset) => {
                for batch in std::mem::take(&mut self.batches) {
                    if batch.header.end_offset <= end_offset {
                        self.disk.append(batch);
                    }
                }
                assert_eq!(self.disk.log.end(), end_offset, "the fetched batches end elsewhere");
                Some(Action::Flush)
            }
            Effect::Truncate(offset) => {
                self.disk.truncate(offset);
                None
            }
            Effect::RaiseHighWatermark(offset) => {
                self.disk.high_watermark = self.disk.high_watermark.max(offset);
                Some(Action::Commit(offset))
            }
            Effect::WriteSnapshot(_) => None,
            Effect::InstallSnapshot(id) => {
                let snapshot = self.snapshot.take().expect("the last response has the snapshot");
                assert_eq!(snapshot.id, id, "another snapshot was requested");
                Some(Action::Install(snapshot))
            }
            Effect::Report(violation) => panic!("node {}: {violation:?}", self.id()),
        }
    }

    fn append(&mut self, base_offset: i64, epoch: i32, content: &Content) {
        let end_offset = base_offset + content.len();
        let voters = content.voter_set().cloned();
        let header = crate::messages::Batch { base_offset, end_offset, epoch, voters };
        let author = (self.id() as u64) << 32 | u64::from(self.incarnation);
        self.disk.append(StoredBatch { header, value: author << 20 | (epoch as u64) << 10 | base_offset as u64 });
    }

    fn read(&self, mut response: Response, read: Option<Read>) -> Answer {
        let mut batches = Vec::new();
        let mut snapshot = None;
        match (read, &mut response.body) {
            (Some(Read::Batches(offset)), ResponseBody::Fetch(fetched)) => {
                let log = self.disk.log.batches.iter().filter(|batch| batch.header.base_offset >= offset);
                batches = log.take(self.batches_max).cloned().collect();
                let headers = batches.iter().map(|batch| batch.header.clone()).collect();
                fetched.content = FetchedContent::Batches(headers);
            }
            (Some(Read::Snapshot(id, position)), ResponseBody::FetchSnapshot(part)) => {
                snapshot = self.disk.log.snapshots.iter().find(|snapshot| snapshot.id == id).cloned();
                part.size = SNAPSHOT_PARTS;
                part.len = 1;
                if position >= SNAPSHOT_PARTS {
                    response.error = ErrorCode::PositionOutOfRange;
                }
            }
            _ => {}
        }
        Answer { response, batches, snapshot }
    }

    /// Writes a snapshot of all committed records.
    pub fn create_snapshot(&mut self, uptime_ms: u64) {
        let end_offset = self.machine.high_watermark();
        let (id, voters) = self.machine.snapshot_at(end_offset);
        let is_new = self.disk.log.snapshots.last().is_none_or(|last| last.id < id);
        if end_offset > self.disk.log.start && is_new && !self.machine.is_installing {
            let snapshot = Snapshot { id, voters: voters.cloned(), digest: self.disk.log.digest_at(end_offset) };
            self.disk.add_snapshot(snapshot);
            self.machine.handle(uptime_ms, Input::SnapshotCreated(id));
        }
    }

    /// Deletes all records before the newest snapshot.
    pub fn clean_log(&mut self, uptime_ms: u64) {
        let latest = self.disk.log.snapshots.last().map(|snapshot| snapshot.id);
        let deletable = latest.filter(|id| id.offset > self.disk.log.start && !self.machine.is_installing);
        if let Some(id) = deletable {
            self.disk.raise_start(id);
            self.machine.handle(uptime_ms, Input::LogStartRaised(id));
        }
    }
}
