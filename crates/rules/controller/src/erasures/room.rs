//! Divides the room for erasures and registered tables, which each node keeps in memory.
//!
//! A tenth of each limit is a reserve for administrators.
//! Any other principal may use half of what the others leave of the rest.

use metadata::{Erasure, Image, ResourceType};
use protocol::messages::EraseRecordsRequest;
use protocol::{ApiError, ErrorCode};

use super::cut;
use crate::RECORDS_MAX;

/// One decision can change all erasures.
const ERASURES_MAX: usize = RECORDS_MAX;
const ENTRIES_MAX: usize = 1_000_000;
/// The limit for one list of groups, topics or directories.
const LIST_BYTES_MAX: usize = 4096;
/// The limit for all these lists. Beyond it, they get shorter, because names must not prevent an erasure.
const LISTS_BYTES_MAX: usize = 8 << 20;
const SHORT_LIST_BYTES: usize = 300;
/// The limit for all registered tables, which outlive their topics.
const TABLES_BYTES_MAX: usize = 32 << 20;
/// The memory of a registration besides its texts.
const REGISTRATION_BYTES: usize = 400;
const DROP_COMMAND: &str = "yeoul erase --bootstrap-server BROKER --topic TOPIC --drop-receipts";

/// The sender of a request.
#[derive(Clone, Copy, Debug)]
pub struct Requester<'a> {
    /// For example `User:alice`.
    pub principal: &'a str,
    /// Whether it may use all the room. That needs Alter on the cluster, which everybody has without an authorizer.
    pub is_administrator: bool,
}

impl<'a> Requester<'a> {
    /// A node of the cluster.
    pub const NODE: Requester<'static> = Requester::administrator("");

    /// Returns a requester that may use all the room.
    pub const fn administrator(principal: &'a str) -> Requester<'a> {
        Requester { principal, is_administrator: true }
    }

    /// Returns the principal as the metadata stores it.
    pub(crate) fn stored_name(self) -> String {
        cut(self.principal)
    }

    /// Returns how much this requester may add. `used` has the principal and the amount of each stored item.
    pub(crate) fn room<'b>(self, limit: usize, used: impl Iterator<Item = (&'b str, usize)>) -> usize {
        let stored_name = self.stored_name();
        let mut own = 0;
        let mut others = 0;
        for (principal, amount) in used {
            if principal == stored_name {
                own += amount;
            } else {
                others += amount;
            }
        }

        let share = if self.is_administrator {
            limit.saturating_sub(others)
        } else {
            (limit - limit / 10).saturating_sub(others) / 2
        };
        share.saturating_sub(own)
    }

    fn room_in_erasures(self, image: &Image, limit: usize, amount: fn(&Erasure) -> usize) -> usize {
        self.room(limit, image.erasures.iter().map(|erasure| (erasure.request.principal.as_str(), amount(erasure))))
    }
}

/// The room must also suffice for all requests that the sender plans, including this one.
pub(super) fn check_erasure(
    image: &Image,
    requester: Requester<'_>,
    request: &EraseRecordsRequest,
) -> Result<(), ApiError> {
    let new_erasures = usize::try_from(request.planned_erasures).unwrap_or(0).max(1);
    let new_entries = usize::try_from(request.planned_entries).unwrap_or(0).max(request.entries.len());
    let erasures = requester.room_in_erasures(image, ERASURES_MAX, |_| 1);
    let entries = requester.room_in_erasures(image, ENTRIES_MAX, |erasure| erasure.request.entries.len());
    if erasures >= new_erasures && entries >= new_entries {
        return Ok(());
    }

    let message = format!(
        "{} has room for only {erasures} more erasures with {entries} records. A cluster keeps {ERASURES_MAX} erasures with \
         {ENTRIES_MAX} records, and a user without Alter on the cluster gets a share of them. An erasure expires 30 days after its \
         completion. An administrator can drop those of one topic earlier, with their own login in `{DROP_COMMAND}`.",
        cut(requester.principal)
    );
    Err(ApiError::new(ErrorCode::PolicyViolation, message))
}

pub(super) fn name_bytes(name: &str) -> usize {
    size_of::<String>() + name.len()
}

pub(super) fn list_bytes<'a>(names: impl IntoIterator<Item = &'a String>) -> usize {
    names.into_iter().map(|name| name_bytes(name)).sum()
}

/// Returns the size to which the lists with these names are cut.
pub(super) fn list_bytes_max<'a>(
    image: &Image,
    requester: Requester<'_>,
    names: impl IntoIterator<Item = &'a String>,
) -> usize {
    if list_bytes(names) <= SHORT_LIST_BYTES {
        return SHORT_LIST_BYTES;
    }
    let room = requester.room_in_erasures(image, LISTS_BYTES_MAX, |Erasure { request, places, .. }| {
        let strays = places.values().flat_map(|place| &place.strays);
        list_bytes(strays.chain(&request.passed_groups).chain(&request.dead_letter_topics))
    });
    room.clamp(SHORT_LIST_BYTES, LIST_BYTES_MAX)
}

pub(super) fn check_table(
    image: &Image,
    requester: Requester<'_>,
    topic: &str,
    location: &str,
) -> Result<(), ApiError> {
    let bytes = |texts: [&str; 3]| REGISTRATION_BYTES + texts.into_iter().map(str::len).sum::<usize>();
    let used = image.configs.of_type(ResourceType::TABLE).flat_map(|table| {
        image.configs.of(table).map(move |(location, principal)| (principal, bytes([&table.name, location, principal])))
    });
    if requester.room(TABLES_BYTES_MAX, used) >= bytes([topic, location, requester.principal]) {
        return Ok(());
    }

    let message = format!(
        "{} has no room for another registered table. An administrator can forget the tables of a topic, with their own login in \
         `{DROP_COMMAND} --forget-tables`.",
        cut(requester.principal)
    );
    Err(ApiError::new(ErrorCode::PolicyViolation, message))
}
