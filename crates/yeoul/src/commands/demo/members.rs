//! The consumers of the shop.

use std::convert::Infallible;
use std::time::Duration;

use client::{ClientError, Consumer, ConsumerOptions, GroupOptions, Start, Topics};
use protocol::TopicPartition;
use tokio::sync::watch;
use tokio::task::spawn_local;
use tokio::time::sleep;

use super::shop::{MISSING_AMOUNT, ORDERS, PAYMENTS, STOCK};
use super::trade::{Layout, connect};

/// The time of the slow group for an order. The console takes a member for stuck after 10 seconds without a commit.
const SLOW_WORK: Duration = Duration::from_secs(4);
const COMMIT_INTERVAL: Duration = Duration::from_secs(2);
const RESTART_PAUSE: Duration = Duration::from_secs(1);
/// A member that could not leave its group delays its successor for this long.
const SESSION_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Habit {
    KeepsUp,
    /// Keeps up, but joins after the rightful member. The console advises the later application to leave.
    Intrudes,
    Slow,
    /// Fails on a payment without an amount, and keeps up in the other partitions.
    /// It continues if that record is skipped.
    Stuck,
}

#[derive(Clone, Copy)]
struct Member {
    group: &'static str,
    client_id: &'static str,
    topic: &'static str,
    habit: Habit,
}

/// The slow group has a member for each partition, so that more members cannot help it.
const MEMBERS: [Member; 7] = [
    Member { group: "warehouse", client_id: "warehouse-1", topic: STOCK, habit: Habit::KeepsUp },
    Member { group: "fraud-check", client_id: "fraud-check-1", topic: ORDERS, habit: Habit::Slow },
    Member { group: "fraud-check", client_id: "fraud-check-2", topic: ORDERS, habit: Habit::Slow },
    Member { group: "fraud-check", client_id: "fraud-check-3", topic: ORDERS, habit: Habit::Slow },
    Member { group: "invoices", client_id: "invoices-1", topic: PAYMENTS, habit: Habit::Stuck },
    Member { group: "shipping", client_id: "shipping-1", topic: ORDERS, habit: Habit::KeepsUp },
    Member { group: "shipping", client_id: "newsletter-1", topic: ORDERS, habit: Habit::Intrudes },
];

/// Starts all members as local tasks. Each starts again after an error, and when the topics change.
pub fn start(address: &str, layouts: &watch::Receiver<Layout>) {
    for member in MEMBERS {
        spawn_local(member.run(address.to_owned(), layouts.clone()));
    }
}

fn lacks_amount(payment: &[u8]) -> bool {
    String::from_utf8_lossy(payment).contains(MISSING_AMOUNT)
}

impl Member {
    async fn run(self, address: String, mut layouts: watch::Receiver<Layout>) {
        loop {
            if self.habit == Habit::Intrudes {
                sleep(RESTART_PAUSE).await;
            }
            if let Err(error) = self.take_part(&address, &mut layouts).await {
                tracing::info!(%error, "{} starts again", self.client_id);
            }
            sleep(RESTART_PAUSE).await;
        }
    }

    async fn take_part(self, address: &str, layouts: &mut watch::Receiver<Layout>) -> Result<(), ClientError> {
        layouts.mark_unchanged();
        let cluster = connect(address, self.client_id).await?;
        let topics = Topics::Named(vec![self.topic.to_owned()]);
        let mut consumer = Consumer::subscribe(cluster, self.consumer_options(), self.group_options(), topics);

        let ended = tokio::select! {
            Err(error) = self.consume(&mut consumer) => Err(error),
            _ = layouts.changed() => Ok(()),
        };
        ended.and(consumer.close().await)
    }

    async fn consume(self, consumer: &mut Consumer) -> Result<Infallible, ClientError> {
        loop {
            let records = consumer.poll().await?;
            let Some(record) = records.first() else { continue };
            match self.habit {
                Habit::KeepsUp | Habit::Intrudes => {}
                Habit::Slow => {
                    sleep(SLOW_WORK).await;
                    // A rebalance rejects the commit. The next poll takes part in it, and reports any other error.
                    let _ = consumer.commit().await;
                }
                Habit::Stuck if !record.value.as_deref().is_some_and(lacks_amount) => {}
                Habit::Stuck => {
                    consumer.seek(&record.topic, record.partition, record.offset);
                    consumer.commit().await?;
                    // This pauses the partition until the next rebalance.
                    consumer.unassign(&TopicPartition::new(record.topic.clone(), record.partition));
                }
            }
        }
    }

    fn consumer_options(self) -> ConsumerOptions {
        let usual = ConsumerOptions { wait_max: COMMIT_INTERVAL, ..ConsumerOptions::default() };
        let minutes_behind = match self.habit {
            Habit::KeepsUp | Habit::Intrudes => return usual,
            Habit::Slow => 12,
            Habit::Stuck => 43,
        };
        let reset = Start::Since(Duration::from_secs(60 * minutes_behind));
        ConsumerOptions { reset, poll_records_max: 1, partition_bytes_max: 1_024, ..usual }
    }

    fn group_options(self) -> GroupOptions {
        let auto_commit_interval = (self.habit != Habit::Slow).then_some(COMMIT_INTERVAL);
        GroupOptions { session_timeout: SESSION_TIMEOUT, auto_commit_interval, ..GroupOptions::new(self.group) }
    }
}
