//! The encoding of readings and lookups between brokers.
//!
//! A payload is a version byte and a value. Integers are varints, zigzag if signed. A list or a string starts with its
//! length. An option starts with a boolean. A structure is its fields in order.

use std::sync::Arc;

use protocol::Uuid;

use crate::{
    AwaitedTable, Client, CollisionKind, Commit, Condition, Counters, DiskReading, DiskState, Dropout, Drops, Failing,
    Fault, FetchDelay, FullTable, GroupIdCollision, GroupReading, GroupType, HotKey, LogExtent, LogReading, Lookup,
    Member, MemberReading, NameReport, Obstacles, PointStatus, Position, Process, Quota, ReadSource, Reading,
    Rebalance, ReplicaFault, Retention, Rewind, RewoundPartition, Setbacks, ShareOffset, Shortage, Side, Skip,
    TierExtent, TopicReading, Waits, WithheldPartition, WitnessDisk,
};

/// A broker with another version counts as silent, which disturbs a rolling upgrade. Two changes need no new version:
/// a further [`Fault`] that is only a warning, and a field at the end of a payload, if its reader accepts its absence.
const VERSION: u8 = 11;

/// A value that brokers exchange.
pub trait Wire: Sized {
    /// Appends the value.
    fn put(&self, out: &mut Vec<u8>);

    /// Removes a value from the start of the input. Returns `None` if the bytes are invalid.
    fn take(input: &mut &[u8]) -> Option<Self>;
}

/// Encodes a payload.
pub fn encode(value: &impl Wire) -> Vec<u8> {
    let mut out = vec![VERSION];
    value.put(&mut out);
    out
}

/// Decodes a payload. Returns `None` if it is invalid or has another version. Ignores the bytes after the value.
/// Allocates memory only for values that the bytes contain.
pub fn decode<T: Wire>(payload: &[u8]) -> Option<T> {
    let mut input = payload.strip_prefix(&[VERSION])?;
    T::take(&mut input)
}

impl Wire for u64 {
    fn put(&self, out: &mut Vec<u8>) {
        let mut rest = *self;
        while rest >= 0x80 {
            out.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        out.push(rest as u8);
    }

    fn take(input: &mut &[u8]) -> Option<u64> {
        let mut value = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = *input.split_off_first()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }
}

impl Wire for i64 {
    fn put(&self, out: &mut Vec<u8>) {
        ((self << 1) ^ (self >> 63)).cast_unsigned().put(out);
    }

    fn take(input: &mut &[u8]) -> Option<i64> {
        u64::take(input).map(|value| (value >> 1).cast_signed() ^ -(value & 1).cast_signed())
    }
}

macro_rules! narrow_integers {
    ($($narrow:ty as $wide:ty),*) => {$(
        impl Wire for $narrow {
            fn put(&self, out: &mut Vec<u8>) {
                <$wide>::from(*self).put(out);
            }

            fn take(input: &mut &[u8]) -> Option<Self> {
                <$wide>::take(input)?.try_into().ok()
            }
        }
    )*};
}

narrow_integers!(u16 as u64, u32 as u64, i32 as i64);

impl Wire for bool {
    fn put(&self, out: &mut Vec<u8>) {
        out.push((*self).into());
    }

    fn take(input: &mut &[u8]) -> Option<bool> {
        input.split_off_first().filter(|byte| **byte <= 1).map(|byte| *byte == 1)
    }
}

impl Wire for Uuid {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }

    fn take(input: &mut &[u8]) -> Option<Uuid> {
        input.split_off(..16)?.try_into().ok().map(Uuid)
    }
}

macro_rules! texts {
    ($($text:ty),*) => {$(
        impl Wire for $text {
            fn put(&self, out: &mut Vec<u8>) {
                (self.len() as u64).put(out);
                out.extend_from_slice(self.as_bytes());
            }

            fn take(input: &mut &[u8]) -> Option<Self> {
                let len = take_len(input)?;
                str::from_utf8(input.split_off(..len)?).ok().map(Self::from)
            }
        }
    )*};
}

texts!(String, Arc<str>);

/// Each element needs at least a byte.
fn take_len(input: &mut &[u8]) -> Option<usize> {
    usize::try_from(u64::take(input)?).ok().filter(|len| *len <= input.len())
}

impl<T: Wire> Wire for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u64).put(out);
        for element in self.iter() {
            element.put(out);
        }
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        (0..take_len(input)?).map(|_| T::take(input)).collect()
    }
}

impl<T: Wire> Wire for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        for value in self.iter() {
            value.put(out);
        }
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        if bool::take(input)? { T::take(input).map(Some) } else { Some(None) }
    }
}

impl<T: Wire> Wire for Box<T> {
    fn put(&self, out: &mut Vec<u8>) {
        T::put(self, out);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        T::take(input).map(Box::new)
    }
}

