//! Steps as text, for recordings and scenarios. `-` is an empty string.
//! The arguments of each step are its parameters in record.py.
//!
//! A producer's step starts with `KIND VERSION TRANSACTIONAL_ID PRODUCER_ID EPOCH`. Its response follows `=>`.

use std::fmt::Debug;
use std::str::{FromStr, SplitWhitespace};
use std::sync::Arc;

use coordinator::Request;
use coordinator::transactions::{self, Action, ListFilter, Marker, Phase, Producer, Record, Reply, Transaction};
use protocol::messages::describe_transactions_response::TransactionState;
use protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use protocol::messages::{ListTransactionsRequest, OffsetDeleteRequest};

use crate::transactions::cluster::Cluster;
use crate::transactions::log::Batch;
use crate::transactions::network::{
    Answer, Call, OFFSETS, STATE, Sender, fetch_offset, log_of, offset_commit, partition_of,
};
use crate::transactions::shell::State;

struct Words<'a>(SplitWhitespace<'a>);

impl<'a> Words<'a> {
    fn text(&mut self) -> &'a str {
        self.0.next().filter(|word| *word != "-").unwrap_or_default()
    }

    fn number<T: FromStr<Err: Debug>>(&mut self) -> T {
        self.text().parse().unwrap()
    }

    fn sender(&mut self) -> Sender {
        Sender { transactional_id: self.text().into(), producer: Producer::new(self.number(), self.number()) }
    }
}

pub fn parse_call(step: &str) -> Call {
    let mut words = Words(step.split_whitespace());
    Call::Group(Box::new(match words.text() {
        "describe" => return Call::Coordinator(transactions::Request::Describe(words.text().into())),
        "fetch_offset" => return fetch_offset(words.number(), words.text() == "stable"),
        "commit_offset" => Request::OffsetCommit {
            version: 9,
            caller: Default::default(),
            request: offset_commit(words.number(), words.number(), -1),
        },
        "delete_group" => Request::DeleteGroup { group_id: "g".to_owned() },
        "delete_topic" => Request::TopicsDeleted { topics: vec!["t".to_owned()] },
        "delete_offset" => {
            let partitions = vec![OffsetDeleteRequestPartition { partition_index: words.number() }];
            let topics = vec![OffsetDeleteRequestTopic { name: "t".to_owned(), partitions }];
            Request::OffsetDelete(OffsetDeleteRequest { group_id: "g".to_owned(), topics })
        }
        kind => return parse_producer_call(kind, words.number(), words.sender(), words),
    }))
}

fn parse_producer_call(kind: &str, version: i16, sender: Sender, mut words: Words) -> Call {
    let action = match kind {
        "init" => {
            let timeout_ms = words.number();
            let flag = words.text();
            Action::Init {
                timeout_ms,
                enable_two_phase_commit: flag == "enable2_pc",
                keep_prepared: flag == "keep_prepared_txn",
            }
        }
        "add" => Action::AddPartitions {
            partitions: [partition_of(words.number())].into(),
            may_wait: words.text() != "batched",
        },
        "verify" => Action::VerifyPartitions([partition_of(words.number())].into()),
        "add_offsets" => Action::AddOffsets(partition_of(OFFSETS)),
        "end" => Action::End { committed: words.text() == "commit" },
        "produce" => return sender.produce(version, words.number(), words.number(), 0),
        "send_offset" => {
            return sender.send_offset(version, offset_commit(words.number(), words.number(), words.number()));
        }
        "marker" => {
            let Sender { transactional_id, producer } = sender;
            let log = words.number();
            let marker =
                Marker { transactional_id, producer, committed: words.text() == "commit", is_v2: version >= 2 };
            return Call::Marker(log, marker.to_request(&[partition_of(log)].into(), words.number()));
        }
        _ => panic!("unknown step {kind}"),
    };
    sender.call(version, action)
}

fn format_answer(step: &str, answer: &Answer) -> String {
    let has_producer = step.starts_with("init") || step.starts_with("end 5");
    let fields = match answer {
        Answer::Coordinator(Reply::Producer(producer)) if has_producer => {
            format!(" {} {}", producer.id, producer.epoch)
        }
        Answer::Coordinator(Reply::Described(state)) => format_state(state),
        Answer::Offset(offset) => format!(" {offset}"),
        _ if has_producer || step.starts_with("end") => " -1 -1".to_owned(),
        _ if step.starts_with("fetch_offset") => " -1".to_owned(),
        _ => String::new(),
    };
    format!("{}{fields}", answer.error().name())
}

