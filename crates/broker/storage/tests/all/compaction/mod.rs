//! Compaction, also with crashes, damage and truncations.

mod cleaning;
mod crashes;
mod damage;
mod growth;
mod unclean_elections;
