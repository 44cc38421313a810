//! A toy cluster: nodes with different clocks, and a network that delays, loses, repeats and reorders messages.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::invariants::Invariants;
use super::node::{Action, Answer, Node};
use crate::messages::Request;
use crate::random::Random;
use crate::{Destination, Input, OffsetAndEpoch, RequestId, Token};

/// The sender of requests that no node waits for.
const CLIENT: usize = usize::MAX;

/// Times of the simulation in milliseconds, and probabilities in percent.
#[derive(Clone, Copy, Debug, Default)]
pub struct Weather {
    pub latency_ms: u64,
    pub flush_ms: u64,
    pub lost: u64,
    pub repeated: u64,
    /// Crashes shortly after a vote, a new leader or a commit. Errors in the order of flushes and messages show then.
    pub fragile: u64,
}

/// A clock that starts at a random time and is up to an eighth too fast or too slow.
#[derive(Clone, Copy, Debug)]
struct Clock {
    start_ms: u64,
    /// Speed in sixteenths.
    speed: u64,
}

impl Clock {
    fn local_ms(&self, at_ms: u64) -> u64 {
        self.start_ms + at_ms * self.speed / 16
    }

    /// The first time at which the clock shows at least a local time.
    fn time_of(&self, local_ms: u64) -> u64 {
        ((local_ms - self.start_ms) * 16).div_ceil(self.speed)
    }
}

/// The sender of a request, with the number of its restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Sender {
    node: usize,
    incarnation: u32,
    id: RequestId,
}

#[derive(Clone, Debug)]
enum Event {
    Request(usize, Sender, Request),
    Answer(Sender, Option<Answer>),
    Tick(usize),
    Persisted(usize, u32),
    Flushed(usize, u32, usize, OffsetAndEpoch),
    Installed(usize, u32, super::disk::Snapshot),
    Crash(usize, u32),
    Restart(usize),
}

pub struct Cluster {
    /// The time since the start of the simulation. Each node derives its uptime from it.
    pub elapsed_ms: u64,
    pub random: Random,
    pub nodes: Vec<Node>,
    pub is_up: Vec<bool>,
    pub weather: Weather,
    /// Pairs of sender and receiver whose messages are lost.
    pub blocked: Vec<(usize, usize)>,
    pub invariants: Invariants,
    clocks: Vec<Clock>,
    /// The next tick and the end of the current flush of each node.
    ticks: Vec<Option<u64>>,
    is_flushing: Vec<bool>,
    senders: Vec<Sender>,
    /// The time and the number of each event.
    times: BinaryHeap<Reverse<(u64, usize)>>,
    events: Vec<Option<Event>>,
    has_trace: bool,
}

impl Cluster {
    /// `create` gets the number of a node, its uptime and its seed.
    pub fn new(size: usize, mut random: Random, has_trace: bool, create: impl Fn(usize, u64, u64) -> Node) -> Cluster {
        let clock = |random: &mut Random| Clock { start_ms: random.below(100_000), speed: 14 + random.below(5) };
        let clocks: Vec<Clock> = (0..size).map(|_| clock(&mut random)).collect();
        let seed = |random: &mut Random| random.below(u64::MAX) + 1;
        let nodes = (0..size).map(|index| create(index, clocks[index].local_ms(0), seed(&mut random))).collect();
        let mut cluster = Cluster {
            elapsed_ms: 0,
            random,
            nodes,
            is_up: vec![true; size],
            weather: Weather { latency_ms: 5, flush_ms: 2, ..Weather::default() },
            blocked: Vec::new(),
            invariants: Invariants::default(),
            clocks,
            ticks: vec![None; size],
            is_flushing: vec![false; size],
            senders: Vec::new(),
            times: BinaryHeap::new(),
            events: Vec::new(),
            has_trace,
        };
        for index in 0..size {
            cluster.settle(index);
        }
        cluster
    }

    fn trace(&self, text: impl FnOnce() -> String) {
        if self.has_trace {
            eprintln!("{:6} ms  {}", self.elapsed_ms, text());
        }
    }

    pub fn local_ms(&self, node: usize) -> u64 {
        self.clocks[node].local_ms(self.elapsed_ms)
    }

    /// Whether an event happens that has a probability in percent.
    fn happens(&mut self, percent: u64) -> bool {
        self.random.below(100) < percent
    }

