//! Replays a conversation with Apache Kafka 4.4.0. Compares each response, and each record in all logs.
//!
//! `TRANSACTION_RECORDING=FILE` selects another output of record.py.

use std::sync::Arc;

use bytes::Bytes;
use coordinator::transactions::{self, Settings};

use crate::transactions::cluster::Cluster;
use crate::transactions::network::{OFFSETS, STATE, TOPIC_ID};

const RECORDING: &str = include_str!("../../recordings/transactions.txt");
const CONTROL: i16 = 0x20;

/// A record with the fields of its batch.
struct Entry {
    log: usize,
    producer: String,
    attributes: i16,
    key: Option<Bytes>,
    value: Option<Bytes>,
}

impl Entry {
    fn parse(line: &str) -> Entry {
        let words: Vec<_> = line.split_whitespace().collect();
        let [key, value] = [words[5], words[6]].map(|hex| {
            let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
            (hex != "-").then(|| (0..hex.len()).step_by(2).map(byte).collect())
        });
        Entry {
            log: words[0].parse().unwrap(),
            producer: words[2..4].join(" "),
            attributes: words[4].parse().unwrap(),
            key,
            value,
        }
    }

    /// Describes the record without its times, its topic id, and the order of its partitions.
    /// Keeps the version and the size.
    fn comparable(&self) -> String {
        let Entry { log, producer, attributes, key, value } = self;
        let content = match (*log, key) {
            (STATE, Some(key)) => {
                let mut record = transactions::Record::decode(key, value.as_ref()).unwrap().unwrap();
                if let Some(transaction) = record.value.as_mut().map(Arc::make_mut) {
                    transaction.start_ms = transaction.start_ms.min(1);
                    transaction.update_ms = 0;
                }
                format!("{record:?}")
            }
            (OFFSETS, Some(key)) if attributes & CONTROL == 0 => {
                let mut record = coordinator::Record::decode(key, value.as_ref()).unwrap().unwrap();
                if let coordinator::Record::Offset { value: Some(offset), .. } = &mut record {
                    offset.commit_timestamp_ms = 0;
                    offset.topic_id = TOPIC_ID;
                }
                format!("{record:?}")
            }
            _ => format!("{key:?} {value:?}"),
        };
        format!("{log} {producer} {attributes} {:?} {content}", value.as_ref().map(|value| (&value[..2], value.len())))
    }
}

/// Kafka writes the records of different keys in the order of a hash table.
fn comparable(mut entries: Vec<Entry>) -> Vec<String> {
    entries.sort_by_key(|entry| (entry.log, entry.key.clone()));
    entries.iter().map(Entry::comparable).collect()
}

/// Kafka fixed KAFKA-20785 after 4.4.0. The transactions of the ids `slow…` and `late` time out.
fn with_later_fixes(line: &str) -> String {
    let has_timed_out = line.starts_with("end 5 slow") || line.starts_with("end 5 late");
    if has_timed_out { line.replace("INVALID_TXN_STATE", "PRODUCER_FENCED") } else { line.to_owned() }
}

fn entries_of_step(cluster: &mut Cluster, line: &str) -> Vec<Entry> {
    let counts = cluster.logs.each_ref().map(|log| log.batches.len());
    cluster.play(&with_later_fixes(line));
    let mut entries = Vec::new();
    for (log, count) in counts.into_iter().enumerate() {
        for batch in &cluster.logs[log].batches[count..] {
            entries.extend(batch.records().map(|record| Entry {
                log,
                producer: format!("{} {}", batch.header.producer_id, batch.header.producer_epoch),
                attributes: batch.header.attributes,
                key: record.key,
                value: record.value,
            }));
        }
    }
    entries
}

#[test]
fn responses_and_records_equal_those_of_kafka() {
    let other = std::env::var("TRANSACTION_RECORDING").map(|path| std::fs::read_to_string(path).unwrap());
    let lines: Vec<_> = other.as_deref().unwrap_or(RECORDING).lines().collect();
    let mut cluster = Cluster::new(Settings {
        transaction_version: 0,
        timeout_check_interval_ms: 200,
        expiration_check_interval_ms: 200,
        ..Settings::default()
    });
    for step in lines.chunk_by(|_, line| line.starts_with(' ')) {
        println!("{}", step[0]);
        let kafka = step[1..].iter().map(|line| Entry::parse(line)).collect();
        assert_eq!(comparable(entries_of_step(&mut cluster, step[0])), comparable(kafka), "Yeoul left, Kafka right");
    }
}
