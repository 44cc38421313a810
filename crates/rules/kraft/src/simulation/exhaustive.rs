//! Visits all states of a small cluster: requests arrive in any order, requests and responses get lost, timeouts expire
//! at any time, nodes crash or lose their disks, and leaders append records. The epochs, the log and the faults are
//! limited. Disks are fast, a response arrives at once or never, and a request is lost when its sender no longer waits.
//! The random schedules test delays.
//!
//! Time stands still. A timeout is a step, so every order of timeouts occurs.
//!
//! `KRAFT_EPOCHS`, `KRAFT_RECORDS`, `KRAFT_CRASHES` and `KRAFT_STATES` set other limits. One epoch with two records has
//! 34,791 states, and 100,980 with a crash. That search is complete. With two epochs, the search stops after 60,000
//! states, at about 10,000 per second.

use std::collections::{HashSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::rc::Rc;
use std::time::Instant;

use protocol::ErrorCode;

use super::disk::Disk;
use super::invariants::Invariants;
use super::node::{Action, Answer, Node, configured_voters, voter};
use crate::fault::Fault;
use crate::machine::{Machine, Role};
use crate::messages::{Request, Response, ResponseBody};
use crate::random::Random;
use crate::{Destination, Input, RequestId, Settings, Token};

const UPTIME_MS: u64 = 1;

#[derive(Clone, Copy, Debug)]
struct Limits {
    epochs: i32,
    /// Length of the log, including one record for each leader.
    records: i64,
    crashes: usize,
    /// Number of lost disks.
    wipes: usize,
    /// Number of states after which the search stops.
    states: usize,
}

/// A request that has not arrived. It may never arrive.
#[derive(Clone, Debug)]
struct Envelope {
    sender: usize,
    id: RequestId,
    receiver: usize,
    request: Request,
}

impl Envelope {
    fn is_pre_vote(&self) -> bool {
        matches!(&self.request, Request::Vote(vote) if vote.pre_vote)
    }

    fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.sender, self.receiver, &self.request).hash(&mut hasher);
        hasher.finish()
    }
}

/// A state of the cluster.
#[derive(Clone)]
struct State {
    nodes: Vec<Rc<Node>>,
    requests: Vec<Rc<Envelope>>,
    /// The response to the request that arrived last.
    answer: Option<Answer>,
    invariants: Rc<Invariants>,
    crashes: usize,
    wipes: usize,
}

/// A step to another state.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// A request arrives. Its response arrives too, or gets lost.
    Deliver(usize, bool),
    /// The timeout of a node expires. If this leads to a pre-vote, only one of the others receives it.
    Expire(usize, usize),
    Write(usize),
    Crash(usize),
    /// The node returns with an empty disk.
    Wipe(usize),
}

/// Lets the current timeout of a node expire.
fn expire(machine: &mut Machine) {
    match &mut machine.role {
        Role::Unattached(unattached) => unattached.election_ms = 0,
        Role::Prospective(ballot) | Role::Candidate(ballot) => ballot.election_ms = 0,
        Role::Follower(follower) => follower.fetch_ms = 0,
        Role::Resigned(resigned) => resigned.election_ms = 0,
        Role::Leader(_) => {}
    }
    machine.handle(UPTIME_MS, Input::Tick);
}

impl State {
    /// Three voters with empty logs, of which the first has started an election. They are equal until then. Unless they
    /// are `recovering`, a majority suffices, so the first epoch already shows the rules of later epochs.
    fn first(recovering: bool, fault: Option<Fault>) -> State {
        let voters = configured_voters(0..3);
        let node = |index| {
            // Without bootstrap servers and long fetches, there are fewer requests.
            let settings = Settings::new(voter(index), voters.clone(), 0);
            let settings = Settings { fetch_max_wait_ms: 0, retry_backoff_ms: 0, ..settings };
            let settings = Settings { is_controller: recovering, allows_missing_voters: !recovering, ..settings };
            let mut node = Node::new(settings, Disk::new(None), UPTIME_MS, 0);
            node.machine.fault = fault;
            Rc::new(node)
        };
        let nodes = (0..3).map(node).collect();
        State { nodes, requests: Vec::new(), answer: None, invariants: Rc::default(), crashes: 0, wipes: 0 }
            .after(Step::Expire(0, 1))
    }

    /// A cluster whose voters all have the first record of epoch 1, and know that it is committed.
    fn settled(fault: Option<Fault>) -> State {
        let mut state = State::first(true, fault);
        while state.nodes.iter().any(|node| node.machine.high_watermark() == 0) {
            let oldest = (0..state.requests.len()).min_by_key(|index| state.requests[*index].id);
            state = state.after(Step::Deliver(oldest.expect("a node waits for a response"), true));
        }
        state
    }

