//! The cluster, and the events that can happen in it.

use replica::Settings;

use crate::cluster::controller::Controller;
use crate::cluster::faults::Fault;
use crate::cluster::history::History;
use crate::cluster::message::{AlterPartition, Message, Receiver};
use crate::cluster::node::{LAG_TIME_MAX_MS, Node, Outside};

/// After this time, the network has delivered or lost a message.
const MESSAGE_LIFETIME_MS: i64 = 30_000;

/// An event with all random choices. Brokers and messages are indexes; events that make no sense at the moment do
/// nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    Deliver(usize),
    Drop(usize),
    Duplicate(usize),
    Produce(usize),
    Flush(usize),
    Tick(usize),
    ApplyMetadata { broker: usize, at: usize },
    TimeOut(usize),
    Crash { broker: usize, disk_lost: bool, forget_high_watermark: bool },
    Start(usize),
    Fence(usize),
    Unfence(usize),
    Elect(usize),
    ElectUncleanly(usize),
    DeleteRecords(usize),
    Wait { ms: i64 },
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct World {
    uptime_ms: i64,
    pub nodes: Vec<Node>,
    pub controller: Controller,
    pub messages: Vec<Message>,
    pub history: History,
    settings: Settings,
    /// Whether the last process of a broker lost its disk.
    pub disk_lost: Vec<bool>,
    /// The number of all disks that were lost.
    pub disks_lost: usize,
    /// The value of the newest record.
    pub values: u32,
    fault: Option<Fault>,
}

impl World {
    pub fn new(replicas: i32, min_insync_replicas: usize, fault: Option<Fault>) -> World {
        World::with(replicas, None, min_insync_replicas, fault)
    }

    pub fn with(replicas: i32, witness: Option<i32>, min_insync_replicas: usize, fault: Option<Fault>) -> World {
        let controller = Controller::new(replicas, witness, min_insync_replicas);
        let min_insync_replicas = if fault == Some(Fault::IgnoredMinIsr) { 1 } else { min_insync_replicas };
        // The high watermark also waits for followers that caught up within the lag time.
        // This would hide the fault in most schedules.
        let replica_lag_time_max_ms = if fault == Some(Fault::ProposalNotCounted) { -1 } else { LAG_TIME_MAX_MS };
        let settings = Settings { min_insync_replicas, replica_lag_time_max_ms, slow_ms: 500 };
        let mut nodes: Vec<Node> = (0..replicas).chain(witness).map(|id| Node::new(id, witness == Some(id))).collect();
        for node in &mut nodes {
            node.start(i64::from(node.id), settings, controller.partition.clone());
        }
        World {
            uptime_ms: 0,
            disk_lost: vec![false; nodes.len()],
            disks_lost: 0,
            nodes,
            controller,
            messages: Vec::new(),
            history: History::default(),
            settings,
            values: 0,
            fault,
        }
    }

    /// Whether an event changes nothing in this state.
    pub fn is_idle(&self, event: Event) -> bool {
        match event {
            Event::Flush(broker) => !self.nodes[broker].can_flush(),
            Event::Start(broker) => self.nodes[broker].process.is_some(),
            Event::Unfence(broker) => !self.controller.partition.replicas[broker].fenced,
            Event::ApplyMetadata { broker, .. } => {
                self.nodes[broker].process.as_ref().is_none_or(|process| process.metadata.is_empty())
            }
            Event::Deliver(at) | Event::Drop(at) => at >= self.messages.len(),
            Event::Duplicate(at) => !matches!(self.messages.get(at), Some(Message::AlterPartition(_))),
            Event::Tick(broker) if self.controller.partition.elr.contains(&(broker as i32)) => false,
            Event::Produce(broker) | Event::DeleteRecords(broker) | Event::Tick(broker) => !self.nodes[broker].leads(),
            Event::Crash { broker, .. } => self.nodes[broker].process.is_none(),
            _ => false,
        }
    }

    /// Whether a message only repeats that a follower has the whole log of its leader.
    pub fn is_repetition(&self, message: usize) -> bool {
        match self.messages.get(message) {
            Some(Message::Fetch { leader, fetch }) => {
                let leader = &self.nodes[*leader as usize];
                let position = fetch.position;
                position.offset == leader.log.end()
                    && position.leader_epoch == leader.log.leader_epoch
                    && self.nodes[fetch.broker_id as usize].log.high_watermark == leader.log.high_watermark
            }
            _ => false,
        }
    }

