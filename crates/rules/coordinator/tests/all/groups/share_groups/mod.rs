//! Share groups (KIP-932): scenarios, and random schedules in which all kinds of groups compete for a few ids.

pub mod requests;
mod scenarios;
mod schedules;
