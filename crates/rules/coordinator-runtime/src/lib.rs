//! The runtime for replicated state machines (pure): it does not use the clock, the log, or sockets.
//!
//! A [`ReplicatedState`] decides what a request changes. The [`Runtime`] keeps the order of appends and replies. It has
//! no thread: its owner, the shell, passes inputs to it. After each input, the shell must execute all effects from
//! [`Runtime::next_effect`] in order.
//!
//! | effect | action of the shell |
//! |---|---|
//! | [`Effect::Append`] | append the records to the log as one batch, then call [`Runtime::appended`] or [`Runtime::append_failed`] with the correlation id. Append and report batches in the order of their effects |
//! | [`Effect::Reply`] | send the reply to the request with this token. Each token gets one reply |
//! | [`Effect::Send`] | deliver the message, and pass its outcome to [`Runtime::request`] |
//! | [`Effect::SetTimer`] | call [`Runtime::timer`] at this uptime; this replaces the previous timer |
//! | [`Effect::CancelTimer`] | cancel the timer |
//! | [`Effect::Reload`] | an append failed. Drop all earlier `Append` effects that are not in the log, create a new state ([`Runtime::reset`]), replay the log ([`Runtime::replay`]), then call [`Runtime::loaded`] |
//!
//! The shell also calls [`Runtime::high_watermark`] whenever the high watermark moves, and [`Runtime::resign`] when the
//! broker loses the leadership of the partition.
//!
//! # When replies are sent
//! The runtime applies records to the state immediately, so the next decision sees them. It holds the reply until the
//! high watermark has passed the last record of the decision. A decision without records may depend on earlier records,
//! so its reply waits for the newest uncommitted batch. If there is none, the reply is sent immediately. Replies are
//! therefore sent in the order of their decisions, and clients never see state that may still be rolled back. (Kafka's
//! coordinators answer some reads from the last committed snapshot instead. Waiting needs no second copy of the state,
//! and takes only one flush.)
//!
//! # When messages are sent
//! Messages wait for the commit as replies do, but they never time out. The runtime drops the waiting messages when it
//! stops leading. [`ReplicatedState::lead`] repeats them.
//!
//! # When commits are stalled
//! Reads are the exception from [`Runtime::commit_timed_out`] until the next batch is committed:
//! [`ReplicatedState::read_stalled`] answers them immediately. At the timeout, the runtime copies the state and reverts
//! the uncommitted records in the copy. It cannot revert records that it has loaded, because the previous leader may
//! have acknowledged them.
//!
//! # When an append fails
//! The failed batch and all later decisions are rolled back. Their replies become errors, and so do the requests that
//! the state has kept. Then the state is loaded from the log again. Earlier batches are in the log; their replies are
//! sent when the high watermark passes them.

#![warn(clippy::missing_errors_doc)]

mod deadlines;
mod decision;
mod runtime;
mod state;

pub use decision::Decision;
pub use runtime::{Effect, Runtime};
pub use state::{Now, ReplicatedState, Token};