    pub fn apply(&mut self, event: Event) {
        match event {
            Event::Deliver(at) if at < self.messages.len() => {
                let message = self.messages.remove(at);
                self.deliver(message);
            }
            Event::Drop(at) if at < self.messages.len() => drop(self.messages.remove(at)),
            Event::Duplicate(at) if at < self.messages.len() => self.messages.push(self.messages[at].clone()),
            Event::Deliver(_) | Event::Drop(_) | Event::Duplicate(_) => {}
            Event::Produce(broker) => {
                self.values += 1;
                self.nodes[broker].produce(self.values);
            }
            Event::Flush(broker) => self.at(broker, Node::flush),
            Event::Tick(broker) => self.at(broker, Node::tick),
            Event::ApplyMetadata { broker, at } => self.apply_metadata(broker, at),
            Event::TimeOut(broker) => self.at(broker, Node::time_out),
            Event::Crash { broker, disk_lost, forget_high_watermark } => {
                self.disk_lost[broker] |= disk_lost;
                self.disks_lost += usize::from(disk_lost);
                self.nodes[broker].crash(disk_lost, forget_high_watermark);
            }
            Event::Start(broker) => self.start(broker),
            Event::Fence(broker) => self.change_metadata(|controller| controller.fence(broker as i32)),
            Event::Unfence(broker) => self.unfence(broker),
            Event::Elect(broker) => {
                self.change_metadata(|controller| controller.elect(broker as i32));
            }
            Event::ElectUncleanly(broker) => self.elect_uncleanly(broker),
            Event::DeleteRecords(broker) => self.nodes[broker].delete_records(&mut self.history),
            Event::Wait { ms } => self.uptime_ms += ms,
        }
        if self.controller.partition.witness.is_some() {
            self.check_copies();
        }
    }

    /// Runs an input of a broker.
    fn at(&mut self, broker: usize, input: impl FnOnce(&mut Node, &mut Outside)) {
        let mut outside = Outside {
            uptime_ms: self.uptime_ms,
            messages: &mut self.messages,
            history: &mut self.history,
            newest_leader_epoch: self.controller.partition.leader_epoch,
            fault: self.fault,
        };
        input(&mut self.nodes[broker], &mut outside);
    }

    /// Changes the metadata, and sends the result to all running brokers.
    fn change_metadata<T>(&mut self, change: impl FnOnce(&mut Controller) -> T) -> T {
        let before = self.controller.partition.clone();
        let result = change(&mut self.controller);
        if before != self.controller.partition {
            for process in self.nodes.iter_mut().filter_map(|node| node.process.as_mut()) {
                process.metadata.push(self.controller.partition.clone());
            }
        }
        result
    }

    fn apply_metadata(&mut self, broker: usize, at: usize) {
        let pending = self.nodes[broker].process.as_ref().map_or(0, |process| process.metadata.len());
        if at < pending {
            self.at(broker, |node, outside| node.apply_metadata(outside, at));
        }
    }

    fn start(&mut self, broker: usize) {
        if self.nodes[broker].process.is_none() {
            let clean = !std::mem::take(&mut self.disk_lost[broker]);
            let broker_epoch = self.change_metadata(|controller| controller.register(broker as i32, clean));
            self.nodes[broker].start(broker_epoch, self.settings, self.controller.partition.clone());
        }
    }

    /// A heartbeat reaches the controller. It unfences a broker that knows its own registration.
    fn unfence(&mut self, broker: usize) {
        if self.nodes[broker].process.as_ref().is_some_and(|process| process.caught_up) {
            self.change_metadata(|controller| controller.unfence(broker as i32));
        }
    }

    fn elect_uncleanly(&mut self, broker: usize) {
        if self.change_metadata(|controller| controller.elect_uncleanly(broker as i32)) {
            self.history.elected_uncleanly(self.controller.partition.leader_epoch);
        }
    }

