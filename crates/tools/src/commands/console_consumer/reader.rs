//! The consumer of `console-consumer` or of `console-share-consumer`.

use client::{AcknowledgeType, ClientError, Cluster, Consumer, ConsumerOptions, ConsumerRecord, ShareConsumer};

use super::arguments::Source;
use crate::share_consumers::{close, warn_of_failures};

/// A consumer of either kind.
pub enum Reader {
    Consumer(Box<Consumer>),
    /// A share consumer, and its acknowledgement of printed records.
    Share(Box<ShareConsumer>, AcknowledgeType),
}

impl Reader {
    /// Creates the consumer for a source.
    pub fn new(cluster: Cluster, options: ConsumerOptions, source: &Source) -> Reader {
        Reader::Consumer(Box::new(match source {
            Source::Partition(topic, partition, start) => {
                Consumer::assign(cluster, options, vec![(topic.clone(), *partition, *start)])
            }
            Source::All(topics) => Consumer::read_all(cluster, options, topics.clone()),
            Source::Group(group, topics) => Consumer::subscribe(cluster, options, group.clone(), topics.clone()),
            Source::Share(share, topic, kind) => {
                let consumer = ShareConsumer::subscribe(cluster, options, share, vec![topic.clone()]);
                return Reader::Share(Box::new(consumer), *kind);
            }
        }))
    }

    /// Returns the next records, or none after a short wait.
    pub async fn poll(&mut self) -> Result<Vec<ConsumerRecord>, ClientError> {
        match self {
            Reader::Consumer(consumer) => consumer.poll().await,
            Reader::Share(consumer, _) => {
                warn_of_failures(consumer.take_outcomes());
                consumer.poll().await
            }
        }
    }

    /// Finishes the records of a poll. The first ones are done, and `was_printed` says for each whether it was printed
    /// or skipped. The group delivers the others again.
    pub fn finish(&mut self, records: &[ConsumerRecord], was_printed: &[bool]) {
        match self {
            // Seek from the last record to the first, so that each partition ends at its first unprinted record.
            Reader::Consumer(consumer) => {
                for record in records.iter().skip(was_printed.len()).rev() {
                    consumer.seek(&record.topic, record.partition, record.offset);
                }
            }
            Reader::Share(consumer, kind) => {
                for (record, was_printed) in records.iter().zip(was_printed) {
                    consumer.acknowledge(record, if *was_printed { *kind } else { AcknowledgeType::Reject });
                }
            }
        }
    }

    /// Commits or acknowledges the finished records, and leaves the group.
    pub async fn close(self) -> Result<(), ClientError> {
        match self {
            Reader::Consumer(consumer) => consumer.close().await,
            Reader::Share(consumer, _) => close(*consumer).await,
        }
    }
}
