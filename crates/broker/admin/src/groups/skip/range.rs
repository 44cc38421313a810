//! The rules for the partitions and offsets of a skip. Pure.

use std::collections::{BTreeMap, BTreeSet};

use client::DescribedGroup;
use diagnostics::Skip;
use protocol::TopicPartition;

use super::Refusal;
use crate::Count;

/// A message lists at most this many partitions or members.
const LISTED_MAX: usize = 5;

/// A partition, with the offsets from its log start offset to its last stable offset.
pub(super) type Log = (TopicPartition, std::ops::Range<i64>);

/// How far a group skips.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// This many records. Markers, aborted records and the gaps of compaction do not count.
    Records(u64),
    /// To this offset, which the group reads next.
    ToOffset(i64),
    /// To the last stable offset.
    ToLatest,
}

/// The records that a group skips in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Range {
    /// The topic and the partition.
    pub partition: TopicPartition,
    /// The group's offset before the skip.
    pub committed: Option<i64>,
    /// The first offset to save.
    pub start: i64,
    /// The new offset of the group, and the end of the copy, exclusive.
    pub end: i64,
    /// The number of committed records.
    pub records: Count,
}

impl Range {
    /// Returns `None` if the group would not move forward. `log` goes from the log start offset to the last stable
    /// offset. With [`Extent::Records`], the range reaches the end of the log, and the caller shortens it.
    pub(super) fn new(
        partition: TopicPartition,
        committed: Option<i64>,
        log: std::ops::Range<i64>,
        extent: Extent,
    ) -> Result<Option<Range>, Refusal> {
        let end = if let Extent::ToOffset(offset) = extent { offset } else { log.end };
        if end <= committed.unwrap_or(log.start) {
            return Ok(None);
        }
        if end > log.end {
            return Err(Refusal::BeyondEnd { partition, end, log_end: log.end });
        }

        // An offset before the log's start would make the members apply auto.offset.reset.
        let start = committed.unwrap_or(log.start).max(log.start);
        let end = end.max(log.start);
        Ok(Some(Range { partition, committed, start, end, records: Count::up_to(end.abs_diff(start)) }))
    }

    /// Says why the range does not start at the committed offset.
    pub fn warning(&self) -> Option<String> {
        let name = name(&self.partition);
        let start = self.start;
        match self.committed {
            None => Some(format!(
                "The group has no offset in {name}, so the skip starts at the oldest record. A member that is beyond the new offset returns to it."
            )),
            Some(offset) if offset < start => Some(format!(
                "The offsets {offset} to {} of {name} are already deleted, and cannot be saved.",
                start - 1
            )),
            Some(_) => None,
        }
    }

    /// Returns the coordinator's skip of the same partition.
    pub(super) fn skip_among<'a>(&self, skips: &'a [Skip]) -> Option<&'a Skip> {
        skips.iter().find(|skip| *skip.topic == *self.partition.topic && skip.partition == self.partition.partition)
    }

    /// Says which saved records the members have processed too. `committed` is the offset after the copy, and `skips`
    /// has the coordinator's skips after the move.
    pub fn overlap(&self, committed: Option<i64>, skips: &[Skip]) -> Option<String> {
        let name = name(&self.partition);
        let start = self.start;
        // If the members have passed the end by themselves, the coordinator knows only an earlier skip.
        let reached = match self.skip_among(skips).filter(|skip| skip.to_offset >= self.end) {
            Some(skip) => skip.from_offset?,
            None if committed >= Some(self.end) => self.end,
            None => {
                return Some(format!(
                    "Warning: the coordinator does not know how far the members came in {name} during the skip. They may have processed saved records."
                ));
            }
        };

        let last = reached.min(self.end) - 1;
        if last < start {
            return None;
        }
        Some(format!(
            "Warning: the group has processed the offsets {start} to {last} of {name} during the skip. The copy has them too."
        ))
    }
}

/// Returns the partitions to skip. The group has the partitions in `read`; an empty `chosen` selects them all.
pub fn select(
    read: BTreeSet<&TopicPartition>,
    chosen: Vec<TopicPartition>,
    extent: Extent,
) -> Result<BTreeSet<TopicPartition>, Refusal> {
    let topics: BTreeSet<&str> = read.iter().map(|it| &*it.topic).collect();
    if let Some(TopicPartition { topic, .. }) = chosen.iter().find(|it| !topics.contains(&*it.topic)) {
        return Err(Refusal::ForeignTopic(topic.to_string()));
    }

    let selected: BTreeSet<_> =
        if chosen.is_empty() { read.into_iter().cloned().collect() } else { chosen.into_iter().collect() };
    match selected.first() {
        None => Err(Refusal::NoPartitions),
        Some(first) if selected.len() > 1 && extent != Extent::ToLatest => {
            Err(Refusal::SeveralPartitions(selected.len(), first.clone()))
        }
        Some(_) => Ok(selected),
    }
}

