//! Tests of the formats and the rules of the tier.

mod backup;
mod formats;
mod owner;
mod reading;
mod restore;
mod start;
mod uploads;
