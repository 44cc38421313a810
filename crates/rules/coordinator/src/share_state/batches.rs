//! The delivery states of offset ranges, and their merge.

use std::collections::BinaryHeap;

pub use share_partition::StateBatch;

/// Converts batches from or to the generated type with the same fields. Each message has its own type.
#[macro_export]
macro_rules! convert_state_batches {
    ($batches:expr => $target:path) => {
        $batches
            .iter()
            .map(|batch| {
                use $target as Target;
                Target {
                    first_offset: batch.first_offset,
                    last_offset: batch.last_offset,
                    delivery_state: batch.delivery_state,
                    delivery_count: batch.delivery_count,
                }
            })
            .collect()
    };
}

/// Returns sorted batches without overlaps, from `start_offset` on.
///
/// For each offset, the highest delivery count wins, and then the highest state. The order of the arguments does not
/// matter, so a repeated or late write cannot undo a newer write.
pub(super) fn merge(stored: &[StateBatch], written: &[StateBatch], start_offset: i64) -> Vec<StateBatch> {
    let clip = |batch: &StateBatch| StateBatch { first_offset: batch.first_offset.max(start_offset), ..*batch };
    let mut batches: Vec<_> = stored.iter().chain(written).map(clip).collect();
    batches.retain(|batch| batch.first_offset <= batch.last_offset);
    batches.sort_by_key(|batch| batch.first_offset);

    let mut merged = Vec::new();
    let mut waiting = batches.into_iter().peekable();
    // The batches that have begun at the cursor. The top is the winner; ended ones leave when they reach the top.
    let mut begun = BinaryHeap::new();
    let mut cursor = waiting.peek().map(|batch| batch.first_offset);
    while let Some(first_offset) = cursor {
        while let Some(batch) = waiting.next_if(|batch| batch.first_offset <= first_offset) {
            begun.push((batch.delivery_count, batch.delivery_state, batch.last_offset));
        }
        while begun.peek().is_some_and(|&(_, _, last_offset)| last_offset < first_offset) {
            begun.pop();
        }

        cursor = waiting.peek().map(|batch| batch.first_offset);
        if let Some(&(delivery_count, delivery_state, last_offset)) = begun.peek() {
            let last_offset = cursor.map_or(last_offset, |next| last_offset.min(next - 1));
            push_joined(&mut merged, StateBatch { first_offset, last_offset, delivery_state, delivery_count });
            cursor = last_offset.checked_add(1);
        }
    }
    merged
}

/// Returns the offset of the oldest incomplete record. The batches are a result of [`merge`].
///
/// An offset without a batch is incomplete, or lies in a gap of the log that the leader has not stored. Only
/// `complete_count` includes such gaps. If a gap follows the oldest incomplete record, the leader gives it a batch.
pub(super) fn first_incomplete(batches: &[StateBatch], start_offset: i64, complete_count: i32) -> i64 {
    // A leader moves its start offset past a gap.
    if batches.first().is_none_or(|first| first.first_offset > start_offset) {
        return start_offset;
    }

    let end = |batch: &StateBatch| batch.last_offset.saturating_add(1);
    let lengths = batches.iter().filter(|it| it.is_complete()).map(|it| end(it).saturating_sub(it.first_offset));
    let mut gaps = lengths.fold(i64::from(complete_count), i64::saturating_sub).max(0);

    let mut offset = start_offset;
    for batch in batches {
        let unstored = batch.first_offset.saturating_sub(offset);
        if unstored > gaps {
            return offset;
        }
        if !batch.is_complete() {
            return batch.first_offset;
        }
        gaps -= unstored;
        offset = end(batch);
    }
    offset.saturating_add(gaps)
}

/// Returns the offset below which the batches prove each record complete. They are a result of [`merge`].
pub(super) fn complete_below(batches: &[StateBatch], start_offset: i64) -> i64 {
    let mut offset = start_offset;
    for batch in batches {
        if batch.first_offset > offset || !batch.is_complete() {
            break;
        }
        offset = offset.max(batch.last_offset.saturating_add(1));
    }
    offset
}

fn push_joined(merged: &mut Vec<StateBatch>, batch: StateBatch) {
    let value = |batch: &StateBatch| (batch.delivery_state, batch.delivery_count);
    match merged.last_mut() {
        Some(last) if last.last_offset + 1 == batch.first_offset && value(last) == value(&batch) => {
            last.last_offset = batch.last_offset;
        }
        _ => merged.push(batch),
    }
}
