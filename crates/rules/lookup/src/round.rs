//! Whom a round asks, and what the replies prove.

use std::collections::BTreeSet;
use std::hash::Hasher;

use metadata::{Cluster, Topic};
use protocol::messages::{GetValueResponse, RoundFinding, RoundReply, UndecidedWrite, ValueRecord};
use siphasher::sip128::{Hasher128, SipHasher13};

/// Why a lookup has no proven answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    /// An English clause.
    pub reason: String,
    /// Whether a further attempt is useless for now.
    pub is_lasting: bool,
}

impl<T: Into<String>> From<T> for Obstacle {
    fn from(reason: T) -> Obstacle {
        Obstacle { reason: reason.into(), is_lasting: false }
    }
}

/// What a broker's metadata says about the leaders of a topic.
#[derive(Debug)]
pub struct View {
    /// The ids of the leaders.
    pub nodes: BTreeSet<i32>,
    /// Covers the topic id, the partition epochs, and the broker epochs of the leaders.
    pub digest: [u8; 16],
}

impl View {
    /// Fails if a partition has no leader, or if the witness leads it.
    pub fn of(cluster: &Cluster, topic: &Topic) -> Result<View, Obstacle> {
        let mut hasher = SipHasher13::new_with_key(&topic.id.0);
        let mut nodes = BTreeSet::new();
        for (number, partition) in topic.partitions() {
            let leader = partition.leading_broker().and_then(|id| cluster.broker(id)).filter(|it| !it.fenced);
            let leader = leader.ok_or_else(|| format!("partition {number} has no leader"))?;
            nodes.insert(leader.broker_id);
            hasher.write(&partition.partition_epoch.to_be_bytes());
            hasher.write(&leader.broker_epoch.to_be_bytes());
        }
        Ok(View { nodes, digest: hasher.finish128().as_bytes() })
    }

    /// Adds a digest of the erasures that the node hides. Otherwise a broker that knows an erasure would pass on the
    /// record of a leader that does not.
    #[must_use]
    pub fn with_erasures(self, erasures: u128) -> View {
        View { digest: (u128::from_be_bytes(self.digest) ^ erasures).to_be_bytes(), ..self }
    }

    /// Merges the replies, which are in the order of `nodes`. Returns the findings for the first keys, as far as each
    /// node has answered. Fails unless all nodes have this view, and no obstacle.
    pub fn verdict(&self, replies: Vec<Option<RoundReply>>) -> Result<Vec<RoundFinding>, Obstacle> {
        let count = replies.iter().flatten().map(|reply| reply.findings.len()).min().unwrap_or(0);
        let mut merged = vec![RoundFinding::default(); count];
        let mut replies = replies.into_iter();
        for node in &self.nodes {
            let reply = replies.next().flatten().ok_or_else(|| format!("broker {node} does not answer"))?;
            if !reply.obstacle.is_empty() {
                let reason = format!("on broker {node}, {}", reply.obstacle);
                return Err(Obstacle { reason, is_lasting: reply.is_lasting });
            }
            if reply.view[..] != self.digest {
                return Err(format!("broker {node} has other metadata, so a leader may have changed").into());
            }

            for (sum, part) in merged.iter_mut().zip(reply.findings) {
                merge(sum, part);
            }
        }

        if merged.is_empty() { Err("a broker has answered no key".into()) } else { Ok(merged) }
    }
}

fn merge(sum: &mut RoundFinding, part: RoundFinding) {
    if sum.obstacle.is_empty() {
        sum.obstacle = part.obstacle;
        sum.is_lasting = part.is_lasting;
    }
    sum.read_bytes = sum.read_bytes.saturating_add(part.read_bytes);
    // A view has one partition.
    sum.view_as_of_ms = part.view_as_of_ms;
    sum.view_cause = part.view_cause;
    sum.undecided.extend(part.undecided);
    for record in part.records {
        add_record(sum, record);
    }
}

/// The last record of a key in a partition. The greatest one is the key's value: as in upsert tables, the later
/// timestamp wins, and then the higher partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    /// In milliseconds since 1970, or -1.
    pub timestamp: i64,
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
}

impl Version {
    /// Returns the version of a record.
    pub fn of(&ValueRecord { timestamp, partition, offset, .. }: &ValueRecord) -> Version {
        Version { timestamp, partition, offset }
    }
}

/// Adds the newest record of a further partition. The winner comes first, and only it keeps its contents.
pub fn add_record(finding: &mut RoundFinding, mut record: ValueRecord) {
    let Some(winner) = finding.records.first_mut() else { return finding.records.push(record) };
    if Version::of(&record) > Version::of(winner) {
        std::mem::swap(winner, &mut record);
    }

    let value = record.value.map(|_| Default::default());
    finding.records.push(ValueRecord { key: Default::default(), value, headers: Vec::new(), ..record });
}

/// Whether one of the writes that a lookup's first round has found undecided can still change the answer.
/// Later writes do not count, because a busy key always has one.
pub fn is_pending(awaited: &[UndecidedWrite], finding: &RoundFinding) -> bool {
    awaited.iter().any(|write| {
        let is_open = |it: &UndecidedWrite| it.partition == write.partition && it.stable_offset <= write.offset;
        let replaces = |it: &ValueRecord| it.partition == write.partition && it.offset > write.offset;
        finding.undecided.iter().any(is_open) && !finding.records.iter().any(replaces)
    })
}

/// Makes the key absent if its newest record is older than the retention. Each partition deletes at its own time, so a
/// tombstone or a newer value can already have left another partition.
///
/// Fails for a value without a timestamp in a topic with several partitions, because nothing tells its age.
pub fn drop_expired(finding: &mut RoundFinding, expired_below_ms: i64, partitions: usize) -> Result<(), Obstacle> {
    let Some(winner) = finding.records.first() else { return Ok(()) };
    if winner.timestamp < 0 && winner.value.is_some() && partitions > 1 {
        let reason = "its record has no timestamp, so the retention can have deleted a newer one in another partition. \
                      Set message.timestamp.type=LogAppendTime, and write the key again";
        return Err(Obstacle { reason: reason.to_owned(), is_lasting: true });
    }

    if (0..expired_below_ms).contains(&winner.timestamp) {
        finding.records.clear();
    }
    Ok(())
}

/// Fails for a value from before `yeoul.get.expired.ms`: a former retention can have deleted a newer record of its key.
pub fn check_former_retention(finding: &RoundFinding, expired_ms: i64) -> Result<(), Obstacle> {
    let Some(winner) = finding.records.first() else { return Ok(()) };
    if expired_ms == 0 || winner.value.is_none() || winner.timestamp >= expired_ms {
        return Ok(());
    }

    let reason = "its record had expired before the retention rose, so another partition can have deleted a newer one. \
                  Write the key again. If each key has always had one partition, set yeoul.get.expired.ms=0 instead";
    Err(Obstacle { reason: reason.to_owned(), is_lasting: true })
}

/// Returns the winner of a finding, and the other partitions of the key. Two tombstones do not conflict.
pub fn response(finding: RoundFinding, pending: bool) -> GetValueResponse {
    let as_of_ms = finding.view_as_of_ms;
    let mut records = finding.records.into_iter();
    let record = records.next();
    let has_value = record.as_ref().is_some_and(|it| it.value.is_some());
    let mut conflicts: Vec<i32> = records.filter(|it| has_value || it.value.is_some()).map(|it| it.partition).collect();
    conflicts.sort_unstable();
    GetValueResponse { record, pending, conflicts, as_of_ms, ..GetValueResponse::default() }
}
