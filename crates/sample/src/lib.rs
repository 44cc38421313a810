//! The sample of a cluster that the console shows: rates, lag, forecasts and problems. All rules are pure.
//!
//! Times are milliseconds since 1970, and durations are milliseconds. `None` means that a figure is unknown; it never means 0.
//! [`Sample::visible_to`] restricts a sample, with all its sums and problems, to the permissions of a viewer.

mod broker;
mod cluster;
mod diagnosis;
mod group;
mod history;
mod lag;
mod problem;
mod topic;

pub use broker::{Broker, BrokerState, Disk, DiskState, GrowingTopic, Process};
pub use cluster::{Permissions, Sample, SilentBroker, Totals};
pub use group::{Application, Diagnosis, Group, GroupPartition, GroupTopic, Member, Progress};
pub use history::Point;
pub use lag::{BEHIND_MS, Forecast, Lag, Reason};
pub use problem::{Problem, Severity, Subject};
pub use topic::{Counters, Health, HotPartition, LogExtent, Partition, Retention, Topic, Traffic};

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const DAY_MS: i64 = 24 * HOUR_MS;
