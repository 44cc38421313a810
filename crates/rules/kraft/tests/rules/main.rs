//! The rules of the protocol, one node at a time.

mod failover;
mod hostile;
mod reports;

use kraft::messages::*;
use kraft::*;
use protocol::{ErrorCode, Uuid};

const DIRECTORY: Uuid = Uuid([7; 16]);

/// A node whose disk is fast.
struct Node {
    machine: Machine,
    uptime_ms: u64,
    /// The effects since the last call of `take`.
    effects: Vec<Effect>,
}

fn voter(id: i32) -> Voter {
    let key = ReplicaKey { id, directory_id: DIRECTORY };
    Voter { key, listeners: Vec::new(), kraft_versions: KRaftVersions { min: 0, max: 1 } }
}

fn voters(ids: &[i32]) -> VoterSet {
    ids.iter().map(|id| voter(*id)).collect()
}

/// An empty log with the voters from formatting.
fn formatted(ids: &[i32]) -> StoredState {
    StoredState { voters: vec![(-1, voters(ids))], ..StoredState::default() }
}

/// The end of a log.
fn end(epoch: i32, offset: i64) -> OffsetAndEpoch {
    OffsetAndEpoch { epoch, offset }
}

impl Node {
    /// Starts a node whose voters come from formatting.
    fn formatted(id: i32, ids: &[i32]) -> Node {
        Node::start(id, formatted(ids))
    }

    fn start(id: i32, loaded: StoredState) -> Node {
        Node::with_settings(Settings::new(voter(id), VoterSet::default(), 0), loaded)
    }

    fn with_settings(settings: Settings, loaded: StoredState) -> Node {
        // The simulations test recovering voters and the first election.
        let settings = Settings { is_controller: false, allows_missing_voters: true, ..settings };
        let machine = Machine::new(settings, loaded, 1_000, 1);
        let mut node = Node { machine, uptime_ms: 1_000, effects: Vec::new() };
        node.execute();
        node
    }

    fn execute(&mut self) {
        while let Some(effect) = self.machine.next_effect() {
            let input = match &effect {
                Effect::PersistState(_) => Some(Input::StatePersisted),
                Effect::Append { .. } | Effect::AppendFetched(_) => Some(Input::Flushed(self.machine.log_end())),
                Effect::InstallSnapshot(id) => Some(Input::SnapshotInstalled(*id, Some(voters(&[0, 1, 2])))),
                _ => None,
            };
            self.effects.push(effect);
            if let Some(input) = input {
                self.machine.handle(self.uptime_ms, input);
            }
        }
    }

    fn handle(&mut self, input: Input) {
        self.machine.handle(self.uptime_ms, input);
        self.execute();
    }

    fn tick(&mut self) {
        self.uptime_ms = self.machine.next_tick_ms().expect("the node has a deadline");
        self.handle(Input::Tick);
    }

    /// Runs all ticks of the next milliseconds.
    fn wait(&mut self, duration_ms: u64) {
        let end_ms = self.uptime_ms + duration_ms;
        while self.machine.next_tick_ms().is_some_and(|at_ms| at_ms <= end_ms) {
            self.tick();
        }
        self.uptime_ms = end_ms;
    }

    fn asks_for_votes(&mut self) -> bool {
        self.sent().iter().any(|(_, _, request)| matches!(request, Request::Vote(_)))
    }

    fn grants(&mut self, vote: Request) -> bool {
        self.request(vote).is_some_and(|response| response.body == ResponseBody::Vote { granted: true })
    }

    /// Answers the FetchSnapshot request of the node with the whole snapshot.
    fn snapshot_fetched(&mut self, snapshot: OffsetAndEpoch) {
        let (id, ..) = self.sent().pop().expect("the node fetches the snapshot");
        self.respond_to(id, None, whole(snapshot));
    }

