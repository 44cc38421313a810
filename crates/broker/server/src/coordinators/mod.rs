//! The coordinators of groups, transactions and share groups. They store their state in internal topics.
//!
//! | module | task |
//! |---|---|
//! | [`shell`] | loads, appends and resigns, in the same way for all coordinators |
//! | [`groups`] | consumer, streams and share groups, and committed offsets |
//! | `transactions` | transactions, their markers, and producer ids |
//! | `share` | the state of share partitions, and the delivery of their records |
//! | `topic_creation` | creates the topics that they need |

pub mod groups;
pub(crate) mod share;
pub mod shell;
pub(crate) mod topic_creation;
pub(crate) mod transactions;
