//! Share groups (KIP-932) outside of the group coordinator.

pub(crate) mod coordinators;
pub(crate) mod dead_letters;
pub(crate) mod persister;
pub(crate) mod state_messages;

mod lanes;
mod state_channel;

pub(crate) use state_channel::StateChannel;