    fn take(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    /// The requests since the last call.
    fn sent(&mut self) -> Vec<(RequestId, Destination, Request)> {
        let sent = |effect| if let Effect::Send(id, to, request) = effect { Some((id, to, request)) } else { None };
        self.take().into_iter().filter_map(sent).collect()
    }

    fn respond_to(&mut self, id: RequestId, leader_id: Option<i32>, body: ResponseBody) {
        let epoch = self.machine.election().epoch;
        self.handle(Input::Answered(id, Some(Response { error: ErrorCode::None, epoch, leader_id, body })));
    }

    /// Sends a request to the node. Returns its response, if there is one yet.
    fn request(&mut self, request: Request) -> Option<Response> {
        let earlier = self.effects.len();
        self.handle(Input::Received(Token(1), request));
        self.effects[earlier..].iter().find_map(|effect| match effect {
            Effect::Respond(Token(1), response, _) => Some(response.clone()),
            _ => None,
        })
    }

    fn error_of(&mut self, request: Request) -> ErrorCode {
        self.request(request).expect("the node responds at once").error
    }

    /// Lets all other voters vote for this node.
    fn win_election(&mut self) {
        while !self.machine.is_leader() {
            self.tick();
            self.grant_votes();
        }
    }

    fn grant_votes(&mut self) {
        for (id, _, request) in self.sent() {
            if matches!(request, Request::Vote(_)) {
                self.respond_to(id, None, ResponseBody::Vote { granted: true });
                return self.grant_votes();
            }
        }
    }

    /// Follows a leader in an epoch.
    fn follow(&mut self, leader_id: i32, epoch: i32) {
        let request = BeginQuorumEpochRequest { epoch, leader_id, voter: None };
        self.handle(Input::Received(Token(0), Request::BeginQuorumEpoch(request)));
        assert_eq!(self.machine.election().leader_id, Some(leader_id));
    }

    /// Answers the fetch that the node has sent.
    fn fetched(&mut self, high_watermark: i64, content: FetchedContent) {
        let (id, ..) = self.sent().pop().expect("the node fetches");
        let leader_id = self.machine.election().leader_id;
        self.respond_to(
            id,
            leader_id,
            ResponseBody::Fetch(FetchResult { high_watermark: Some(high_watermark), content }),
        );
    }
}

fn fetch(id: i32, epoch: i32, end: OffsetAndEpoch) -> Request {
    let replica = voter(id).key;
    Request::Fetch(FetchRequest { epoch, replica, end, high_watermark: 0, max_wait_ms: 0 })
}

fn whole(snapshot: OffsetAndEpoch) -> ResponseBody {
    ResponseBody::FetchSnapshot(SnapshotPart { snapshot, size: 9, position: 0, len: 9 })
}

fn vote(id: i32, epoch: i32, last: OffsetAndEpoch, pre_vote: bool) -> Request {
    Request::Vote(VoteRequest { epoch, candidate: voter(id).key, voter: None, last, pre_vote })
}

/// Creates random messages: some could be true, some have extreme values.
struct Liar(u64);

impl Liar {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) % limit
    }

    fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.below(values.len() as u64) as usize]
    }

    fn number(&mut self, near: i64) -> i64 {
        let near = near.saturating_add(self.pick(&[-1, 0, 0, 0, 1, 2]));
        self.pick(&[near, near, near, near, near, 0, -1, i64::MIN, i64::MAX])
    }

    fn epoch(&mut self, node: &Node) -> i32 {
        let epoch = node.machine.election().epoch + self.pick(&[-1, 0, 0, 0, 0, 1]);
        self.pick(&[epoch, epoch, epoch, epoch, epoch, epoch, 0, -1, i32::MIN, i32::MAX])
    }

    fn id(&mut self) -> i32 {
        self.pick(&[0, 1, 1, 2, 2, 3, -1, i32::MIN, i32::MAX])
    }

    fn key(&mut self) -> ReplicaKey {
        ReplicaKey { id: self.id(), directory_id: self.pick(&[DIRECTORY, DIRECTORY, Uuid::ZERO, Uuid([9; 16])]) }
    }

    fn end(&mut self, node: &Node) -> OffsetAndEpoch {
        OffsetAndEpoch { epoch: self.epoch(node), offset: self.number(node.machine.log_end().offset) }
    }

    fn request(&mut self, node: &Node) -> Request {
        let epoch = self.epoch(node);
        let leader_id = self.id();
        let voter = Some(self.key());
        let end = self.end(node);
        let replica = self.key();
        let described = Voter { key: self.key(), ..voter_0() };
        match self.below(9) {
            0 | 1 => {
                let pre_vote = self.below(2) == 0;
                Request::Vote(VoteRequest { epoch, candidate: replica, voter, last: end, pre_vote })
            }
            2 => Request::BeginQuorumEpoch(BeginQuorumEpochRequest { epoch, leader_id, voter }),
            3 => {
                let preferred_successors = (0..self.below(99)).map(|_| self.key()).collect();
                Request::EndQuorumEpoch(EndQuorumEpochRequest { epoch, leader_id, preferred_successors })
            }
            4 | 5 => {
                let high_watermark = self.number(end.offset);
                let max_wait_ms = self.pick(&[0, 500, u64::MAX]);
                Request::Fetch(FetchRequest { epoch, replica, end, high_watermark, max_wait_ms })
            }
            6 => {
                let position = self.number(0);
                Request::FetchSnapshot(FetchSnapshotRequest { epoch, replica, snapshot: end, position })
            }
            7 => Request::AddVoter(AddVoterRequest { voter: described, ack_when_committed: true }),
            _ => self.pick_voter_change(epoch, replica, described),
        }
    }

    fn pick_voter_change(&mut self, epoch: i32, key: ReplicaKey, voter: Voter) -> Request {
        match self.below(2) {
            0 => Request::RemoveVoter(key),
            _ => Request::UpdateVoter(UpdateVoterRequest { epoch, voter }),
        }
    }

    fn response(&mut self, node: &Node, request: &Request) -> Response {
        let errors = [ErrorCode::NotLeaderOrFollower, ErrorCode::FencedLeaderEpoch, ErrorCode::SnapshotNotFound];
        let error = if self.below(5) == 0 { self.pick(&errors) } else { ErrorCode::None };
        let known = node.machine.election().leader_id;
        let other = Some(self.id());
        let leader_id = self.pick(&[known, known, known, known, None, other]);
        let body = match request {
            Request::Vote(_) => ResponseBody::Vote { granted: self.below(3) > 0 },
            Request::Fetch(_) => ResponseBody::Fetch(self.fetched(node)),
            Request::FetchSnapshot(request) => ResponseBody::FetchSnapshot(SnapshotPart {
                snapshot: request.snapshot,
                position: self.number(request.position),
                size: self.number(10),
                len: self.number(5),
            }),
            Request::ApiVersions => ResponseBody::ApiVersions(Some(voter_0().kraft_versions)),
            Request::EndQuorumEpoch(_) => ResponseBody::EndQuorumEpoch,
            _ => ResponseBody::UpdateVoter,
        };
        Response { error, epoch: self.epoch(node), leader_id, body }
    }

    fn fetched(&mut self, node: &Node) -> FetchResult {
        let content = match self.below(6) {
            0 => FetchedContent::Diverging(self.end(node)),
            1 => FetchedContent::Snapshot(self.end(node)),
            _ => {
                let base_offset = self.number(node.machine.log_end().offset);
                let epoch = self.epoch(node);
                let end_offset = base_offset.saturating_add(self.pick(&[1, 3, 0, -1]));
                let voters = voters(&[0, 1, 2][..self.below(4) as usize]);
                let voters = (self.below(4) == 0).then_some(voters);
                FetchedContent::Batches(vec![Batch { base_offset, end_offset, epoch, voters }])
            }
        };
        FetchResult { high_watermark: Some(self.number(node.machine.log_end().offset)), content }
    }
}

