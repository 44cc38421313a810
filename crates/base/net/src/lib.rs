//! Byte streams and frames: what a broker and a client need from a network.
//!
//! [`Sockets`] binds listeners and opens connections, on TCP or in a [`SimulatedNetwork`].
//! A [`FrameReader`] splits a stream into frames. The module [`http`] serves HTTP.

#![warn(clippy::missing_errors_doc)]

mod budget;
mod frame;
pub mod http;
mod names;
mod simulated;
mod sockets;
mod stream;

pub use budget::{Budget, Charge, Need, WaitTicket};
pub use frame::{Frame, FrameReader, InvalidLength, ReadError};
pub use simulated::{Link, SimulatedHost, SimulatedNetwork};
pub use sockets::{Acceptor, SocketOptions, Sockets, TcpSockets, listen};
pub use stream::{Duplex, ReadHalf, Stream, WriteHalf};