    fn deliver(&mut self, message: Message) {
        match message {
            Message::Fetch { leader, fetch } => {
                let mut response = None;
                self.at(leader as usize, |node, outside| response = node.fetched_by(outside, fetch));
                let to = Receiver { broker_id: fetch.broker_id, broker_epoch: fetch.broker_epoch };
                let position = fetch.position;
                self.messages.extend(response.map(|response| Message::Fetched { to, position, response }));
            }
            Message::Fetched { to, position, response } if self.runs(to) => {
                self.at(to.broker_id as usize, |node, outside| node.fetch_answered(outside, position, response));
            }
            Message::AlterPartition(request) if self.uptime_ms - request.sent_ms < MESSAGE_LIFETIME_MS => {
                self.alter_partition(&request);
            }
            Message::MoveLeader(from, wish) => self.change_metadata(|controller| controller.move_leader(from, wish)),
            Message::IsrAltered { to, request, answer } if self.runs(to) => {
                self.at(to.broker_id as usize, |node, outside| node.isr_answered(outside, request, answer));
            }
            _ => {}
        }
    }

    fn alter_partition(&mut self, message: &AlterPartition) {
        let answer = self.change_metadata(|controller| controller.alter_partition(message));
        self.messages.push(Message::IsrAltered { to: message.from, request: message.request, answer });
    }

    /// Whether the process that sent a request still runs.
    fn runs(&self, receiver: Receiver) -> bool {
        let process = self.nodes[receiver.broker_id as usize].process.as_ref();
        process.is_some_and(|process| process.broker_epoch == receiver.broker_epoch)
    }

    /// Ends all faults. Then all brokers must get the same log, a full ISR and a high watermark at the log end, and
    /// accept new records.
    pub fn heal(&mut self) {
        self.recover();
        for node in self.brokers() {
            self.history.check_contents(&node.log);
        }
        let leader = self.controller.partition.leader.expect("a recovered partition has a leader");
        self.apply(Event::Produce(leader as usize));
        self.recover();
    }

    fn recover(&mut self) {
        for round in 0.. {
            assert!(round < 200, "the cluster does not recover: \n{self}");
            if round % 10 == 0 {
                self.reconnect();
            }
            self.heal_step(&[]);
            if self.needs_unclean_election(round) {
                self.apply(Event::ElectUncleanly(0));
            }
            if self.has_recovered() {
                break;
            }
        }
    }

    /// All requests on their way are lost, and the brokers send them again.
    pub fn reconnect(&mut self) {
        self.messages.clear();
        for broker in 0..self.nodes.len() {
            self.apply(Event::TimeOut(broker));
        }
    }

    /// A cluster with a witness must survive one lost disk.
    /// After more, the witness still gets time to pass its records on.
    fn needs_unclean_election(&self, round: usize) -> bool {
        let is_beyond_witness = || (self.disks_lost > 1 || self.history.lost_records()) && round > 20;
        self.controller.has_no_candidate() && (self.controller.partition.witness.is_none() || is_beyond_witness())
    }

    /// Lets all nodes work for a second, except the absent ones. Their messages stay in the network.
    pub fn heal_step(&mut self, absent: &[usize]) {
        for broker in (0..self.nodes.len()).filter(|broker| !absent.contains(broker)) {
            let pending = self.nodes[broker].process.as_ref().map_or(0, |process| process.metadata.len());
            self.apply(Event::Start(broker));
            self.apply(Event::ApplyMetadata { broker, at: pending.saturating_sub(1) });
            self.apply(Event::Unfence(broker));
            self.apply(Event::Flush(broker));
            self.apply(Event::Tick(broker));
        }
        let arrives = |message: &mut Message| absent.iter().all(|node| !message.concerns(*node as i32));
        for message in Vec::from_iter(self.messages.extract_if(.., arrives)) {
            self.deliver(message);
        }
        self.apply(Event::Wait { ms: 1_000 });
    }

    fn has_recovered(&self) -> bool {
        let log = &self.nodes[0].log;
        let same_log = |node: &Node| node.log.matches(log) && node.log.high_watermark == log.end();
        let is_in_sync = |node: &Node| self.controller.partition.isr.contains(&node.id) && same_log(node);
        self.nodes.iter().all(|node| if node.is_witness { node.log.end() == 0 } else { is_in_sync(node) })
    }

    fn brokers(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| !node.is_witness)
    }
}