fn voter_0() -> Voter {
    voter(0)
}

#[test]
fn no_message_stops_a_node() {
    for seed in 1..3_000 {
        let mut node = Node::formatted(0, &[0, 1, 2]);
        let mut liar = Liar(seed << 20);
        for _ in 0..200 {
            match liar.below(5) {
                0 if node.machine.next_tick_ms().is_some() => node.tick(),
                1 | 2 => {
                    let request = liar.request(&node);
                    node.handle(Input::Received(Token(1), request));
                }
                _ => {
                    let Some((id, _, request)) = node.sent().pop() else { continue };
                    let response = liar.response(&node, &request);
                    node.handle(Input::Answered(id, Some(response)));
                }
            }
        }
    }
}

fn batch(base_offset: i64, epoch: i32) -> Batch {
    Batch { base_offset, end_offset: base_offset + 1, epoch, voters: None }
}

#[test]
fn the_only_voter_leads_at_once_while_quorum_state_is_being_written() {
    let loaded = StoredState { voters: vec![(-1, voters(&[0]))], ..StoredState::default() };
    let mut machine = Machine::new(Settings::new(voter(0), VoterSet::default(), 0), loaded, 0, 1);
    let state = ElectionState { epoch: 1, leader_id: Some(0), voted: Some(voter(0).key), is_recovering: false };
    assert_eq!(machine.next_effect(), Some(Effect::PersistState(state)));
    let content = Content::LeaderChange { voters: vec![0], granting_voters: vec![0], voter_set: Some(voters(&[0])) };
    assert_eq!(machine.next_effect(), Some(Effect::Append { base_offset: 0, epoch: 1, content }));
    machine.handle(1, Input::Flushed(end(1, 3)));
    assert_eq!(machine.next_effect(), Some(Effect::RaiseHighWatermark(3)));
    machine.handle(2, Input::Received(Token(1), fetch(5, 1, end(0, 0))));
    assert_eq!(machine.next_effect(), None, "messages wait for quorum-state");
    machine.handle(3, Input::StatePersisted);
    assert!(matches!(machine.next_effect(), Some(Effect::Respond(..))));
}

