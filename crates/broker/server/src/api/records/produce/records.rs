//! Splits the frame of a request into the records of each partition.
//!
//! Each part owns its bytes, although all parts share the allocation of the frame. So a log can assign offsets in
//! place, and no batch is copied between the socket and the disk.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use protocol::Records;
use protocol::messages::ProduceRequest;

use crate::partitions::small_parts::SmallParts;

/// Takes the records of all partitions out of a request, in order. Null becomes an empty buffer.
/// The records must be slices of the frame.
pub(super) fn take(request: &mut ProduceRequest, frame: Bytes, dir_count: usize) -> Vec<BytesMut> {
    let partitions = request.topic_data.iter_mut().flat_map(|topic| &mut topic.partition_data);
    // This releases the slices, because a shared frame cannot be changed.
    let ranges: Vec<_> = partitions.map(|data| range_in(&frame, &std::mem::take(&mut data.records))).collect();
    match frame.try_into_mut() {
        Ok(frame) => split(frame, &ranges, dir_count),
        Err(shared) => ranges.into_iter().map(|range| BytesMut::from(&shared[range])).collect(),
    }
}

fn range_in(frame: &Bytes, records: &Records) -> Range<usize> {
    match records {
        Records::Bytes(bytes) if !bytes.is_empty() => {
            let start = bytes.as_ptr().addr() - frame.as_ptr().addr();
            start..start + bytes.len()
        }
        _ => 0..0,
    }
}

/// Returns the parts of a frame. Apart from empty ones, they must be in order and must not overlap.
fn split(mut frame: BytesMut, ranges: &[Range<usize>], dir_count: usize) -> Vec<BytesMut> {
    let mut small_parts = SmallParts::new(frame.len(), ranges.iter().map(Range::len), dir_count);
    let mut at = 0;
    let parts = ranges.iter().map(|range| {
        if range.is_empty() {
            return BytesMut::new();
        }
        drop(frame.split_to(range.start - at));
        at = range.end;
        let part = frame.split_to(range.len());
        small_parts.copy(&part).unwrap_or(part)
    });
    parts.collect()
}

#[cfg(test)]
mod tests {
    use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
    use protocol::{Message, Reader, Writer};

    use super::*;

    const VERSION: i16 = 9;

    /// Returns a frame with these records in two topics, and the request in it.
    fn received(records: &[Records]) -> (Bytes, ProduceRequest) {
        let data = records.iter().cloned().map(|records| PartitionProduceData { index: 0, records });
        let mut topics = [TopicProduceData::default(), TopicProduceData::default()];
        for (index, data) in data.enumerate() {
            topics[index * 2 / records.len()].partition_data.push(data);
        }
        let request = ProduceRequest { topic_data: topics.into(), ..Default::default() };
        let mut writer = Writer::new();
        request.encode(&mut writer, VERSION).expect("the request is valid");
        let frame = writer.into_bytes();
        let request = ProduceRequest::decode(&mut Reader::new(frame.clone()), VERSION).expect("the request is valid");
        (frame, request)
    }

    fn filled(len: usize) -> Records {
        Records::Bytes(vec![len as u8; len].into())
    }

    #[test]
    fn records_stay_in_the_memory_of_their_frame() {
        let records: Vec<Records> = (1_000..1_016).map(filled).collect();
        let (frame, mut request) = received(&records);
        let memory = frame.as_ptr_range();
        let mut parts = take(&mut request, frame, 1);
        for (part, records) in parts.iter_mut().zip(&records) {
            assert!(memory.contains(&part.as_ptr()));
            assert_eq!(Records::Bytes(part.clone().freeze()), *records);
            part.fill(0);
        }
        assert_eq!(parts.len(), records.len());
    }

    #[test]
    fn a_few_bytes_do_not_keep_a_large_frame_in_memory() {
        let (frame, mut request) = received(&[filled(10), filled(10_000), Records::Null, filled(0), filled(200)]);
        let memory = frame.as_ptr_range();
        let parts = take(&mut request, frame, 1);
        let in_frame: Vec<_> = parts.iter().map(|part| (part.len(), memory.contains(&part.as_ptr()))).collect();
        assert_eq!(in_frame, [(10, false), (10_000, true), (0, false), (0, false), (200, true)]);
    }

    #[test]
    fn records_in_a_shared_frame_are_copied() {
        let (frame, mut request) = received(&[filled(100), filled(101)]);
        let parts = take(&mut request, frame.clone(), 1);
        assert_eq!(parts, [vec![100; 100], vec![101; 101]]);
        assert!(parts.iter().all(|part| !frame.as_ptr_range().contains(&part.as_ptr())));
    }
}
