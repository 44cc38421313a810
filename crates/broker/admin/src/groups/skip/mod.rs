//! Saves the next records of a group in another topic, and then moves the group behind them while its members run.

pub mod save_topic;
