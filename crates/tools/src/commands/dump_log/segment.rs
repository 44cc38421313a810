//! Prints the batches and records of a segment or a snapshot.

use std::io::Write;
use std::path::Path;

use bytes::Bytes;
use decoder::{Coordinator, CoordinatorRecord, Members, Unreadable, metadata_record, remote_log_record};
use protocol::records::{BatchHeader, ControlRecord, ControlType, Record, TimestampType, legacy_checksums, records};

use super::batches::{Batch, batch_at, is_reserved_space};
use super::{at, titled};
use crate::java;
use crate::terminal::failure::Failure;

/// The limit on the decompressed size of a batch.
const DECOMPRESSED_BYTES_MAX: usize = 1 << 30;

/// The text for the missing value of a coordinator record.
const TOMBSTONE: &str = "<DELETE>";

/// The format of keys or values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decoder {
    Text,
    Integer,
    Long,
    Coordinator(Coordinator),
    Metadata,
    RemoteLog,
}

impl Decoder {
    /// Returns the decoder for a class name of Kafka, with or without the package.
    pub fn parse(class: &str) -> Result<Decoder, Failure> {
        match class.rsplit('.').next() {
            Some("StringDecoder" | "DefaultDecoder") => Ok(Decoder::Text),
            Some("IntegerDecoder") => Ok(Decoder::Integer),
            Some("LongDecoder") => Ok(Decoder::Long),
            _ => Err(Failure::Failed(format!(
                "unsupported decoder: {class}. Use StringDecoder, IntegerDecoder or LongDecoder"
            ))),
        }
    }

    fn format(self, bytes: &Bytes) -> Result<String, String> {
        let short = |_| format!("cannot decode {} bytes as a number", bytes.len());
        match self {
            Decoder::Integer => Ok(i32::from_be_bytes(bytes[..].try_into().map_err(short)?).to_string()),
            Decoder::Long => Ok(i64::from_be_bytes(bytes[..].try_into().map_err(short)?).to_string()),
            _ => Ok(java::text::utf8(bytes).into_owned()),
        }
    }
}

/// The parts of the records to print.
#[derive(Clone, Copy, Debug)]
pub struct Contents {
    pub key: Decoder,
    pub value: Decoder,
    /// Print records, not only batches.
    pub with_records: bool,
    /// Print keys and values.
    pub with_data: bool,
    /// Print only keys and values.
    pub without_metadata: bool,
}

/// Prints the batches in the first `bytes_max` bytes. Returns a line for each gap between offsets.
pub fn dump(
    file: &Path,
    bytes: &[u8],
    bytes_max: Option<usize>,
    contents: &Contents,
    out: &mut impl Write,
) -> Result<Vec<String>, Failure> {
    let slice = bytes.get(..bytes_max.unwrap_or(usize::MAX)).unwrap_or(bytes);
    let mut position = 0;
    let mut gaps = Gaps::default();
    while let Some(batch) = batch_at(slice, position).map_err(|reason| at(file, &reason))? {
        write_batch(&batch, position, out)?;
        if contents.with_records {
            write_records(&batch, contents, &mut gaps, out)?;
        }
        position += batch.bytes.len();
    }

    let rest = &bytes[position..];
    if !rest.is_empty() && !is_reserved_space(rest) && bytes_max.is_none() {
        let name = file.file_name().unwrap_or_default().display();
        writeln!(out, "Found {} invalid bytes at the end of {name}", rest.len())?;
    }
    Ok(titled(gaps.found, || format!("Non-consecutive offsets in {}", file.display())))
}

/// Finds offsets that are not consecutive.
#[derive(Default)]
struct Gaps {
    last_offset: Option<i64>,
    found: Vec<String>,
}

impl Gaps {
    fn add(&mut self, offset: i64) {
        if let Some(last) = self.last_offset
            && last.checked_add(1) != Some(offset)
        {
            self.found.push(format!("  {last} is followed by {offset}"));
        }
        self.last_offset = Some(offset);
    }
}

fn write_records(batch: &Batch<'_>, contents: &Contents, gaps: &mut Gaps, out: &mut impl Write) -> Result<(), Failure> {
    let bytes = Bytes::copy_from_slice(&batch.bytes);
    let checksums = if batch.header.is_legacy() {
        legacy_checksums(&bytes, DECOMPRESSED_BYTES_MAX).map_err(Failure::failed)?
    } else {
        Vec::new()
    };

    let mut checksums = checksums.into_iter();
    for record in records(&bytes, DECOMPRESSED_BYTES_MAX).map_err(Failure::failed)? {
        let record = record.map_err(Failure::failed)?;
        gaps.add(record.offset);
        write_record(&batch.header, &record, checksums.next(), contents, out)?;
    }
    Ok(())
}

