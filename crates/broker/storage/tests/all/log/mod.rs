//! A single log: appends, reads, replication, and the removal of records.

mod append_outcomes;
mod arrivals;
mod cold_reads;
mod exports;
mod fetchable_end;
mod followers;
mod large_writes;
mod old_formats;
mod retention;
mod tail_window;
mod tiered;
mod truncations;
mod witness;
