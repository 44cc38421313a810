//! Runs replicas in a simulated cluster: a network that delays, drops, duplicates and reorders messages, a controller
//! that fences brokers and elects leaders, and logs that lose their unflushed records in a crash.
//!
//! One seed gives one schedule. `tests/nightly` runs more of them: `REPLICA_SCHEDULES` is their number, and `SEED` the
//! first seed. To print the events of a failed schedule, run the test with its seed and `REPLICA_SCHEDULES=1`.

mod controller;
mod every_schedule;
mod faults;
mod history;
mod log;
mod message;
mod node;
mod random_schedules;
mod summary;
mod witness;
mod world;
