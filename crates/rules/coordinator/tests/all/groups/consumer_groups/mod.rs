//! Consumer groups (KIP-848): scenarios, and random schedules with members of both protocols.

mod client;
pub mod requests;
mod scenarios;
mod schedules;
