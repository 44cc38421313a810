//! The consumer of `console-consumer` or of `console-share-consumer`.

use client::{AcknowledgeType, ClientError, Cluster, Consumer, ConsumerOptions, ConsumerRecord, ShareConsumer};

use super::End;
use super::arguments::Source;
use crate::range_reader::{RangeReader, starts};
use crate::share_consumers::{close, warn_of_failures};
use crate::terminal::failure::Failure;
use crate::terminal::progress::waiting;

/// A consumer of any kind.
pub(super) enum Reader {
    Consumer(Box<Consumer>),
    /// A consumer that stops at the end.
    Range(Box<RangeReader>),
    /// A share consumer, and its acknowledgement of printed records.
    Share(Box<ShareConsumer>, AcknowledgeType),
}

impl Reader {
    /// Creates the consumer for a source.
    pub async fn new(mut cluster: Cluster, options: ConsumerOptions, source: &Source) -> Result<Reader, Failure> {
        let consumer = match source {
            Source::Partition(topic, partition, start) => {
                Consumer::assign(cluster, options, vec![(topic.clone(), *partition, *start)])
            }
            Source::All(topics) => Consumer::read_all(cluster, options, topics.clone()),
            Source::Group(group, topics) => Consumer::subscribe(cluster, options, group.clone(), topics.clone()),
            Source::Share(share, topic, kind) => {
                let consumer = ShareConsumer::subscribe(cluster, options, share, vec![topic.clone()]);
                return Ok(Reader::Share(Box::new(consumer), *kind));
            }
            Source::Window(window) => {
                let ranges = waiting("looking for the offsets", window.ranges(&mut cluster, &options)).await?;
                if window.exits_at_end {
                    return Ok(Reader::Range(Box::new(RangeReader::of_all(cluster, options, ranges))));
                }
                Consumer::assign(cluster, options, starts(&ranges))
            }
        };
        Ok(Reader::Consumer(Box::new(consumer)))
    }

    /// Returns the next records, or none after a short wait.
    pub async fn poll(&mut self) -> Result<Vec<ConsumerRecord>, End> {
        match self {
            Reader::Consumer(consumer) => Ok(consumer.poll().await?),
            Reader::Range(reader) => reader.next().await.map_err(|it| End::Failed(it.into()))?.ok_or(End::Enough),
            Reader::Share(consumer, _) => {
                warn_of_failures(consumer.take_outcomes());
                Ok(consumer.poll().await?)
            }
        }
    }

    /// Finishes the records of a poll. The first ones are done, and `was_printed` says for each whether it was printed
    /// or skipped. The group delivers the others again.
    pub fn finish(&mut self, records: &[ConsumerRecord], was_printed: &[bool]) {
        match self {
            Reader::Range(_) => {}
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
            Reader::Range(_) => Ok(()),
            Reader::Share(consumer, _) => close(*consumer).await,
        }
    }
}
