//! Layer 2: the connections of clients: admission, memory, and the order of requests and responses.
//!
//! It does not interpret requests: that is the task of a [`Service`]. Simulations replace [`Acceptor`](net::Acceptor)
//! and [`Stream`](net::Stream).

pub(crate) mod connection_limits;
pub(crate) mod envelope;

mod admission;
mod connection;
mod connection_state;
mod file_slice;
mod frame_error;
mod gate;
mod handshake;
mod limits;
mod listener;
mod login;
mod outbox;
mod pool;
mod request;
mod response;
mod service;
mod shedding;
mod timing;

pub use admission::{ConnectionLimits, ListenerLimits, Role};
pub use file_slice::{FileSlice, ReadObserver};
pub use gate::Gate;
pub use handshake::ListenerTls;
pub use limits::Limits;
pub use listener::{Bounds, Network};
pub use response::{Notes, Response, ResponsePart};
pub(crate) use service::LoginBasis;
pub use service::{
    CloseReason, Done, Held, Identity, Peer, Pending, Refusal, Replicating, Service, Shortage, Software, Started,
};
pub use timing::{Finish, Timing};
