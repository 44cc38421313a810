//! The coordinator of one partition of `__transaction_state` (KIP-98, KIP-360, KIP-890). Contains only pure rules.
//!
//! "Version 2" is `transaction.version` 2, in which each transaction has its own producer epoch.
//! "Version 1" is the older protocol.
//!
//! | state | event | next state | producer epoch |
//! |---|---|---|---|
//! | Empty, Complete | InitProducerId | Empty | + 1 |
//! | Empty, Complete | first partition | Ongoing | |
//! | Empty, Complete | EndTxn aborts, in version 2 | Complete | + 1 |
//! | Ongoing | EndTxn | Prepare | + 1 in version 2 |
//! | Ongoing | InitProducerId, timeout | Prepare, to abort | + 1 |
//! | Prepare | all markers are written | Complete | |
//!
//! The broker loads and runs a [`Coordinator`] as it does for [groups](crate). It also delivers each [`Message`].
//! `docs/internals/decisions/transactions.md#transactions` explains the design and the differences from Apache Kafka.

mod describe;
mod held;
mod leader;
mod markers;
mod memory;
mod record;
mod request;
mod rules;
mod settings;
mod state;
mod transaction;
mod verification;

pub use describe::ListFilter;
pub use markers::Marker;
pub use record::{Record, to_batches};
pub use request::{Action, Incident, Message, ProducerRequest, Reply, Request};
pub use settings::Settings;
pub use state::{LiveTransactions, Timer, TransactionCoordinatorState};
pub use transaction::{Partitions, Phase, Producer, Transaction, by_topic};
pub use verification::TransactionalApi;

/// The coordinator of one partition of `__transaction_state`.
pub type Coordinator = coordinator_runtime::Runtime<TransactionCoordinatorState>;
