//! A single segment and its files.

mod model;
mod power_loss;