/// Prints a batch as a line. If its compression type is unknown, the first part of the line is still printed, like in
/// Kafka's tool.
fn write_batch(batch: &Batch<'_>, position: usize, out: &mut impl Write) -> Result<(), Failure> {
    let header = &batch.header;
    if header.is_legacy() {
        write!(out, "offset: {}", header.last_offset())?;
    } else {
        write_producer(header, out)?;
    }

    let codec = header.compression().map_err(Failure::failed)?.name();
    Ok(writeln!(
        out,
        " position: {position} {}: {} size: {} magic: {} compresscodec: {codec} crc: {} isvalid: {}",
        time_name(header),
        header.max_timestamp,
        header.size_in_bytes(),
        header.magic,
        header.crc,
        batch.is_valid(),
    )?)
}

/// Prints the fields that formats 0 and 1 do not have.
fn write_producer(header: &BatchHeader, out: &mut impl Write) -> Result<(), Failure> {
    let horizon = header.delete_horizon_ms();
    let horizon = horizon.map_or("OptionalLong.empty".to_owned(), |time| format!("OptionalLong[{time}]"));
    Ok(write!(
        out,
        "baseOffset: {} lastOffset: {} count: {} baseSequence: {} lastSequence: {} producerId: {} producerEpoch: {} \
         partitionLeaderEpoch: {} isTransactional: {} isControl: {} deleteHorizonMs: {horizon}",
        header.base_offset,
        header.last_offset(),
        header.records_count,
        header.base_sequence,
        header.last_sequence(),
        header.producer_id,
        header.producer_epoch,
        header.partition_leader_epoch,
        header.is_transactional(),
        header.is_control(),
    )?)
}

fn time_name(header: &BatchHeader) -> &'static str {
    match header.timestamp_type() {
        _ if header.magic == 0 => "NoTimestampType",
        TimestampType::CreateTime => "CreateTime",
        TimestampType::LogAppendTime => "LogAppendTime",
    }
}

/// Prints a record: its metadata, then its contents. If it is invalid, the valid part is still printed.
fn write_record(
    header: &BatchHeader,
    record: &Record,
    checksum: Option<(u32, bool)>,
    contents: &Contents,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let mut words = Vec::new();
    let read = words_of(header, record, checksum, contents, &mut words);
    if !words.is_empty() {
        write!(out, "| {}", words.join(" "))?;
    }
    read.map_err(Failure::Failed)?;
    Ok(writeln!(out)?)
}

fn words_of(
    header: &BatchHeader,
    record: &Record,
    checksum: Option<(u32, bool)>,
    contents: &Contents,
    words: &mut Vec<String>,
) -> Result<(), String> {
    if !contents.without_metadata {
        words.push(metadata(header, record, checksum));
        if header.is_control() {
            words.extend(control(record)?);
        }
    }
    if contents.with_data && !header.is_control() {
        words.extend(data(record, contents)?);
    }
    Ok(())
}

/// Formats the metadata of a record. A record of format 0 or 1 has its own checksum, later formats have a sequence and
/// headers.
fn metadata(header: &BatchHeader, record: &Record, checksum: Option<(u32, bool)>) -> String {
    let size = |bytes: &Option<Bytes>| bytes.as_ref().map_or(-1, |bytes| bytes.len() as i64);
    let rest = match checksum {
        Some((crc, is_valid)) => format!("isValid: {is_valid} crc: {crc}"),
        None => sequence_and_headers(header, record),
    };
    format!(
        "offset: {} {}: {} keySize: {} valueSize: {} {rest}",
        record.offset,
        time_name(header),
        record.timestamp,
        size(&record.key),
        size(&record.value),
    )
}

fn sequence_and_headers(header: &BatchHeader, record: &Record) -> String {
    let sequence = match header.base_sequence {
        -1 => -1,
        base => sequence(base, record.offset - header.base_offset),
    };
    let keys: Vec<_> = record.headers.iter().map(|header| java::text::utf8(&header.key)).collect();
    format!("sequence: {sequence} headerKeys: [{}]", keys.join(","))
}

/// Returns the sequence number of a record. After the maximum, sequences restart at 0.
fn sequence(base: i32, delta: i64) -> i64 {
    (i64::from(base) + delta) % (i64::from(i32::MAX) + 1)
}

