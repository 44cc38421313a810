//! Errors of decoding and encoding messages.

use thiserror::Error;

/// The bytes are not a valid message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// The input ends in the middle of a value.
    #[error("expected {needed} bytes, but only {remaining} remain")]
    UnexpectedEnd {
        /// Size of the value in bytes.
        needed: usize,
        /// Remaining bytes.
        remaining: usize,
    },
    /// A length or count is invalid for its type.
    #[error("invalid length: {0}")]
    InvalidLength(i64),
    /// A string is not UTF-8, and its replacement characters make it too long.
    #[error("a string is not UTF-8, and has {0} bytes after its invalid bytes are replaced")]
    InvalidString(usize),
    /// A field is null, but is not nullable in this version.
    #[error("null in a field that is not nullable")]
    UnexpectedNull,
    /// A variable-length integer has more bits than its type.
    #[error("a variable-length integer is too long")]
    InvalidVarint,
    /// The size of a tagged field differs from its length field.
    #[error("tagged field {tag} has {used} bytes, but its length field says {size}")]
    TaggedFieldSize {
        /// The field's tag.
        tag: u32,
        /// The value of the length field.
        size: usize,
        /// Actual size of the value in bytes.
        used: usize,
    },
    /// Decoding the message would exceed the memory budget of the reader.
    #[error("decoding the message would exceed the memory budget")]
    BudgetExceeded,
    /// The message does not have this version.
    #[error("{name} has no version {version}")]
    UnsupportedVersion {
        /// Name of the message.
        name: &'static str,
        /// The requested version.
        version: i16,
    },
    /// There is no message with this key.
    #[error("{name} has no key {key}")]
    UnknownKey {
        /// Name of the message family.
        name: &'static str,
        /// The key.
        key: i16,
    },
}

/// The message cannot be encoded in this version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum EncodeError {
    /// The field does not exist in this version, is not ignorable, and does not have its default value.
    #[error("{field} of {message} is set, but does not exist in version {version}")]
    FieldNotInVersion {
        /// Name of the struct.
        message: &'static str,
        /// Name of the field.
        field: &'static str,
        /// The requested version.
        version: i16,
    },
    /// The field is null, but is not nullable in this version.
    #[error("{field} of {message} must not be null in version {version}")]
    UnexpectedNull {
        /// Name of the struct.
        message: &'static str,
        /// Name of the field.
        field: &'static str,
        /// The requested version.
        version: i16,
    },
    /// The length does not fit into its field.
    #[error("length {0} is too large to encode")]
    TooLong(usize),
    /// The message does not have this version.
    #[error("{name} has no version {version}")]
    UnsupportedVersion {
        /// Name of the message.
        name: &'static str,
        /// The requested version.
        version: i16,
    },
}
