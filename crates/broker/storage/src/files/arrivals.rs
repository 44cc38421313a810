//! `yeoul.arrivals`: when the records with old timestamps have arrived. Only Yeoul has this file.
//!
//! It has the format of Kafka's checkpoint files. A line has the five fields of an [`ArrivalSpan`] in their order.

use std::path::Path;

use host::Disk;
use protocol::messages::fetch_response::ArrivalSpan;

use super::whole::load_text;
use super::{FileError, line_file, store_whole};

pub(crate) fn load(disk: &dyn Disk, path: &Path) -> Result<Vec<ArrivalSpan>, FileError> {
    load_text(disk, path, |text| line_file::decode(text, parse)).map(Option::unwrap_or_default)
}

pub(crate) fn store(disk: &dyn Disk, path: &Path, spans: &[ArrivalSpan]) -> Result<(), FileError> {
    let text = line_file::encode(spans.iter(), |text, span| {
        let ArrivalSpan { start_offset, end_offset, first_arrival_ms, arrival_ms, undated_arrival_ms } = span;
        text.push_str(&format!("{start_offset} {end_offset} {first_arrival_ms} {arrival_ms} {undated_arrival_ms}"));
    });
    store_whole(disk, path, text.as_bytes())
}

fn parse(line: &str) -> Option<ArrivalSpan> {
    let numbers: Vec<i64> = line.split(' ').map(|word| word.parse().ok()).collect::<Option<_>>()?;
    let [start_offset, end_offset, first_arrival_ms, arrival_ms, undated_arrival_ms] = numbers[..] else { return None };
    Some(ArrivalSpan { start_offset, end_offset, first_arrival_ms, arrival_ms, undated_arrival_ms })
}