    fn steps(&self, limits: Limits) -> Vec<Step> {
        let is_leader = |node: &usize| self.nodes[*node].machine.is_leader();
        let requests = 0..self.requests.len();
        let mut steps: Vec<Step> =
            requests.flat_map(|index| [true, false].map(|is_answered| Step::Deliver(index, is_answered))).collect();
        for node in 0..self.nodes.len() {
            if is_leader(&node) {
                steps.push(Step::Write(node));
            } else {
                steps.extend((0..3).filter(|other| *other != node).map(|other| Step::Expire(node, other)));
            }
            if self.crashes < limits.crashes {
                steps.push(Step::Crash(node));
            }
            if self.wipes < limits.wipes {
                steps.push(Step::Wipe(node));
            }
        }
        steps
    }

    fn after(&self, step: Step) -> State {
        let mut state = self.clone();
        match step {
            Step::Deliver(index, is_answered) => {
                let envelope = state.requests.swap_remove(index);
                state.deliver(&envelope, is_answered);
            }
            Step::Expire(node, other) => {
                state.with(node, |node| expire(&mut node.machine));
                state.hold_pre_election(node, other);
            }
            Step::Write(node) => state.with(node, |node| {
                node.machine.append(UPTIME_MS, 1).expect("the node leads");
            }),
            Step::Crash(node) => {
                state.crashes += 1;
                state.requests.retain(|envelope| envelope.sender != node);
                state.with(node, |node| node.restart(UPTIME_MS, &mut Random::new(0)));
            }
            Step::Wipe(node) => {
                state.wipes += 1;
                state.requests.retain(|envelope| envelope.sender != node);
                state.with(node, |node| {
                    node.disk.wipe();
                    node.restart(UPTIME_MS, &mut Random::new(0));
                });
            }
        }
        state.lose_late_requests();
        state.deliver_pre_votes();
        state
    }

    fn deliver(&mut self, envelope: &Envelope, is_answered: bool) {
        let Envelope { sender, id, receiver, request } = envelope;
        self.with(*receiver, |node| node.machine.handle(UPTIME_MS, Input::Received(Token(0), request.clone())));
        let answer = self.answer.take().filter(|_| is_answered);
        self.with(*sender, |node| node.handle_answer(UPTIME_MS, *id, answer));
    }

    /// Changes a node, and executes its effects.
    fn with(&mut self, index: usize, change: impl FnOnce(&mut Node)) {
        let mut node = (*self.nodes[index]).clone();
        change(&mut node);
        // Failed requests only hasten an election, and timeouts expire at any time here.
        // Their count would multiply the states.
        if let Role::Follower(follower) = &mut node.machine.role {
            follower.failures = 0;
        }
        while let Some(action) = node.next_action() {
            self.act(index, &mut node, action);
        }
        if node.machine.is_leader() {
            let epoch = node.machine.election().epoch;
            Rc::make_mut(&mut self.invariants).check_leader(epoch, node.id(), &node.disk.log);
        }
        self.nodes[index] = Rc::new(node);
    }

    fn act(&mut self, index: usize, node: &mut Node, action: Action) {
        match action {
            Action::PersistState => {
                node.disk.finish_state();
                node.machine.handle(UPTIME_MS, Input::StatePersisted);
            }
            Action::Flush => {
                node.disk.flush(node.disk.changes());
                node.machine.handle(UPTIME_MS, Input::Flushed(node.disk.log.last()));
            }
            Action::Send(id, Destination::Node(receiver), request) => {
                let receiver = receiver as usize;
                self.requests.push(Rc::new(Envelope { sender: index, id, receiver, request }));
            }
            Action::Respond(_, answer) => self.answer = Some(answer),
            Action::Commit(high_watermark) => {
                let epoch = node.machine.election().epoch;
                Rc::make_mut(&mut self.invariants).commit(epoch, node.id(), &node.disk.log, high_watermark);
            }
            Action::Send(..) | Action::Install(_) => unreachable!("there are no bootstrap servers and snapshots"),
        }
    }

    /// Lets one node decide on a pre-vote. The third one rejects it, so that the pre-election ends at once.
    /// An empty log needs both.
    fn hold_pre_election(&mut self, node: usize, other: usize) {
        let asks_one = !self.nodes[node].machine.needs_all_voters();
        let is_rejected =
            |envelope: &mut Rc<Envelope>| envelope.is_pre_vote() && envelope.receiver != other && asks_one;
        let rejected: Vec<_> = self.requests.extract_if(.., is_rejected).collect();
        self.deliver_pre_votes();
        let error = ErrorCode::None;
        let epoch = self.nodes[node].machine.election().epoch;
        let body = ResponseBody::Vote { granted: false };
        let response = Response { error, epoch, leader_id: None, body };
        for envelope in rejected {
            let answer = Answer { response: response.clone(), batches: Vec::new(), snapshot: None };
            self.with(node, |node| node.handle_answer(UPTIME_MS, envelope.id, Some(answer)));
        }
    }

