//! The sample of a cluster that the console shows: rates, lag, forecasts and problems. All rules are pure.
//!
//! A [`Merger`] turns the [`Layout`] of the cluster and a [`Reading`] from each broker into the next [`Sample`].
//!
//! Times are milliseconds since 1970, and durations are milliseconds. `None` means that a figure is unknown; it never
//! means 0. [`Sample::visible_to`] restricts a sample, with all its sums and problems, to the permissions of a viewer.

#![warn(clippy::missing_errors_doc)]

pub mod advice;
mod broker;
mod capacity;
mod cause;
mod charts;
mod clues;
mod cluster;
mod collision;
mod contact;
mod diagnosis;
mod drops;
mod forecast;
mod group;
mod history;
mod lag;
mod merge;
mod problem;
mod reading;
mod scrub;
mod setbacks;
mod topic;
mod witness;

pub use broker::{
    AwaitedTable, Broker, BrokerState, Condition, Disk, DiskState, Fault, FullTable, GrowingTopic, OldView,
    PointStatus, Process, ReplicaFault, Shortage,
};
pub use cause::{Capacity, Client, Diagnosis, HotKey, Quota, Rebalance, RewoundPartition, Trend};
pub use charts::TrafficLines;
pub use clues::{Detail, FetchDelay, Transaction};
pub use cluster::{Permissions, Sample, SilentBroker, Totals};
pub use collision::{CollisionKind, GroupIdCollision, NameReport, Separation, Side};
pub use contact::{Contact, Controller, Quorum};
pub use drops::{DropBook, Drops};
pub use group::{Group, GroupPartition, GroupTopic, GroupType, Member, Progress, ReadSource};
pub use history::Point;
pub use lag::{BEHIND_MS, Forecast, Lag, Reason};
pub use merge::{Draft, Merger};
pub use problem::{Problem, Severity, Subject, is_nearly_full};
pub use reading::{
    Commit, DeadLetterRules, DiskReading, Failing, GroupReading, LARGEST_TOPICS, Layout, LogReading, Lookup,
    MemberReading, Obstacles, PartitionLayout, Reading, ShareOffset, Skip, TopicLayout, TopicReading, Waits,
    WithheldPartition,
};
pub use scrub::{DamagedReplica, RepairState, ScrubAction, ScrubQuery, ScrubReport, offset_list};
pub use setbacks::{DROPOUT_WINDOW_MS, Dropout, Rewind, SetbackBook, Setbacks};
pub use topic::{
    Counters, Health, HotPartition, LogExtent, LowMinimum, Partition, Retention, TierExtent, Topic, Traffic,
};
pub use witness::{Witness, WitnessDisk, WitnessRole, WitnessState};

/// The default of `yeoul lake --group`.
pub const LAKE_GROUP: &str = "yeoul-lake";

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const DAY_MS: i64 = 24 * HOUR_MS;
const TOPIC_NAME_BYTES_MAX: usize = 249;
