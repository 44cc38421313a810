//! Operations on topics.

pub mod settings;
