//! Tests the active controller with several brokers. `apache_kafka` covers the errors of each request.

mod bad_machines;
mod failure_detector;
mod invariants;
mod lifecycle;
mod scenarios;
mod schedules;
mod shell;
mod takeover;
mod witness;
mod work;
mod zones;
