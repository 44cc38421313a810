//! Facts outside of groups that can explain their lag: open transactions, frequent keys, and the delays of fetches.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Client, DeadLetterRules, HotKey, Permissions, Quota};

/// A detail that needs more than the permission to describe a group and its topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail<'a> {
    /// This transactional id. It needs `Describe` on the id.
    TransactionalId(&'a str),
    /// The keys of this topic. They need `Read` on the topic.
    Keys(&'a str),
    /// The limits of quotas. They need `DescribeConfigs` on the cluster.
    Quotas,
}

/// A transaction that a group waits for, as its coordinator knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transaction {
    /// The transactional id; `None` if the viewer may not describe it.
    pub id: Option<String>,
    /// The start of the transaction.
    pub since_ms: i64,
    /// `transaction.timeout.ms` of the producer.
    pub timeout_ms: i32,
}

/// The time for which a broker has recently delayed the fetches of all clients with the same id and host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchDelay {
    /// The clients.
    pub client: Client,
    /// The period that the next two sums cover, which ends with the reading.
    pub period_ms: u64,
    /// The sum of the throttle times.
    pub throttled_ms: u64,
    /// The sum of the waits for the disk.
    pub disk_ms: u64,
    /// The quota of the last throttled fetch.
    pub quota: Option<Quota>,
}

/// The clues of a sample.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Clues {
    /// By producer id.
    pub(crate) transactions: BTreeMap<i64, Transaction>,
    /// By topic and partition.
    pub(crate) hot_keys: BTreeMap<(Arc<str>, i32), HotKey>,
    /// By broker, ordered by client.
    pub(crate) delays: BTreeMap<i32, Vec<FetchDelay>>,
    pub(crate) dead_letters: DeadLetterRules,
}

impl Clues {
    /// Returns the delays of a client on a broker.
    pub(crate) fn delay(&self, broker: i32, client: &Client) -> Option<&FetchDelay> {
        let delays = self.delays.get(&broker)?;
        delays.get(delays.binary_search_by(|delay| delay.client.cmp(client)).ok()?)
    }

    pub(crate) fn restricted(&self, may: Permissions<'_>) -> Clues {
        let mut clues = self.clone();
        for transaction in clues.transactions.values_mut() {
            transaction.id.take_if(|id| !(may.detail)(Detail::TransactionalId(id)));
        }
        clues.hot_keys.retain(|(topic, _), _| (may.topic)(topic));
        for ((topic, _), hot) in &mut clues.hot_keys {
            hot.key.take_if(|_| !(may.detail)(Detail::Keys(topic)));
        }
        if !(may.detail)(Detail::Quotas) {
            for delay in clues.delays.values_mut().flatten() {
                delay.quota = None;
            }
        }
        clues
    }
}

impl HotKey {
    /// The number of recent messages that a leader counts at most.
    pub const COUNTED_MAX: usize = 1_000;
    const KEY_BYTES_MAX: usize = 100;

    /// Returns the most frequent key, or `None` if no message has a key. `keys` has an element for each message.
    pub fn of<K: AsRef<[u8]> + Ord>(keys: impl Iterator<Item = Option<K>>) -> Option<HotKey> {
        let mut counts = BTreeMap::<K, u32>::new();
        let mut counted = 0;
        for key in keys.take(HotKey::COUNTED_MAX).inspect(|_| counted += 1).flatten() {
            *counts.entry(key).or_default() += 1;
        }
        let (key, messages) = counts.into_iter().max_by_key(|(_, count)| *count)?;
        let start = &key.as_ref()[..key.as_ref().len().min(HotKey::KEY_BYTES_MAX)];
        let text = str::from_utf8(start).map_or_else(|_| start.escape_ascii().to_string(), str::to_owned);
        Some(HotKey { key: Some(text), messages, counted })
    }
}