    fn schedule(&mut self, delay_ms: u64, event: Event) {
        self.times.push(Reverse((self.elapsed_ms + delay_ms, self.events.len())));
        self.events.push(Some(event));
    }

    /// Processes all events up to a time.
    pub fn run_until(&mut self, end_ms: u64) {
        while let Some(Reverse((at_ms, number))) = self.times.peek().copied().filter(|next| next.0.0 <= end_ms) {
            self.times.pop();
            self.elapsed_ms = at_ms;
            let event = self.events[number].take();
            if let Some(event) = event {
                self.process(event);
            }
        }
        self.elapsed_ms = end_ms;
    }

    fn process(&mut self, event: Event) {
        match event {
            Event::Request(to, sender, request) if self.is_up[to] => {
                self.trace(|| format!("{to} <- {}: {request:?}", sender.node));
                self.senders.push(sender);
                self.input(to, Input::Received(Token(self.senders.len() as u64 - 1), request));
            }
            // The connection is refused.
            Event::Request(_, sender, _) => self.schedule(1, Event::Answer(sender, None)),
            Event::Answer(Sender { node, incarnation, id }, answer) if self.is_running(node, incarnation) => {
                self.trace(|| format!("{node} <= {:?}", answer.as_ref().map(|answer| &answer.response)));
                let local_ms = self.local_ms(node);
                self.nodes[node].handle_answer(local_ms, id, answer);
                self.settle(node);
            }
            Event::Tick(node) if self.is_up[node] && self.ticks[node] == Some(self.elapsed_ms) => {
                self.input(node, Input::Tick)
            }
            Event::Persisted(node, incarnation) if self.is_running(node, incarnation) => {
                self.nodes[node].disk.finish_state();
                self.input(node, Input::StatePersisted);
            }
            Event::Flushed(node, incarnation, changes, end_offset) if self.is_running(node, incarnation) => {
                self.is_flushing[node] = false;
                self.nodes[node].disk.flush(changes);
                self.input(node, Input::Flushed(end_offset));
                self.flush(node);
            }
            Event::Installed(node, incarnation, snapshot) if self.is_running(node, incarnation) => {
                let id = snapshot.id;
                let voters = snapshot.voters.clone();
                self.nodes[node].disk.install(snapshot);
                self.input(node, Input::SnapshotInstalled(id, voters));
            }
            Event::Crash(node, incarnation) if self.is_running(node, incarnation) => {
                let down_ms = self.random.below(1_000);
                self.crash(node, down_ms);
            }
            Event::Restart(node) if !self.is_up[node] => self.restart(node),
            _ => {}
        }
    }

    fn is_running(&self, node: usize, incarnation: u32) -> bool {
        node != CLIENT && self.is_up[node] && self.nodes[node].incarnation == incarnation
    }

    /// Passes an input to a node.
    pub fn input(&mut self, node: usize, input: Input) {
        let local_ms = self.local_ms(node);
        self.nodes[node].machine.handle(local_ms, input);
        self.settle(node);
    }

    /// Sends a request to a node and ignores the response.
    pub fn request(&mut self, node: usize, request: Request) {
        let sender = Sender { node: CLIENT, incarnation: 0, id: RequestId(0) };
        self.process(Event::Request(node, sender, request));
    }

    pub fn crash(&mut self, node: usize, down_ms: u64) {
        self.trace(|| format!("{node} crashes"));
        self.is_up[node] = false;
        self.schedule(down_ms, Event::Restart(node));
    }

    /// The node returns with an empty disk and its old identity.
    pub fn wipe(&mut self, node: usize, down_ms: u64) {
        self.crash(node, down_ms);
        self.trace(|| format!("{node} loses its disk"));
        self.nodes[node].disk.wipe();
    }

    pub fn restart(&mut self, node: usize) {
        let local_ms = self.local_ms(node);
        self.nodes[node].restart(local_ms, &mut self.random);
        self.is_up[node] = true;
        self.is_flushing[node] = false;
        self.trace(|| format!("{node} starts: {:?}", self.nodes[node].machine.role));
        self.settle(node);
    }

