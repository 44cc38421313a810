//! A whole log directory: its start and its shutdown, its logs, and the faults of its disk.

mod broker_epoch;
mod checkpoints;
mod copies;
mod crashes;
mod deleted_logs;
mod file_systems;
mod full_disk;
mod lifecycle;
mod offline;
mod other_writer;
mod slow_disk;
mod topic_ids;
