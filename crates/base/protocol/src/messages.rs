//! All messages of Kafka 4.4 and all records of its internal topics, generated from `schemas/`.
//!
//! Each message has a module with its inner structs, and is re-exported here.
//! A field that is nullable in any version is an `Option`.
#![allow(unused_mut, unused_variables)]
#![allow(
    clippy::field_reassign_with_default,
    clippy::collapsible_if,
    clippy::nonminimal_bool,
    clippy::large_enum_variant
)]

use bytes::Bytes;

use crate::message::{Message, Record, Request, Struct};
use crate::writer::Tags;
use crate::{ApiKey, DecodeError, EncodeError, Reader, Records, Uuid, Writer};

#[cold]
fn absent(message: &'static str, field: &'static str, version: i16) -> EncodeError {
    EncodeError::FieldNotInVersion { message, field, version }
}

#[cold]
fn null(message: &'static str, field: &'static str, version: i16) -> EncodeError {
    EncodeError::UnexpectedNull { message, field, version }
}

include!(concat!(env!("OUT_DIR"), "/messages.rs"));