/// Returns the other partitions in which the rebalance of a skip makes a member apply `auto.offset.reset`. A classic
/// member can give up all its partitions in a rebalance, and it forgets its position where it has no commit.
pub fn exposed(
    group: &DescribedGroup,
    committed: &BTreeMap<TopicPartition, i64>,
    ranges: &[Range],
) -> BTreeSet<TopicPartition> {
    // Without a skip, there is no rebalance.
    if ranges.is_empty() {
        return BTreeSet::new();
    }

    let skipped: BTreeSet<_> = ranges.iter().map(|range| &range.partition).collect();
    let classic = group.members.iter().filter(|member| group.epochs.is_none() || member.is_upgraded == Some(false));
    let assigned = classic.flat_map(|member| &member.assigned);
    assigned.filter(|it| !committed.contains_key(*it) && !skipped.contains(it)).cloned().collect()
}

/// Returns an offset for each of the [`exposed`] partitions that is empty, because only there the member's position is
/// known.
///
/// # Errors
/// Another of them has records, unless the operator accepts that with `force`.
pub fn first_offsets(exposed: Vec<Log>, force: bool) -> Result<Vec<(TopicPartition, i64)>, Refusal> {
    let (empty, unknown): (Vec<Log>, Vec<Log>) = exposed.into_iter().partition(|(_, offsets)| offsets.is_empty());
    if force || unknown.is_empty() {
        return Ok(empty.into_iter().map(|(partition, offsets)| (partition, offsets.end)).collect());
    }

    Err(Refusal::Exposed(unknown.into_iter().map(|(partition, _)| partition).collect()))
}

/// Says for whom a skip of these partitions waits, and what helps.
pub fn obstacle(group: &DescribedGroup, waiting: &BTreeSet<TopicPartition>) -> String {
    let owners = group.members.iter().filter(|member| member.assigned.iter().any(|it| waiting.contains(it)));
    let owners = owners.map(|member| format!("{} (client {} at {})", member.member_id, member.client_id, member.host));
    let owners = text::escaped(&owners.take(LISTED_MAX).collect::<Vec<_>>().join(", "));
    let partitions = names(waiting);

    if owners.is_empty() {
        return format!(
            "The skip of {partitions} waits for a rebalance, or for a transaction with offsets of the group."
        );
    }
    format!(
        "The skip waits until the member {owners} gives up {partitions}. If the member hangs in a record, restart it. Otherwise the \
         coordinator removes it after its session timeout or its max.poll.interval.ms."
    )
}

pub(super) fn names<'a>(partitions: impl IntoIterator<Item = &'a TopicPartition>) -> String {
    partitions.into_iter().take(LISTED_MAX).map(name).collect::<Vec<_>>().join(", ")
}

/// Formats a partition as `--topic` takes it.
pub fn name(tp: &TopicPartition) -> String {
    format!("{}:{}", tp.topic, tp.partition)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(topic: &str, partition: i32) -> TopicPartition {
        TopicPartition::new(topic, partition)
    }

    /// The offsets of a skip in a log from 10 to 100.
    fn offsets(committed: Option<i64>, extent: Extent) -> Result<Option<(i64, i64)>, String> {
        let range = Range::new(of("t", 0), committed, 10..100, extent).map_err(|refusal| refusal.to_string())?;
        Ok(range.map(|range| (range.start, range.end)))
    }

    #[test]
    fn a_range_goes_forward_and_stays_inside_the_log() {
        assert_eq!(offsets(Some(20), Extent::ToOffset(21)), Ok(Some((20, 21))));
        assert_eq!(offsets(Some(21), Extent::ToOffset(21)), Ok(None));
        assert_eq!(offsets(Some(120), Extent::ToLatest), Ok(None));
        assert_eq!(offsets(None, Extent::ToLatest), Ok(Some((10, 100))));
        assert_eq!(offsets(Some(3), Extent::ToLatest), Ok(Some((10, 100))));
        assert_eq!(offsets(Some(3), Extent::ToOffset(4)), Ok(Some((10, 10))));
        assert!(offsets(Some(20), Extent::ToOffset(101)).is_err());
    }

    #[test]
    fn the_overlap_ends_where_the_members_came_by_themselves() {
        let range = Range::new(of("t", 0), Some(20), 10..100, Extent::ToLatest).unwrap().unwrap();
        let skip = |reached| [Skip { topic: "t".to_owned(), partition: 0, from_offset: Some(reached), to_offset: 100 }];
        assert_eq!(range.overlap(Some(20), &skip(20)), None);
        assert!(range.overlap(Some(25), &skip(30)).unwrap().contains("offsets 20 to 29 of t:0"));
        assert!(range.overlap(Some(25), &skip(120)).unwrap().contains("offsets 20 to 99 of t:0"));
        assert!(range.overlap(Some(120), &[]).unwrap().contains("offsets 20 to 99 of t:0"));
        let earlier = [Skip { to_offset: 20, ..skip(19)[0].clone() }];
        assert!(range.overlap(Some(120), &earlier).unwrap().contains("offsets 20 to 99 of t:0"));
        assert!(range.overlap(Some(25), &[]).unwrap().contains("does not know"));
    }

    #[test]
    fn only_a_skip_to_the_end_applies_to_several_partitions() {
        let read = [of("t", 0), of("t", 1)];
        let select = |chosen, extent| select(read.iter().collect(), chosen, extent).map(|selected| selected.len()).ok();
        assert_eq!(select(vec![], Extent::ToLatest), Some(2));
        assert_eq!(select(vec![], Extent::Records(1)), None);
        assert_eq!(select(vec![of("t", 2)], Extent::Records(1)), Some(1));
        assert_eq!(select(vec![of("other", 0)], Extent::ToLatest), None);
    }
}
