//! The failures of requests about the group of the address, in the reader's language.

use admin::groups::{Failure, Refusal};
use client::ClientError;
use protocol::ErrorCode;

use crate::prelude::*;

pub(super) fn not_found(cx: &Context) -> Error {
    let text = t!(
        cx,
        "There is no group named “{group}”. [Show all groups](url)",
        group = name(cx.name()),
        url = urls::groups()
    );
    Error::not_found(text)
}

pub(super) fn of_request(cx: &Context, error: &ClientError) -> Error {
    match error.code() {
        Some(ErrorCode::GroupIdNotFound | ErrorCode::InvalidGroupId) => not_found(cx),
        Some(ErrorCode::NonEmptyGroup | ErrorCode::UnknownMemberId | ErrorCode::RebalanceInProgress) => {
            of_change(cx, Failure::Refused(Refusal::HasMembers))
        }
        _ => cx.failed(error),
    }
}

/// Converts the failure of a reset or a deletion.
pub(super) fn of_change(cx: &Context, failure: Failure) -> Error {
    match failure {
        Failure::Request(error) => of_request(cx, &error),
        Failure::Refused(Refusal::HasMembers) => {
            Error::conflict(t!(cx, "Nothing was changed, because the group has members. Stop them, then try again."))
        }
        Failure::Refused(Refusal::Outdated | Refusal::MissingPartitions(_)) => Error::conflict(t!(
            cx,
            "Nothing was changed, because the committed offsets differ from the preview. Stop all consumers of the group, then [start again](url).",
            url = cx.here()
        )),
        Failure::Refused(Refusal::NoOffsetToShift(it)) => {
            let text = t!(
                cx,
                "Partition {partition} has no committed offset to move from. Select other partitions.",
                partition = it.partition
            );
            Error::invalid(text).field("partitions")
        }
    }
}
