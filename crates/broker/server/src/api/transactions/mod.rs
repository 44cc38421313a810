//! Producer ids and transactions (KIP-98).

pub(super) mod init_producer_id;
pub(super) mod txn_offset_commit;
pub(super) mod write_txn_markers;

mod add_offsets_to_txn;
mod add_partitions_to_txn;
mod describe_transactions;
mod end_txn;
mod list_transactions;