    /// Executes the effects of a node, checks it, and plans its next tick.
    pub fn settle(&mut self, node: usize) {
        while let Some(action) = self.nodes[node].next_action() {
            self.act(node, action);
        }
        let Node { machine, disk, .. } = &self.nodes[node];
        if machine.is_leader() {
            self.invariants.check_leader(machine.election().epoch, machine.key().id, &disk.log);
        }
        let tick_ms = machine.next_tick_ms().map(|local_ms| self.clocks[node].time_of(local_ms));
        if self.ticks[node] != tick_ms {
            self.ticks[node] = tick_ms;
            if let Some(tick_ms) = tick_ms {
                self.schedule(tick_ms - self.elapsed_ms, Event::Tick(node));
            }
        }
    }

    fn act(&mut self, node: usize, action: Action) {
        let incarnation = self.nodes[node].incarnation;
        if matches!(action, Action::PersistState | Action::Commit(_)) && self.happens(self.weather.fragile) {
            let delay_ms = self.random.below(50);
            self.schedule(delay_ms, Event::Crash(node, incarnation));
        }
        match action {
            Action::PersistState => {
                let delay_ms = self.flush_delay_ms();
                self.schedule(delay_ms, Event::Persisted(node, incarnation));
            }
            Action::Flush => self.flush(node),
            Action::Send(id, to, request) => self.send(Sender { node, incarnation, id }, to, request),
            Action::Respond(token, answer) => self.respond(node, self.senders[token.0 as usize], answer),
            Action::Install(snapshot) => {
                let delay_ms = self.flush_delay_ms();
                self.schedule(delay_ms, Event::Installed(node, incarnation, snapshot));
            }
            Action::Commit(high_watermark) => {
                self.trace(|| format!("{node} commits {high_watermark}"));
                let Node { machine, disk, .. } = &self.nodes[node];
                self.invariants.commit(machine.election().epoch, machine.key().id, &disk.log, high_watermark);
            }
        }
    }

    fn flush_delay_ms(&mut self) -> u64 {
        1 + self.random.below(self.weather.flush_ms)
    }

    /// Flushes the log, unless a flush is running. The next one begins when it ends.
    fn flush(&mut self, node: usize) {
        let Node { disk, incarnation, .. } = &self.nodes[node];
        let changes = disk.changes();
        let end_offset = disk.log.last();
        let incarnation = *incarnation;
        if !disk.is_flushed() && !self.is_flushing[node] {
            self.is_flushing[node] = true;
            let delay_ms = self.flush_delay_ms();
            self.schedule(delay_ms, Event::Flushed(node, incarnation, changes, end_offset));
        }
    }

    fn send(&mut self, sender: Sender, to: Destination, request: Request) {
        let to = match to {
            Destination::Node(id) => id as usize,
            Destination::BootstrapServer(index) => index,
        };
        if self.happens(self.weather.repeated) {
            self.deliver(sender.node, to, Event::Request(to, sender, request.clone()));
        }
        self.deliver(sender.node, to, Event::Request(to, sender, request));
    }

    fn respond(&mut self, node: usize, to: Sender, answer: Answer) {
        if to.node != CLIENT {
            self.deliver(node, to.node, Event::Answer(to, Some(answer)));
        }
    }

    fn deliver(&mut self, from: usize, to: usize, event: Event) {
        let is_lost = self.blocked.contains(&(from, to)) || self.happens(self.weather.lost);
        if !is_lost {
            let delay_ms = 1 + self.random.below(self.weather.latency_ms);
            self.schedule(delay_ms, event);
        }
    }

    /// A node that leads, maybe in an old epoch.
    pub fn any_leader(&mut self) -> Option<usize> {
        let first = self.random.below(self.nodes.len() as u64) as usize;
        let nodes = (0..self.nodes.len()).map(|index| (first + index) % self.nodes.len());
        nodes.into_iter().find(|node| self.is_up[*node] && self.nodes[*node].machine.is_leader())
    }

    /// Raises `kraft.version` if the leader can do it already.
    pub fn log_voters(&mut self, leader: usize) {
        let local_ms = self.local_ms(leader);
        let logged = self.nodes[leader].machine.log_voters(local_ms);
        self.trace(|| format!("{leader} logs the voters: {logged:?}"));
        self.settle(leader);
    }

    /// Appends a record to a leader. Returns its end offset.
    pub fn write(&mut self) -> Option<i64> {
        let leader = self.any_leader()?;
        let local_ms = self.local_ms(leader);
        let appended = self.nodes[leader].machine.append(local_ms, 1)?;
        self.settle(leader);
        Some(appended.offset + 1)
    }
}