/// Formats the key and the value with their labels.
fn data(record: &Record, contents: &Contents) -> Result<Vec<String>, String> {
    let (key, value) = match contents.value {
        Decoder::Coordinator(of) => coordinator_data(record, of)?,
        Decoder::Metadata => (None, Some(decoded(record, "at", metadata_record))),
        Decoder::RemoteLog => (None, Some(decoded(record, "at offset", remote_log_record))),
        decoder => (
            record.key.as_ref().map(|key| contents.key.format(key)).transpose()?,
            record.value.as_ref().map(|value| decoder.format(value)).transpose()?,
        ),
    };

    let key = key.map(|key| format!("key: {key}"));
    Ok(key.into_iter().chain(value.map(|value| format!("payload: {value}"))).collect())
}

/// Returns the decoded value of a record, or an error message.
fn decoded(record: &Record, at: &str, read: fn(&Bytes) -> Result<String, String>) -> String {
    let read = record.value.as_ref().ok_or_else(|| "the record has no value".to_owned()).and_then(read);
    read.unwrap_or_else(|reason| format!("Error {at} {}, skipping. {reason}", record.offset))
}

/// Returns the key and the value of a coordinator record. If it is invalid, the key is replaced with an error message.
fn coordinator_data(record: &Record, of: Coordinator) -> Result<(Option<String>, Option<String>), String> {
    let offset = record.offset;
    let Some(key) = &record.key else {
        return Err(format!(
            "Failed to decode message at offset {offset} using the specified decoder (message had a missing key)"
        ));
    };

    Ok(match of.record(key, record.value.as_ref(), Members::AsConsumers) {
        Ok(CoordinatorRecord { kind, key, value }) => {
            let value = value.map(|(version, value)| format!(r#"{{"version":"{version}","data":{value}}}"#));
            let key = format!(r#"{{"type":"{kind}","data":{key}}}"#);
            (Some(key), Some(value.unwrap_or_else(|| TOMBSTONE.to_owned())))
        }
        Err(Unreadable::UnknownType(kind)) => {
            (Some(format!("Unknown record type {kind} at offset {offset}, skipping.")), None)
        }
        Err(Unreadable::Malformed(reason)) => (Some(format!("Error at offset {offset}, skipping. {reason}")), None),
    })
}

fn control(record: &Record) -> Result<Option<String>, String> {
    let (Some(key), Some(value)) = (&record.key, &record.value) else {
        return Err("the control record has no key or no value".to_owned());
    };

    let kind = ControlType::of_key(key).map_err(|error| error.to_string())?;
    let json =
        |intro: &str, message: &str| decoder::control(message, value).map(|json| Some(format!("{intro} {json}")));
    match kind {
        Some(ControlType::Commit | ControlType::Abort) => end_txn(key, value).map(Some),
        Some(ControlType::LeaderChange) => json("LeaderChange:", "LeaderChangeMessage"),
        Some(ControlType::SnapshotHeader) => json("SnapshotHeader", "SnapshotHeaderRecord"),
        Some(ControlType::SnapshotFooter) => json("SnapshotFooter", "SnapshotFooterRecord"),
        Some(ControlType::KRaftVersion) => json("KRaftVersion", "KRaftVersionRecord"),
        Some(ControlType::KRaftVoters) => json("KRaftVoters", "VotersRecord"),
        None => {
            let number = match key.get(2..4) {
                Some(bytes) => i16::from_be_bytes([bytes[0], bytes[1]]).to_string(),
                None => String::new(),
            };
            Ok(Some(format!("controlType: UNKNOWN({number})")))
        }
    }
}

fn end_txn(key: &Bytes, value: &Bytes) -> Result<String, String> {
    match ControlRecord::decode(key, value).map_err(|error| error.to_string())? {
        ControlRecord::EndTxn { committed, coordinator_epoch } => {
            let marker = if committed { "COMMIT" } else { "ABORT" };
            Ok(format!("endTxnMarker: {marker} coordinatorEpoch: {coordinator_epoch}"))
        }
        other => Err(format!("{other:?} is not a transaction marker")),
    }
}

#[cfg(test)]
mod tests {
    use protocol::compression::Compression;
    use protocol::records::{BatchBuilder, end_txn_marker};

    use super::*;

    const ALL: Contents = Contents {
        key: Decoder::Text,
        value: Decoder::Text,
        with_records: true,
        with_data: true,
        without_metadata: false,
    };

    fn dumped(bytes: &[u8], contents: &Contents) -> (Vec<String>, Vec<String>) {
        let mut out = Vec::new();
        let faults = dump(Path::new("/d/7.log"), bytes, None, contents, &mut out).unwrap();
        (String::from_utf8(out).unwrap().lines().map(str::to_owned).collect(), faults)
    }

    fn batch(base_offset: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new(base_offset, Compression::None).leader_epoch(3).producer(9, 0, 4);
        builder.push(1_000, Some(b"k"), Some(b"v"), &[]);
        builder.push(1_001, None, None, &[]);
        builder.build().to_vec()
    }

    #[test]
    fn the_output_of_batches_and_records_equals_that_of_apache_kafka() {
        let (lines, faults) = dumped(&batch(7), &ALL);
        assert!(lines[0].starts_with(
            "baseOffset: 7 lastOffset: 8 count: 2 baseSequence: 4 lastSequence: 5 producerId: 9 producerEpoch: 0 \
             partitionLeaderEpoch: 3 isTransactional: false isControl: false deleteHorizonMs: OptionalLong.empty \
             position: 0 CreateTime: 1001 size: "
        ));
        assert!(lines[0].ends_with(" isvalid: true"));
        assert_eq!(
            lines[1],
            "| offset: 7 CreateTime: 1000 keySize: 1 valueSize: 1 sequence: 4 headerKeys: [] key: k payload: v"
        );
        assert_eq!(lines[2], "| offset: 8 CreateTime: 1001 keySize: -1 valueSize: -1 sequence: 5 headerKeys: []");
        assert!(faults.is_empty());
        let bare = Contents { without_metadata: true, ..ALL };
        assert_eq!(dumped(&batch(7), &bare).0[1..], ["| key: k payload: v", ""]);
    }

    /// The fixture contains the output of `kafka-dump-log --deep-iteration --print-data-log` in Apache Kafka 4.4.0.
    #[test]
    fn the_output_of_old_message_formats_equals_that_of_apache_kafka() {
        let segment = include_bytes!("../../../../base/protocol/tests/fixtures/old-formats/00000000000000000000.log");
        let expected = include_str!("../../../../base/protocol/tests/fixtures/old-formats/dump.txt");
        let (lines, faults) = dumped(segment, &ALL);
        assert_eq!(lines, expected.lines().skip(2).collect::<Vec<_>>());
        assert!(faults.is_empty());
    }

    #[test]
    fn a_coordinator_record_is_printed_as_json_and_a_missing_value_as_delete() {
        let mut builder = BatchBuilder::new(0, Compression::None);
        builder.push(1, Some(b"\0\x02\0\x01g"), None, &[]);
        let contents = Contents { value: Decoder::Coordinator(Coordinator::Group), without_metadata: true, ..ALL };
        let line = dumped(&builder.build(), &contents).0.pop().unwrap();
        assert_eq!(line, "| key: {\"type\":\"2\",\"data\":{\"group\":\"g\"}} payload: <DELETE>");
    }

    #[test]
    fn gaps_and_invalid_bytes_are_reported() {
        let mut bytes = batch(0);
        bytes.extend(batch(9));
        bytes.extend([1, 2, 3]);
        let (lines, faults) = dumped(&bytes, &ALL);
        assert_eq!(lines.last().unwrap(), "Found 3 invalid bytes at the end of 7.log");
        assert_eq!(faults, ["Non-consecutive offsets in /d/7.log", "  1 is followed by 9"]);
        let last = bytes.len() - 4;
        bytes[last] ^= 1;
        let shallow = Contents { with_records: false, ..ALL };
        assert!(dumped(&bytes, &shallow).0[1].ends_with("isvalid: false"));
    }

    #[test]
    fn reserved_space_after_the_last_batch_is_not_printed() {
        let whole = batch(0);
        let with = |rest: &[u8]| [&whole[..], rest].concat();
        assert_eq!(dumped(&with(&[0; 5_000]), &ALL), dumped(&whole, &ALL));
        assert_eq!(dumped(&[0; 5_000], &ALL).0, [""; 0]);
        let followed = with(&[&[0; 5_000][..], &[1]].concat());
        assert!(dump(Path::new("/d/7.log"), &followed, None, &ALL, &mut Vec::new()).is_err());
    }

    #[test]
    fn transaction_markers_are_printed() {
        let marker = end_txn_marker(1_000, 9, 1, true, 5);
        let line = dumped(&marker, &ALL).0.pop().unwrap();
        assert!(line.ends_with("headerKeys: [] endTxnMarker: COMMIT coordinatorEpoch: 5"), "{line}");
    }

    #[test]
    fn numbers_are_decoded_and_sequences_restart_at_0() {
        assert_eq!(Decoder::parse("org.apache.kafka.tools.api.LongDecoder"), Ok(Decoder::Long));
        assert_eq!(Decoder::Integer.format(&Bytes::from_static(&[0, 0, 1, 0])), Ok("256".to_owned()));
        assert!(Decoder::Integer.format(&Bytes::from_static(b"k")).is_err());
        assert_eq!(sequence(i32::MAX, 1), 0);
    }
}
