//! The columns that a topic with puts gets from the headers of its records.

use config::Primitive;
use protocol::ledger::{CHANGE_HEADER, ID_HEADER, REASON_HEADER, USER_HEADER};

/// A column with the text of a header.
#[derive(Clone, Copy, Debug)]
pub struct PutColumn {
    /// Its name in queries.
    pub name: &'static str,
    /// The key of the header.
    pub header: &'static str,
    /// Its type.
    pub kind: Primitive,
}

/// The order must not change, because tables derive their field ids from it.
pub const PUT_COLUMNS: [PutColumn; 4] = [
    PutColumn { name: "_put", header: ID_HEADER, kind: Primitive::String },
    PutColumn { name: "_user", header: USER_HEADER, kind: Primitive::String },
    PutColumn { name: "_reason", header: REASON_HEADER, kind: Primitive::String },
    // The difference of two integers of 64 bits.
    PutColumn { name: "_change", header: CHANGE_HEADER, kind: Primitive::Decimal(20, 0) },
];

/// Whether a record only remembers the id of a put, or the progress of a view. No table has a row for it.
pub fn is_reserved_record(key: Option<&[u8]>, value: Option<&[u8]>) -> bool {
    value.is_none() && key.is_some_and(protocol::ledger::is_reserved_key)
}
