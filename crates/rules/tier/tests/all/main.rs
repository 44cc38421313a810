//! Tests of the formats and the rules of the tier.

mod adoption;
mod backup;
mod copy;
mod deletion;
mod formats;
mod gap;
mod operation;
mod owner;
mod point;
mod reading;
mod restore;
mod start;
mod start_steps;
mod uploads;