impl<A: Wire, B: Wire> Wire for (A, B) {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
        self.1.put(out);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        Some((A::take(input)?, B::take(input)?))
    }
}

impl Wire for DiskState {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            DiskState::Online => out.push(0),
            DiskState::Full => out.push(1),
            DiskState::Failed { error, .. } => {
                out.push(2);
                error.put(out);
            }
        }
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        match input.split_off_first()? {
            0 => Some(DiskState::Online),
            1 => Some(DiskState::Full),
            2 => Some(DiskState::Failed { error: String::take(input)?, since_ms: None }),
            _ => None,
        }
    }
}

impl Wire for GroupType {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(*self as u8);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        let number = *input.split_off_first()?;
        let all = [GroupType::Classic, GroupType::Consumer, GroupType::Share, GroupType::Streams];
        all.into_iter().find(|group_type| *group_type as u8 == number)
    }
}

impl Wire for CollisionKind {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(*self as u8);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        let number = *input.split_off_first()?;
        CollisionKind::RULES.into_iter().map(|(kind, ..)| kind).find(|kind| *kind as u8 == number)
    }
}

impl Wire for ReadSource {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(*self as u8);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        let number = *input.split_off_first()?;
        let all = [ReadSource::Tail, ReadSource::PageCache, ReadSource::PageCacheOrDisk, ReadSource::Disk];
        all.into_iter().find(|source| *source as u8 == number)
    }
}

impl Wire for Fault {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(*self as u8);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        let number = *input.split_off_first()?;
        Some(Fault::ALL.into_iter().find(|fault| *fault as u8 == number).unwrap_or(Fault::Unknown))
    }
}

impl Wire for Lookup {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Lookup::Skipped => out.push(0),
            Lookup::NoMessage => out.push(1),
            Lookup::Message { timestamp, offset, open_producer } => {
                out.push(2);
                ((*timestamp, *offset), *open_producer).put(out);
            }
        }
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        match input.split_off_first()? {
            0 => Some(Lookup::Skipped),
            1 => Some(Lookup::NoMessage),
            2 => Some(Lookup::Message {
                timestamp: i64::take(input)?,
                offset: i64::take(input)?,
                open_producer: Wire::take(input)?,
            }),
            _ => None,
        }
    }
}

/// The fields after a semicolon are newer than [`VERSION`], so they travel at the end of the [`Reading`].
macro_rules! structures {
    ($($name:ident { $($field:ident),* $(; $($newer:ident),+)? })*) => {$(
        impl Wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $(self.$field.put(out);)*
            }

            fn take(input: &mut &[u8]) -> Option<Self> {
                Some($name { $($field: Wire::take(input)?,)* $($($newer: Default::default()),+)? })
            }
        }
    )*};
}

structures! {
    Drops { group, topic_id, messages, last_ms }
    Waits { topic_id, partition, messages, is_blocking; failing }
    Failing { offset, deliveries, messages, has_limit, stops_partition }
    WitnessDisk { partitions, stored_bytes, room_bytes }
    Condition { failed_checks, has_hanging_disk, is_isolated, is_recovering_controller, is_observing_controller, leads_on_full_disk, faults, tier_error; point, refusing_listeners, has_versioned_store, awaited_tables }
    AwaitedTable { topic, group, waited_ms }
    PointStatus { age_ms, is_late, is_partial, delayed_by }
    ReplicaFault { fault, broker, topic, partition, path; offset }
    Process { started_ms, version, connections, shortage; full_tables }
    FullTable { name, setting, bytes_max, principal }
    Shortage { budget, used, max, holder_used, principal, address, client_id }
    DiskReading { path, state, partitions, space, largest_topics }
    TopicReading { id, retention, logs }
    Retention { ms, bytes, compacted; held_until_ms }
    LogReading { partition, extent, memory_offset, read_source, counters }
    LogExtent { first_offset, next_offset, size_bytes, tier, backup_lag_ms, last_append_ms, in_memory_since_ms }
    TierExtent { local_bytes, tiered_bytes, waiting_since_ms }
    Counters { messages, produced_bytes, consumed_bytes }
    GroupReading { id, group_type, state, state_since_ms, protocol_type, members, commits, share_offsets, collision, obstacles }
    Obstacles { setbacks, rebalance, withheld, skips, is_streams, orders_keys; has_dead_letters, has_backoff, dormant_topics }
    Skip { topic, partition, from_offset, to_offset }
    Setbacks { dropouts, rewind }
    Dropout { event, joined_ms, heard_ms, exceeds_poll_interval; topics }
    Rebalance { cause, member, reason, at_ms }
    Rewind { author, by_member, at_ms, partitions }
    RewoundPartition { topic, partition, from_offset, to_offset }
    WithheldPartition { topic, partition, parent }
    FetchDelay { client, period_ms, throttled_ms, disk_ms, quota }
    Quota { key, limit, user, client_id }
    Client { client_id, host }
    HotKey { key, messages, counted }
    NameReport { group, collision, members, has_offsets, topics, reservation, skips }
    GroupIdCollision { rule, kind, evidence, is_warning, since_ms, first, second }
    Side { name, client_id, principal, library, hosts, topics, members, joined_ms }
    MemberReading { member, assignment }
    Member { member_id, instance_id, client_id, host, software, principal, joined_ms }
    Commit { partition, offset, at_ms }
    ShareOffset { partition, start_offset, complete_count; first_incomplete }
    Position { topic_id, partition, offset }
}

