//! Toy clusters that search for errors in the machine. See `schedules`, `exhaustive`, `scenarios` and `lost_disks`.

mod cluster;
mod disk;
mod exhaustive;
mod invariants;
mod lost_disks;
mod node;
mod scenarios;
mod schedules;