    /// Answers pre-votes at once. They do not change the voters, so their order does not matter.
    fn deliver_pre_votes(&mut self) {
        while let Some(index) = self.requests.iter().position(|envelope| envelope.is_pre_vote()) {
            let envelope = self.requests.swap_remove(index);
            self.deliver(&envelope, true);
            self.lose_late_requests();
        }
    }

    /// Loses the requests whose senders no longer wait for the responses.
    fn lose_late_requests(&mut self) {
        let nodes = &self.nodes;
        self.requests.retain(|envelope| nodes[envelope.sender].machine.connections.is_expected(envelope.id));
    }

    /// A hash that is equal for equal states. It does not depend on the ids and the order of requests.
    fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        for node in &self.nodes {
            let Machine { election, role, log, high_watermark, connections, .. } = &node.machine;
            (election, log, high_watermark, &node.disk.log.batches).hash(&mut hasher);
            match role {
                Role::Leader(leader) => leader.hash_progress(&mut hasher),
                role => role.hash(&mut hasher),
            }
            for to in connections.busy_destinations() {
                to.hash(&mut hasher);
            }
        }
        let requests = self.requests.iter().map(|envelope| envelope.fingerprint());
        requests.fold(0_u64, u64::wrapping_add).hash(&mut hasher);
        (self.crashes, self.wipes, self.invariants.fingerprint()).hash(&mut hasher);
        hasher.finish()
    }

    fn is_within(&self, limits: Limits) -> bool {
        let is_small =
            |node: &Rc<Node>| node.machine.election().epoch <= limits.epochs && node.disk.log.end() <= limits.records;
        self.nodes.iter().all(is_small)
    }
}

/// Visits the states breadth-first. Returns their number.
fn search(first: State, limits: Limits) -> usize {
    let mut seen = HashSet::from([first.fingerprint()]);
    let mut next = VecDeque::from([first]);
    while let Some(state) = next.pop_front().filter(|_| seen.len() < limits.states) {
        for step in state.steps(limits) {
            let state = state.after(step);
            if state.is_within(limits) && seen.insert(state.fingerprint()) {
                next.push_back(state);
            }
        }
    }
    seen.len()
}

#[test]
fn the_search_finds_a_second_vote_in_an_epoch() {
    let limits = Limits { epochs: 1, records: 2, crashes: 0, wipes: 0, states: usize::MAX };
    assert!(std::panic::catch_unwind(|| search(State::first(false, Some(Fault::VotesTwice)), limits)).is_err());
}

fn limit(name: &str, default: usize) -> usize {
    std::env::var(name).ok().and_then(|value| value.parse().ok()).unwrap_or(default)
}

#[test]
fn three_voters_agree_in_every_state_of_one_epoch() {
    let limits = Limits { epochs: 1, records: 2, crashes: limit("KRAFT_CRASHES", 0), wipes: 0, states: usize::MAX };
    println!("all {} states with {limits:?}", search(State::first(false, None), limits));
}

#[test]
fn three_voters_agree_in_the_first_states_of_several_epochs() {
    let limits = Limits {
        epochs: limit("KRAFT_EPOCHS", 2) as i32,
        records: limit("KRAFT_RECORDS", 2) as i64,
        crashes: limit("KRAFT_CRASHES", 0),
        wipes: 0,
        states: limit("KRAFT_STATES", 60_000),
    };
    let begin = Instant::now();
    let states = search(State::first(false, None), limits);
    println!("{states} states with {limits:?} in {:.1?}", begin.elapsed());
}

fn lost_disk_limits(records: i64) -> Limits {
    let crashes = limit("KRAFT_CRASHES", 0);
    let states = limit("KRAFT_STATES", 30_000);
    Limits { epochs: limit("KRAFT_EPOCHS", 2) as i32, records, crashes, wipes: 1, states }
}

#[test]
fn three_voters_agree_although_one_loses_its_disk() {
    println!("{} states of a first start", search(State::first(true, None), lost_disk_limits(1)));
    println!("{} states of a running cluster", search(State::settled(None), lost_disk_limits(2)));
}

#[test]
fn the_search_finds_the_vote_of_an_empty_disk() {
    let first = || State::settled(Some(Fault::VotesWhileRecovering));
    assert!(std::panic::catch_unwind(|| search(first(), lost_disk_limits(2))).is_err());
}