#[test]
fn a_vote_is_on_disk_before_the_candidate_gets_it() {
    let mut node = Node::formatted(0, &[0, 1, 2]);
    node.machine.handle(1_001, Input::Received(Token(1), vote(1, 5, end(0, 0), false)));
    let state = ElectionState { epoch: 5, leader_id: None, voted: Some(voter(1).key), is_recovering: false };
    assert_eq!(node.machine.next_effect(), Some(Effect::PersistState(state)));
    assert_eq!(node.machine.next_effect(), None);
    node.machine.handle(1_002, Input::StatePersisted);
    assert!(matches!(
        node.machine.next_effect(),
        Some(Effect::Respond(_, Response { body: ResponseBody::Vote { granted: true }, .. }, _))
    ));
}

#[test]
fn invalid_and_outdated_requests_get_kafkas_errors() {
    let mut node = Node::formatted(0, &[0, 1, 2]);
    node.follow(1, 5);
    let other_directory = ReplicaKey { id: 0, directory_id: Uuid([9; 16]) };
    let announcement = BeginQuorumEpochRequest { epoch: 5, leader_id: 1, voter: Some(other_directory) };
    for (request, error) in [
        (vote(2, 4, end(0, 0), false), ErrorCode::FencedLeaderEpoch),
        (vote(2, 6, end(6, 9), false), ErrorCode::InvalidRequest),
        (vote(2, 6, end(7, 9), true), ErrorCode::InvalidRequest),
        (vote(-1, 6, end(0, 0), false), ErrorCode::InvalidRequest),
        (fetch(2, 4, end(0, 0)), ErrorCode::FencedLeaderEpoch),
        (fetch(2, 5, end(0, 0)), ErrorCode::NotLeaderOrFollower),
        (fetch(2, 6, end(0, 0)), ErrorCode::UnknownLeaderEpoch),
        (fetch(2, 5, end(0, -1)), ErrorCode::InvalidRequest),
        (fetch(2, 5, end(6, 0)), ErrorCode::InvalidRequest),
        (Request::BeginQuorumEpoch(announcement), ErrorCode::InvalidVoterKey),
        (Request::RemoveVoter(voter(1).key), ErrorCode::NotLeaderOrFollower),
    ] {
        assert_eq!(node.error_of(request.clone()), error, "{request:?}");
    }
    assert_eq!(node.machine.election().epoch, 5);
}