fn format_state(state: &TransactionState) -> String {
    let logs = state.topics.iter().flat_map(|topic| topic.partitions.iter().map(|index| log_of(&topic.topic, *index)));
    let mut logs: Vec<_> = logs.map(|log| format!(" {log}")).collect();
    logs.sort();
    let TransactionState { producer_id, producer_epoch, transaction_state, transaction_timeout_ms, .. } = state;
    let start = state.transaction_start_time_ms.min(0);
    format!(" {producer_id} {producer_epoch} {transaction_state} {transaction_timeout_ms} {start}{}", logs.concat())
}

impl Cluster {
    /// Runs one step for each line, and compares the responses.
    #[track_caller]
    pub fn play(&mut self, lines: &str) {
        for line in lines.lines() {
            let (step, expected) = line.split_once("=>").unwrap_or((line, ""));
            assert_eq!(self.step(step.trim()), expected.trim(), "{line}");
            self.settle();
        }
    }

    fn step(&mut self, step: &str) -> String {
        let mut words = Words(step.split_whitespace());
        match words.text() {
            "wait" => self.wait(words.number()),
            "upgrade" => {
                self.transactions.runtime.configure(|state| state.settings.transaction_version = words.number())
            }
            "store" => self.store(words),
            "restart" => self.restart(),
            "list" => return self.list(words),
            "last_stable_offset" => return self.logs[words.number::<usize>()].last_stable_offset().to_string(),
            _ => return format_answer(step, &self.ask(parse_call(step))),
        }
        String::new()
    }

    pub fn ask(&mut self, call: Call) -> Answer {
        let number = self.call(call);
        self.settle();
        self.take_answer(number).unwrap_or_else(|| {
            self.wait(self.transactions.runtime.state().settings.hold_ms);
            self.settle();
            self.take_answer(number).expect("ends: a held request has a deadline")
        })
    }

    pub fn take_answer(&mut self, number: u64) -> Option<Answer> {
        self.answers.extract_if(.., |answer| answer.0 == number).next().map(|answer| answer.1)
    }

    /// Appends a record that the coordinator finds when it loads the log.
    fn store(&mut self, mut words: Words) {
        let Sender { transactional_id, producer } = words.sender();
        let phase = [Phase::Empty, Phase::Ongoing, Phase::PrepareCommit][words.number::<usize>()];
        let time_ms = words.number();
        let transaction = Transaction {
            producer,
            previous_producer_id: -1,
            next_producer_id: None,
            timeout_ms: 900_000,
            phase,
            partitions: words.0.map(|log| partition_of(log.parse().unwrap())).collect(),
            start_ms: time_ms,
            update_ms: time_ms,
            is_v2: false,
        };
        let record = Record { transactional_id, value: Some(Arc::new(transaction)) };
        self.logs[STATE].push(Batch::new(self.transactions.runtime.state().to_batches(&[record], 0).remove(0)));
    }

    /// A restart of Kafka raises each leader epoch twice, and starts the next block of producer ids.
    fn restart(&mut self) {
        self.next_producer_id = 1_000;
        for log in 0..=STATE {
            self.logs[log].leader_epoch += 1;
            self.elect(log, 0);
        }
        self.wait(5_000);
    }

    fn list(&mut self, mut words: Words) -> String {
        let request = ListTransactionsRequest {
            state_filters: words.text().split_terminator(',').map(str::to_owned).collect(),
            producer_id_filters: Vec::from_iter(Some(words.number()).filter(|id| *id >= 0)),
            duration_filter: words.number(),
            transactional_id_pattern: Some(words.text().to_owned()),
        };
        let filter = match ListFilter::new(request, self.now.wall_ms) {
            Ok(filter) => Arc::new(filter),
            Err(error) => return error.name().to_owned(),
        };
        let answer = self.ask(Call::Coordinator(transactions::Request::List(filter.clone())));
        let Answer::Coordinator(Reply::Listed(states)) = answer else { panic!("{answer:?}") };
        let states = states
            .iter()
            .filter(|state| filter.matches(&state.transactional_id))
            .map(|state| format!("{}:{}:{}", state.transactional_id, state.producer_id, state.transaction_state));
        [vec!["NONE".to_owned()], filter.unknown_states(), states.collect()].concat().join(" ")
    }
}
