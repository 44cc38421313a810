//! The traits of all messages.

use std::fmt::Debug;

use crate::{ApiKey, DecodeError, EncodeError, Reader, Writer};

/// A message or a part of one. Implemented by generated code.
pub trait Struct: Sized + Default + Clone + PartialEq + Debug {
    /// Decodes the fields of this version. Other fields get their defaults.
    ///
    /// # Errors
    /// Those of the [`Reader`]. Unlike [`Message::decode`], this does not check that the version exists.
    fn read(reader: &mut Reader, version: i16) -> Result<Self, DecodeError>;

    /// Encodes the fields of this version.
    ///
    /// # Errors
    /// [`EncodeError::FieldNotInVersion`], [`EncodeError::UnexpectedNull`] or [`EncodeError::TooLong`] for the first
    /// field that this version cannot express. The writer then contains the fields before it, so discard the writer.
    fn write(&self, writer: &mut Writer, version: i16) -> Result<(), EncodeError>;

    /// Calls `visit` for every error code in the struct, including those in inner structs. The code 0 means no error.
    fn visit_errors(&self, _visit: &mut impl FnMut(i16)) {}
}

/// A message of the protocol, or a record of an internal topic.
pub trait Message: Struct {
    /// Kafka's name of the message.
    const NAME: &'static str;
    /// The first valid version, inclusive.
    const MIN_VERSION: i16;
    /// The last valid version, inclusive. Less than the first version if the message is retired.
    const MAX_VERSION: i16;
    /// The first version with compact lengths and tagged fields.
    const FLEXIBLE_FROM: Option<i16>;

    /// Returns the throttle time of a response (KIP-124), or 0 if the message has no such field.
    fn throttle_time_ms(&self) -> i32 {
        0
    }

    /// Sets the throttle time of a response. Does nothing if the message has no such field.
    fn set_throttle_time_ms(&mut self, _ms: i32) {}

    /// Returns the error code of a response as a whole, or 0 if the message has no such field.
    fn error_code(&self) -> i16 {
        0
    }

    /// Sets the error code of a response as a whole. Does nothing if the message has no such field.
    fn set_error_code(&mut self, _code: i16) {}

    /// Decodes a message. Bytes after it remain in the reader.
    ///
    /// # Errors
    /// [`DecodeError::UnsupportedVersion`] before it reads anything, if the message lacks this version.
    /// Otherwise those of the [`Reader`].
    fn decode(reader: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        if !(Self::MIN_VERSION..=Self::MAX_VERSION).contains(&version) {
            return Err(DecodeError::UnsupportedVersion { name: Self::NAME, version });
        }
        Self::read(reader, version)
    }

    /// Encodes the message. A field that does not exist in this version must have its default value, unless it is
    /// ignorable.
    ///
    /// # Errors
    /// [`EncodeError::UnsupportedVersion`] before it writes anything, if the message lacks this version. Otherwise
    /// those of [`Struct::write`], which leave a part of the message in the writer.
    fn encode(&self, writer: &mut Writer, version: i16) -> Result<(), EncodeError> {
        if !(Self::MIN_VERSION..=Self::MAX_VERSION).contains(&version) {
            return Err(EncodeError::UnsupportedVersion { name: Self::NAME, version });
        }
        self.write(writer, version)
    }
}

/// A request and its response type.
pub trait Request: Message {
    /// The API key.
    const API_KEY: ApiKey;
    /// The response, which has the same version.
    type Response: Message;
}

/// A record of the metadata log or of another internal topic.
pub trait Record: Message {
    /// The type number of the record. A key and its value have the same number.
    const KEY: i16;
}