#[test]
fn a_follower_rejects_pre_votes_once_its_leader_has_answered() {
    let mut node = Node::formatted(0, &[0, 1, 2]);
    node.follow(1, 5);
    let pre_vote = |node: &mut Node| node.request(vote(2, 5, end(0, 0), true)).map(|response| response.body);
    assert_eq!(pre_vote(&mut node), Some(ResponseBody::Vote { granted: true }));
    node.fetched(0, FetchedContent::Batches(Vec::new()));
    assert_eq!(pre_vote(&mut node), Some(ResponseBody::Vote { granted: false }));
}

#[test]
fn a_leader_resigns_if_too_few_voters_fetch() {
    let mut node = Node::formatted(0, &[0, 1, 2]);
    node.win_election();
    let elected_ms = node.uptime_ms;
    while node.machine.is_leader() {
        node.tick();
    }
    assert_eq!(node.uptime_ms - elected_ms, 3_000);
    let successors =
        |(_, _, request)| if let Request::EndQuorumEpoch(request) = request { Some(request) } else { None };
    assert_eq!(node.sent().into_iter().filter_map(successors).count(), 2);
}

#[test]
fn successors_start_their_elections_one_after_the_other() {
    let delay_ms = |id| {
        let mut node = Node::formatted(id, &[0, 1, 2, 3]);
        node.follow(0, 1);
        let preferred_successors = [1, 2, 3].map(|id| voter(id).key).to_vec();
        node.request(Request::EndQuorumEpoch(EndQuorumEpochRequest { epoch: 1, leader_id: 0, preferred_successors }));
        while !node.asks_for_votes() {
            node.tick();
        }
        node.uptime_ms - 1_000
    };
    assert_eq!([1, 2, 3].map(delay_ms), [0, 250, 500]);
}

#[test]
fn a_follower_keeps_committed_records_that_its_leader_lacks() {
    let mut node = Node::formatted(0, &[0, 1, 2]);
    node.follow(1, 5);
    node.fetched(2, FetchedContent::Batches(vec![batch(0, 5), batch(1, 5), batch(2, 5)]));
    assert_eq!((node.machine.log_end(), node.machine.high_watermark()), (end(5, 3), 2));
    node.fetched(2, FetchedContent::Diverging(end(5, 1)));
    let violation = Violation::CommittedRecordsLost { offset: 1, high_watermark: 2 };
    assert!(node.take().contains(&Effect::Report(violation)));
    assert_eq!(node.machine.log_end(), end(5, 3));
}

#[test]
fn a_leader_that_restarts_never_writes_to_its_epoch_again() {
    let mut node = Node::formatted(0, &[0, 1, 2]);
    node.win_election();
    let election = Some(node.machine.election());
    let loaded = StoredState { election, voters: vec![(-1, voters(&[0, 1, 2]))], ..StoredState::default() };
    let mut node = Node::start(0, loaded);
    assert!(!node.machine.is_leader());
    assert_eq!(
        node.request(vote(1, 1, end(0, 0), false)).map(|response| response.body),
        Some(ResponseBody::Vote { granted: false })
    );
    node.win_election();
    assert!(node.machine.election().epoch > 1);
}

#[test]
fn records_of_older_epochs_are_committed_with_the_first_record_of_the_new_one() {
    let epochs = vec![EpochStart { epoch: 3, start_offset: 0 }];
    let loaded = StoredState { end_offset: 9, epochs, voters: vec![(2, voters(&[0, 1, 2]))], ..StoredState::default() };
    let mut node = Node::start(0, loaded);
    node.win_election();
    let epoch = node.machine.election().epoch;
    node.request(fetch(1, epoch, end(3, 9)));
    assert_eq!(node.machine.high_watermark(), 0);
    node.request(fetch(1, epoch, end(epoch, 10)));
    assert_eq!(node.machine.high_watermark(), 10);
}

