//! The journal: its ring, its formats, its wipes, and damage to it.

mod damage;
mod mixes;
mod versions;
mod wipes;
