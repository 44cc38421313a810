//! Operations on topics.
