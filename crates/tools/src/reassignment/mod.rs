//! The plans and throttles of a reassignment, which `reassign-partitions` and `yeoul rebalance` share. Pure.

pub mod plan;
pub mod throttle;
