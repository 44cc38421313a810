//! Streams groups (KIP-1071): scenarios, and random schedules.

pub mod requests;
mod scenarios;
mod schedules;
