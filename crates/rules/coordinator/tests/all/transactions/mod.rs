//! Tests transactions in a toy cluster. It connects the real coordinators and the real producer state with logs and a
//! network in memory.

mod client;
mod cluster;
mod faults;
mod invariants;
mod log;
mod network;
mod recordings;
mod scenarios;
mod schedules;
mod shell;
mod steps;
