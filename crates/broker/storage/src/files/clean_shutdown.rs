//! `.kafka_cleanshutdown`: exists after a clean shutdown, so that no log needs recovery.
//! Contains the broker epoch since KIP-966.

use std::path::Path;

use host::Disk;
use serde_json::Value;

use super::{FileError, whole};

/// Name of the file.
pub const NAME: &str = ".kafka_cleanshutdown";

/// Encodes the file.
pub(crate) fn encode(broker_epoch: i64) -> String {
    format!("{{\"version\":0,\"brokerEpoch\":{broker_epoch}}}")
}

/// Decodes the broker epoch. Files of older Kafka releases contain none.
pub(crate) fn decode(text: &str) -> Option<i64> {
    let value: Value = serde_json::from_str(text).ok()?;
    value.get("brokerEpoch")?.as_i64()
}

/// The contents of the file.
#[derive(Clone, Copy)]
pub(crate) struct Marker {
    /// `None` if the file contains no epoch.
    pub(crate) broker_epoch: Option<i64>,
}

/// Reads the file, if it exists.
pub(crate) fn load(disk: &dyn Disk, path: &Path) -> Result<Option<Marker>, FileError> {
    let Some(bytes) = whole::load_whole(disk, path)? else { return Ok(None) };
    Ok(Some(Marker { broker_epoch: decode(&String::from_utf8_lossy(&bytes)) }))
}

/// Writes the file. It is on disk when this returns.
pub(crate) fn store(disk: &dyn Disk, path: &Path, broker_epoch: i64) -> Result<(), FileError> {
    whole::store_whole(disk, path, encode(broker_epoch).as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_has_kafkas_format() {
        let text = include_str!("../../tests/fixtures/stopped/.kafka_cleanshutdown");
        assert_eq!(encode(decode(text).unwrap()), text);
        assert_eq!(decode(""), None);
    }
}
