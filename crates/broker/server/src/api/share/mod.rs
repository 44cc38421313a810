//! The members, records, offsets and state of share groups (KIP-932).

mod alter_share_group_offsets;
mod delete_share_group_offsets;
mod describe_share_group_offsets;
mod share_acknowledge;
mod share_fetch;
mod share_group_describe;
mod share_group_heartbeat;
mod share_group_state;