#[test]
fn the_leader_tells_followers_to_truncate_or_to_fetch_a_snapshot() {
    let epochs = vec![EpochStart { epoch: 3, start_offset: 10 }, EpochStart { epoch: 5, start_offset: 20 }];
    let loaded = StoredState {
        start_offset: 10,
        end_offset: 30,
        epochs,
        snapshots: vec![end(2, 10), end(3, 15)],
        voters: vec![(9, voters(&[0, 1, 2]))],
        ..StoredState::default()
    };
    let mut node = Node::start(0, loaded);
    node.win_election();
    let epoch = node.machine.election().epoch;
    for (follower, expected) in [
        (end(3, 20), FetchedContent::Batches(Vec::new())),
        (end(2, 10), FetchedContent::Batches(Vec::new())),
        (end(3, 25), FetchedContent::Diverging(end(3, 20))),
        (end(4, 25), FetchedContent::Diverging(end(3, 20))),
        (end(2, 9), FetchedContent::Snapshot(end(3, 15))),
        (end(1, 25), FetchedContent::Snapshot(end(3, 15))),
        (end(0, 0), FetchedContent::Snapshot(end(3, 15))),
    ] {
        let response = node.request(fetch(1, epoch, follower)).expect("the leader responds at once");
        let ResponseBody::Fetch(fetched) = response.body else { panic!("{response:?}") };
        assert_eq!(fetched.content, expected, "{follower:?}");
    }
}

#[test]
fn the_leader_makes_one_voter_change_at_a_time() {
    let mut node = Node::formatted(0, &[0]);
    assert_eq!(node.error_of(Request::RemoveVoter(voter(5).key)), ErrorCode::VoterNotFound);
    let add = |id| Request::AddVoter(AddVoterRequest { voter: voter(id), ack_when_committed: true });
    assert_eq!(node.error_of(add(0)), ErrorCode::DuplicateVoter);
    node.request(fetch(1, 1, end(1, 3)));
    assert_eq!(node.request(add(1)), None);
    assert_eq!(node.error_of(add(2)), ErrorCode::RequestTimedOut);
    node.take();
    node.uptime_ms += 2_000;
    node.handle(Input::Tick);
    let timed_out = |effect: &Effect| matches!(effect, Effect::Respond(_, response, _) if response.error == ErrorCode::RequestTimedOut);
    assert!(node.take().iter().any(timed_out), "the new voter does not respond");
    assert_eq!(node.request(add(1)), None);
    let (id, to, _) = node.sent().pop().expect("the leader asks for versions");
    assert_eq!(to, Destination::Node(1));
    node.respond_to(id, None, ResponseBody::ApiVersions(Some(KRaftVersions { min: 0, max: 1 })));
    assert_eq!((node.machine.voters().len(), node.machine.high_watermark()), (2, 3));
    assert_eq!(node.error_of(add(2)), ErrorCode::RequestTimedOut);
    node.request(fetch(1, 1, end(1, 4)));
    assert_eq!(node.machine.high_watermark(), 4);
    assert!(node.effects.iter().any(|effect| matches!(
        effect,
        Effect::Respond(_, Response { error: ErrorCode::None, body: ResponseBody::AddVoter, .. }, _)
    )));
}

#[test]
fn the_leader_logs_configured_voters_when_all_have_described_themselves() {
    let without_directory = |id| Voter { key: ReplicaKey { id, directory_id: Uuid::ZERO }, ..voter(id) };
    let settings = Settings::new(voter(0), [0, 1].map(without_directory).into_iter().collect(), 0);
    let machine = Machine::new(settings, StoredState::default(), 1_000, 1);
    let mut node = Node { machine, uptime_ms: 1_000, effects: Vec::new() };
    node.win_election();
    assert_eq!(node.machine.log_voters(0), Err(ErrorCode::RequestTimedOut));
    node.request(fetch(1, 1, end(1, 1)));
    let update = UpdateVoterRequest { epoch: 1, voter: voter(1) };
    assert_eq!(node.error_of(Request::UpdateVoter(update)), ErrorCode::None);
    assert_eq!(node.machine.log_voters(0), Ok(1));
    assert_eq!((node.machine.kraft_version(), node.machine.voters()), (1, &voters(&[0, 1])));
}

#[test]
fn an_election_has_no_pre_vote_if_a_voter_does_not_know_it() {
    let mut node = Node::formatted(0, &[0, 1, 2]);
    node.tick();
    let is_pre_vote = |request: &Request| matches!(request, Request::Vote(VoteRequest { pre_vote: true, .. }));
    let (id, _, request) = node.sent().pop().expect("the node asks for votes");
    assert!(is_pre_vote(&request));
    let body = ResponseBody::Vote { granted: false };
    let response = Response { error: ErrorCode::UnsupportedVersion, epoch: 0, leader_id: None, body };
    node.handle(Input::Answered(id, Some(response)));
    assert_eq!(node.machine.election().epoch, 1);
    assert!(node.sent().iter().all(|(_, _, request)| !is_pre_vote(request)));
}