impl Wire for Reading {
    fn put(&self, out: &mut Vec<u8>) {
        self.process.put(out);
        self.uptime_ms.put(out);
        self.produce_latency.put(out);
        self.disks.put(out);
        self.topics.put(out);
        self.groups.put(out);
        self.is_loading_groups.put(out);
        self.delays.put(out);
        self.condition.put(out);
        self.witness.put(out);

        // An older broker ignores the rest.
        self.drops.put(out);
        self.process.full_tables.put(out);
        for obstacles in self.groups.iter().flat_map(|group| &group.obstacles) {
            obstacles.has_dead_letters.put(out);
            for dropout in &obstacles.setbacks.dropouts {
                dropout.topics.put(out);
            }
        }
        self.condition.point.put(out);

        self.waits.put(out);
        for obstacles in self.groups.iter().flat_map(|group| &group.obstacles) {
            obstacles.has_backoff.put(out);
        }

        let shares = self.groups.iter().flat_map(|group| &group.share_offsets).flat_map(|(_, offsets)| offsets);
        for share in shares {
            share.first_incomplete.put(out);
        }
        self.condition.refusing_listeners.put(out);
        for obstacles in self.groups.iter().flat_map(|group| &group.obstacles) {
            obstacles.dormant_topics.put(out);
        }
        for waits in self.waits.iter().flat_map(|(_, all)| all) {
            waits.failing.put(out);
        }
        for topic in &self.topics {
            topic.retention.held_until_ms.put(out);
        }
        self.condition.has_versioned_store.put(out);
        self.condition.awaited_tables.put(out);
    }

    fn take(input: &mut &[u8]) -> Option<Reading> {
        let mut reading = Reading {
            process: Wire::take(input)?,
            uptime_ms: Wire::take(input)?,
            produce_latency: Wire::take(input)?,
            disks: Wire::take(input)?,
            topics: Wire::take(input)?,
            groups: Wire::take(input)?,
            is_loading_groups: Wire::take(input)?,
            delays: Wire::take(input)?,
            condition: Wire::take(input)?,
            witness: Wire::take(input)?,
            drops: Vec::new(),
            waits: Vec::new(),
        };
        // An older broker sends nothing more.
        if input.is_empty() {
            return Some(reading);
        }

        reading.drops = Wire::take(input)?;
        reading.process.full_tables = Wire::take(input)?;
        for obstacles in reading.groups.iter_mut().flat_map(|group| &mut group.obstacles) {
            obstacles.has_dead_letters = Wire::take(input)?;
            for dropout in &mut obstacles.setbacks.dropouts {
                dropout.topics = Wire::take(input)?;
            }
        }
        if input.is_empty() {
            return Some(reading);
        }

        reading.condition.point = Wire::take(input)?;
        if input.is_empty() {
            return Some(reading);
        }

        reading.waits = Wire::take(input)?;
        for obstacles in reading.groups.iter_mut().flat_map(|group| &mut group.obstacles) {
            obstacles.has_backoff = Wire::take(input)?;
        }
        if input.is_empty() {
            return Some(reading);
        }

        let topics = reading.groups.iter_mut().flat_map(|group| &mut group.share_offsets);
        for share in topics.flat_map(|(_, offsets)| offsets) {
            share.first_incomplete = Wire::take(input)?;
        }
        if input.is_empty() {
            return Some(reading);
        }

        reading.condition.refusing_listeners = Wire::take(input)?;
        if input.is_empty() {
            return Some(reading);
        }

        for obstacles in reading.groups.iter_mut().flat_map(|group| &mut group.obstacles) {
            obstacles.dormant_topics = Wire::take(input)?;
        }
        if input.is_empty() {
            return Some(reading);
        }

        for waits in reading.waits.iter_mut().flat_map(|(_, all)| all) {
            waits.failing = Wire::take(input)?;
        }
        if input.is_empty() {
            return Some(reading);
        }

        for topic in &mut reading.topics {
            topic.retention.held_until_ms = Wire::take(input)?;
        }
        if input.is_empty() {
            return Some(reading);
        }

        reading.condition.has_versioned_store = Wire::take(input)?;
        reading.condition.awaited_tables = Wire::take(input)?;
        Some(reading)
    }
}
