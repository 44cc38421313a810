//! The envelope of all files in the store that are not batches: a version (i16), a message, and the CRC-32C of both
//! (u32).

use bytes::Bytes;
use protocol::Arrival;
use protocol::messages::TierTailBackup;
use protocol::records::BatchError;
use protocol::{DecodeError, Message, Reader, Writer};

/// Why bytes from the store, or for the store, are unusable.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum FormatError {
    /// The bytes are incomplete or have changed.
    #[error("the checksum is wrong")]
    Checksum,
    /// The checksum is right, so another program or a later version wrote the file.
    #[error("this version of Yeoul does not know the format: {0}")]
    Unknown(#[from] DecodeError),
    /// The batch that should start at or after this offset is damaged.
    #[error("the batch at offset {0} is damaged: {1}")]
    Batch(i64, BatchError),
    /// The batch that should start at or after this offset has lower offsets.
    #[error("the batch at offset {0} overlaps the previous batch")]
    Overlap(i64),
}

/// Encodes a message of `schemas/tier.txt` in its last version.
///
/// # Panics
/// A field exceeds the limits of the protocol, such as 32,767 bytes for a string.
pub fn seal<M: Message>(message: &M) -> Bytes {
    let mut writer = Writer::new();
    writer.i16(M::MAX_VERSION);
    message.encode(&mut writer, M::MAX_VERSION).expect("the last version has all fields");
    let body = writer.into_bytes();
    [&body[..], &crc32c::crc32c(&body).to_be_bytes()].concat().into()
}

/// Returns the parts of a [sealed](seal) tail backup with these batches, and copies none of them.
///
/// # Panics
/// `without_batches` has batches, or the runs have 2 GiB or more.
pub fn seal_tail_backup(without_batches: &TierTailBackup, runs: Vec<Bytes>) -> Vec<Bytes> {
    // The message ends with its batches, whose length is a varint of the size plus one, and with its tagged fields.
    const NO_TAGS: u8 = 0;
    let body = |sealed: Bytes| sealed.slice(..sealed.len() - size_of::<u32>());
    let untagged = body(seal(&without_batches.clone().with_arrival(Arrival::default())));
    let fields = untagged.strip_suffix(&[1, NO_TAGS]).expect("the empty batches are the last field");
    let tags = body(seal(without_batches)).slice(fields.len() + 1..);
    let len = i32::try_from(runs.iter().map(Bytes::len).sum::<usize>()).expect("a tail backup has few runs");

    let mut head = Writer::new();
    head.raw(fields);
    head.uvarint(len.cast_unsigned() + 1);
    let mut parts = vec![head.into_bytes()];
    parts.extend(runs);

    let crc = parts.iter().fold(0, |crc, part| crc32c::crc32c_append(crc, part));
    let mut end = tags.to_vec();
    end.extend(crc32c::crc32c_append(crc, &tags).to_be_bytes());
    parts.push(end.into());
    parts
}

/// Like [`seal`], with a second copy. One damaged byte of a manifest or an index must not make all its records
/// unreadable.
pub fn seal_twice<M: Message>(message: &M) -> Bytes {
    seal(message).repeat(2).into()
}

/// The inverse of [`seal`] and [`seal_twice`].
///
/// # Errors
/// [`FormatError::Checksum`] or [`FormatError::Unknown`].
pub fn unseal<M: Message>(bytes: Bytes) -> Result<M, FormatError> {
    // The intact copy is the whole file, or one half of a file that was sealed twice.
    let (first, second) = bytes.split_at(bytes.len() / 2);
    let mut copies = [&bytes, first, second].into_iter().filter_map(<[u8]>::split_last_chunk);
    let intact = copies.find(|(body, crc)| crc32c::crc32c(body) == u32::from_be_bytes(**crc));

    let (body, _) = intact.ok_or(FormatError::Checksum)?;
    let mut reader = Reader::new(bytes.slice_ref(body));
    let version = reader.i16()?;
    Ok(M::decode(&mut reader, version)?)
}
