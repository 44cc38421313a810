//! Toy clusters that search for errors in the machine. See `schedules`, `exhaustive` and `scenarios`.

mod cluster;
mod disk;
mod exhaustive;
mod invariants;
mod node;
mod scenarios;
mod schedules;
