//! Share groups (KIP-932) outside of the group coordinator.

pub(crate) mod coordinators;
pub(crate) mod dead_letters;
pub(crate) mod deliveries;
pub(crate) mod delivery;
pub(crate) mod persister;
pub(crate) mod state_messages;

mod driver;
mod lanes;
mod state_channel;
mod window;

pub(crate) use state_channel::StateChannel;
