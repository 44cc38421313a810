//! Layer 1: what every part of a node needs: its identity, settings and metadata, and the way to other nodes.
//!
//! | module | task |
//! |---|---|
//! | `controller_channel`, `broker_channel` | requests to the active controller and to other brokers |
//! | `connection_pool`, `outgoing` | the connections for these requests, with TLS and SASL |
//! | `listeners` | binds the listeners |
//! | `internal_topics`, `memory` | the settings of Kafka's internal topics, and the shares of the memory (pure) |
//! | `loggers` | the log levels that clients can change |
//! | `long_work`, `inbox` | long work on a tokio worker, and messages for a task |

pub(crate) mod broker_channel;
pub(crate) mod connection_pool;
pub(crate) mod controller_channel;
pub(crate) mod inbox;
pub(crate) mod internal_topics;
pub(crate) mod listeners;
pub(crate) mod loggers;
pub(crate) mod long_work;
pub(crate) mod memory;
pub(crate) mod outgoing;
