//! Streams groups (KIP-1071): scenarios, and random schedules.

mod requests;
mod scenarios;
mod schedules;
