//! The offsets of the keys that have a value, as a leader names them. A reader fetches only their batches.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use protocol::messages::GetValueRequest;
use protocol::{Reader, Writer};

use super::{Batch, Extent, Reading, Snapshot, Source};

/// A fetch covers a gap of up to this size, because a further request would take longer.
const SKIPPED_BYTES_MAX: i64 = 256 << 10;
const FETCH_BYTES_MAX: i64 = 1 << 20;
/// A step of this size names no offset, so that several steps can cover a longer distance.
const LONG_STEP: u32 = u32::MAX;

fn decode(encoded: Bytes) -> Option<VecDeque<i64>> {
    let mut reader = Reader::new(encoded);
    let mut offsets = VecDeque::new();
    let mut offset = 0;
    while reader.remaining() > 0 {
        let step = reader.uvarint().ok()?;
        offset += i64::from(step);
        if step < LONG_STEP {
            offsets.push_back(offset);
        }
    }
    Some(offsets)
}

/// The current values of a view or of a topic with puts, at one moment.
#[derive(Debug)]
pub struct LiveOffsets {
    /// Those that the reader has not found yet, in ascending order.
    unread: VecDeque<i64>,
    /// The size of a record in the last batch.
    record_bytes: i64,
}

impl LiveOffsets {
    /// Takes offsets in ascending order.
    pub fn new(unread: VecDeque<i64>) -> LiveOffsets {
        LiveOffsets { unread, record_bytes: 1 }
    }

    /// Returns the leader's answer: the distances between the offsets, which mostly need one byte.
    pub fn encode(mut offsets: Vec<i64>) -> Bytes {
        offsets.sort_unstable();
        let mut writer = Writer::new();
        let mut previous = 0;
        for offset in offsets {
            while offset - previous >= LONG_STEP.into() {
                writer.uvarint(LONG_STEP);
                previous += i64::from(LONG_STEP);
            }
            writer.uvarint((offset - previous) as u32);
            previous = offset;
        }
        writer.into_bytes()
    }

    /// Asks the leader of a snapshot. Their moment is after the snapshot. A leader without a current index names none.
    pub async fn ask(source: &mut impl Source, snapshot: &Snapshot) -> Option<LiveOffsets> {
        let leader = snapshot.leaders.partitions.first()?.leader;
        let request = GetValueRequest { topic: snapshot.topic.clone(), lists_offsets: true, ..Default::default() };
        let response = source.send(leader, &request).await.ok()?;
        Some(LiveOffsets::new(decode(response.live_offsets?)?))
    }

    /// Returns a reading that begins at the first offset. [Steer](LiveOffsets::steer) it after each fetch.
    pub fn reading(&self, snapshot: &Snapshot) -> Reading {
        let end = self.unread.back().map_or(0, |last| last + 1);
        let extents = BTreeMap::from([(0, Extent { start: 0, stable_end: end, end })]);
        let mut reading = Reading::new(&Snapshot { extents, ..snapshot.clone() });
        self.steer(&mut reading);
        reading
    }

    /// Drops the offsets from this one on.
    pub fn truncate(&mut self, end: i64) {
        self.unread.truncate(self.unread.partition_point(|offset| *offset < end));
    }

    /// Drops the offsets below this one, whose records have left the log.
    pub fn skip_to(&mut self, offset: i64) {
        while self.unread.pop_front_if(|next| *next < offset).is_some() {}
    }

    /// Returns whether a batch has one of the records.
    pub fn pass(&mut self, batch: &Batch) -> bool {
        self.record_bytes = batch.bytes.len() as i64 / i64::from(batch.header.records_count.max(1)) + 1;
        self.unread.front().is_some_and(|next| batch.offsets.contains(next))
    }

    /// Returns whether a record is the next one.
    pub fn take(&mut self, offset: i64) -> bool {
        self.unread.pop_front_if(|next| *next == offset).is_some()
    }

    /// Whether a record has left the log since the leader named it.
    pub fn has_missed(&self, position: i64) -> bool {
        self.unread.front().is_some_and(|next| *next < position)
    }

    /// Lets the next fetch cover the next run of close offsets.
    pub fn steer(&self, reading: &mut Reading) {
        let first = self.unread.front().copied().unwrap_or(i64::MAX);
        let mut bytes = 0;
        for offset in &self.unread {
            let further = (offset - first + 1).saturating_mul(self.record_bytes);
            if further - bytes > SKIPPED_BYTES_MAX || bytes >= FETCH_BYTES_MAX {
                break;
            }
            bytes = further;
        }
        reading.partition_bytes = bytes.max(1) as i32;
        reading.seek(0, first);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_of_any_distance_arrive_in_ascending_order() {
        let offsets = vec![0, 1, 300, 300 + i64::from(LONG_STEP), 1 << 40];
        assert_eq!(decode(LiveOffsets::encode(offsets.iter().rev().copied().collect())).unwrap(), offsets);
    }
}