#[test]
fn epochs_from_others_cannot_overflow() {
    let mut node = Node::formatted(0, &[0, 1, 2]);
    assert_eq!(node.error_of(vote(1, i32::MAX, end(0, 0), false)), ErrorCode::InvalidRequest);
    assert_eq!(node.machine.election().epoch, 0);
}

#[test]
fn a_leader_that_removes_itself_resigns_when_the_others_have_the_record() {
    let mut node = Node::formatted(0, &[0, 1, 2]);
    node.win_election();
    node.request(fetch(1, 1, end(1, 3)));
    assert_eq!(node.request(Request::RemoveVoter(voter(0).key)), None);
    node.request(fetch(1, 1, end(1, 4)));
    assert!(node.machine.is_leader());
    node.request(fetch(2, 1, end(1, 4)));
    assert!(!node.machine.is_leader());
}

#[test]
fn a_snapshot_replaces_uncommitted_records_of_a_newer_epoch() {
    // This node led epoch 4 without a commit. Then the leader of epoch 5 committed more records of epoch 3.
    for end_offset in [8, 15] {
        let epochs = vec![EpochStart { epoch: 3, start_offset: 0 }, EpochStart { epoch: 4, start_offset: 5 }];
        let mut node = Node::start(0, StoredState { end_offset, epochs, ..formatted(&[0, 1, 2]) });
        node.follow(1, 5);
        node.fetched(16, FetchedContent::Snapshot(end(3, 15)));
        node.snapshot_fetched(end(3, 15));
        assert_eq!(node.machine.log_end(), end(3, 15));
    }
}

#[test]
fn a_late_response_does_not_truncate_records_that_the_follower_has_confirmed() {
    let settings = Settings { fetch_timeout_ms: 10_000, ..Settings::new(voter(0), VoterSet::default(), 1) };
    let epochs = vec![EpochStart { epoch: 3, start_offset: 0 }];
    let mut node = Node::with_settings(settings, StoredState { end_offset: 9, epochs, ..formatted(&[0, 1, 2]) });
    node.follow(1, 5);
    node.wait(2_000);
    // Another address can lead to the leader too.
    let (late, to, _) = node.sent().pop().expect("the node fetches");
    assert_ne!(to, Destination::Node(1));
    node.wait(2_000);
    let content = FetchedContent::Diverging(end(3, 7));
    node.fetched(0, content.clone());
    node.fetched(0, FetchedContent::Batches(vec![batch(7, 5)]));
    assert!(matches!(node.sent().pop(), Some((_, _, Request::Fetch(fetch))) if fetch.end == end(5, 8)));
    node.respond_to(late, Some(1), ResponseBody::Fetch(FetchResult { high_watermark: None, content }));
    assert_eq!(node.machine.log_end(), end(5, 8));
}

#[test]
fn a_node_asks_for_votes_only_when_its_log_is_on_disk() {
    let election = Some(ElectionState { epoch: 1, leader_id: Some(1), voted: None, is_recovering: false });
    let mut node = Node::start(0, StoredState { election, ..formatted(&[0, 1, 2]) });
    let (id, ..) = node.sent().pop().expect("the follower fetches");
    let content = FetchedContent::Batches(vec![Batch { base_offset: 0, end_offset: 3, epoch: 1, voters: None }]);
    let body = ResponseBody::Fetch(FetchResult { high_watermark: None, content });
    let response = Response { error: ErrorCode::None, epoch: 1, leader_id: Some(1), body };
    node.machine.handle(node.uptime_ms, Input::Answered(id, Some(response)));
    assert!(matches!(node.machine.next_effect(), Some(Effect::AppendFetched(3))));
    node.wait(10_000);
    assert!(!node.asks_for_votes());
    node.handle(Input::Flushed(end(1, 3)));
    node.wait(10_000);
    assert!(node.asks_for_votes());
}
