//! Tests all compression types: round trips, streams from other encoders, and decompression bombs.
#![allow(clippy::unwrap_used)]

use std::io::Read;

use protocol::ErrorCode;
use protocol::compression::{Compression, CompressionError, Compressor, check_for_java, compress, decoder, decompress};
use protocol::records::{BatchBuilder, ClientRules, TimestampType, records, validate_records};

use crate::wire::Source;

fn samples() -> Vec<Vec<u8>> {
    let mut source = Source(5);
    let noise = |len: usize, source: &mut Source| (0..len).map(|_| source.next() as u8).collect::<Vec<u8>>();
    let text = b"the quick brown fox jumps over the lazy dog. ".repeat(10_000);
    vec![Vec::new(), vec![1], b"hello".to_vec(), noise(100, &mut source), noise(200_000, &mut source), text]
}

#[test]
fn data_survives_every_compression_type() {
    for compression in Compression::ALL {
        for sample in samples() {
            let compressed = compress(compression, &sample).unwrap();
            let again = decompress(compression, &compressed, sample.len()).unwrap();
            assert_eq!(again, sample, "{}", compression.name());
        }
    }
}

/// Returns text that higher levels compress noticeably better.
fn numbers() -> Vec<u8> {
    (0..40_000).flat_map(|number| format!("{} ", number * number % 7_919).into_bytes()).collect()
}

#[test]
fn every_level_is_lossless_and_a_higher_one_compresses_better() {
    let sample = numbers();
    let len = |compression, level| {
        let compressed = compress(Compressor { compression, level: Some(level) }, &sample).unwrap();
        assert_eq!(decompress(compression, &compressed, sample.len()).unwrap(), sample, "{compression:?} {level}");
        compressed.len()
    };
    // For LZ4, Kafka's default level 9 selects the fast compressor.
    for (compression, quick, thorough, beyond) in
        [(Compression::Gzip, 1, 9, 100), (Compression::Lz4, 9, 12, 17), (Compression::Zstd, -131_072, 19, i32::MIN)]
    {
        assert!(len(compression, thorough) < len(compression, quick), "{compression:?}");
        len(compression, beyond);
    }
}

#[test]
fn one_byte_more_than_the_limit_is_rejected() {
    for compression in Compression::ALL {
        for sample in samples().into_iter().filter(|sample| !sample.is_empty()) {
            let compressed = compress(compression, &sample).unwrap();
            let refused = decompress(compression, &compressed, sample.len() - 1);
            assert!(matches!(refused, Err(CompressionError::TooLarge { .. })), "{}: {refused:?}", compression.name());
        }
    }
}

#[test]
fn a_truncated_stream_never_decompresses_to_the_whole_data() {
    let sample = b"0123456789".repeat(20_000);
    for compression in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
        let compressed = compress(compression, &sample).unwrap();
        for end in (0..compressed.len()).step_by(1 + compressed.len() / 300) {
            if let Ok(part) = decompress(compression, &compressed[..end], sample.len()) {
                assert!(part.len() < sample.len() && sample.starts_with(&part), "{} {end}", compression.name());
            }
        }
    }
}

#[test]
fn snappy_uses_the_frame_of_java_clients_and_reads_blocks_without_one() {
    let sample = b"abcabcabc".repeat(9_000);
    let framed = compress(Compression::Snappy, &sample).unwrap();
    assert_eq!(&framed[..16], b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01");
    assert_eq!(
        decompress(Compression::Snappy, &[&framed[..], &framed[..]].concat(), 1 << 20).unwrap(),
        sample.repeat(2)
    );
    let old = [&framed[..8], &[0; 8], &framed[16..]].concat();
    for (frames, is_readable) in [([&old, &framed], true), ([&framed, &old], false)] {
        assert_eq!(check_for_java(Compression::Snappy, &frames.map(|frame| &frame[..]).concat()).is_ok(), is_readable);
    }
    let bare = snap::raw::Encoder::new().compress_vec(&sample).unwrap();
    assert_eq!(decompress(Compression::Snappy, &bare, 1 << 20).unwrap(), sample);
}

#[test]
fn all_gzip_members_are_read_and_other_bytes_after_them_ignored_as_in_java() {
    let sample = b"abcabcabc".repeat(9_000);
    let member = compress(Compression::Gzip, &sample).unwrap();
    let read = |parts: &[&[u8]]| decompress(Compression::Gzip, &parts.concat(), 1 << 20);
    assert_eq!(read(&[&member, &member]).unwrap(), sample.repeat(2));
    for rest in [&[0; 4][..], b"bytes that begin no other member", &member[..5]] {
        assert_eq!(read(&[&member, rest]).unwrap(), sample, "{rest:?}");
    }
    assert!(read(&[&member, &member[..30]]).is_err(), "half a member");
}

#[test]
fn lz4_frames_have_independent_blocks_of_64_kib() {
    let compressed = compress(Compression::Lz4, &[0; 1000]).unwrap();
    assert_eq!(&compressed[..4], &0x184d_2204_u32.to_le_bytes());
    assert_eq!((compressed[4] & 0x20, compressed[5] >> 4), (0x20, 4), "independent blocks; the size class of 64 KiB");
}

#[test]
fn an_lz4_frame_without_its_end_mark_is_corrupt() {
    let compressed = compress(Compression::Lz4, b"hello hello hello").unwrap();
    for end in 0..compressed.len() {
        assert!(decompress(Compression::Lz4, &compressed[..end], 1 << 20).is_err(), "cut to {end} bytes");
    }
}

#[test]
fn decompression_bombs_stop_at_the_limit() {
    let zeroes = vec![0; 256 << 20];
    for compression in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
        let bomb = compress(compression, &zeroes).unwrap();
        let refused = decompress(compression, &bomb, 1 << 20);
        assert!(matches!(refused, Err(CompressionError::TooLarge { .. })), "{}", compression.name());
    }
}

#[test]
fn a_snappy_block_with_an_impossible_size_is_corrupt() {
    let claims_512_mib = b"\x80\x80\x80\x80\x02abc";
    let refused = decompress(Compression::Snappy, claims_512_mib, usize::MAX);
    assert!(matches!(refused, Err(CompressionError::Corrupt { .. })), "{refused:?}");
}

#[test]
fn a_stream_rejects_a_large_snappy_block_before_it_allocates_its_size() {
    let claims_2_mib = [&b"\x80\x80\x80\x01"[..], &vec![0xff; 100_000]].concat();
    let refused = decoder(Compression::Snappy, &claims_2_mib, 1 << 20).unwrap().read(&mut [0]).unwrap_err();
    assert!(matches!(refused.downcast::<CompressionError>(), Ok(CompressionError::TooLarge { .. })));
}

#[test]
fn random_bytes_are_an_error() {
    let mut source = Source(6);
    for compression in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
        for len in 1..200 {
            let garbage: Vec<u8> = (0..len).map(|_| source.next() as u8).collect();
            assert!(decompress(compression, &garbage, 1 << 20).is_err(), "{} {garbage:?}", compression.name());
        }
    }
}

/// Returns a batch with one record in an LZ4 frame with this block mode.
/// Compressors outside of Java may use linked blocks.
fn lz4_batch(value: &[u8], mode: lz4::BlockMode) -> Vec<u8> {
    use std::io::Write;

    let plain = BatchBuilder::new(0, Compression::None).append(1_000, None, Some(value), &[]).build();
    let mut encoder =
        lz4::EncoderBuilder::new().block_size(lz4::BlockSize::Max64KB).block_mode(mode).build(Vec::new()).unwrap();
    encoder.write_all(&plain[61..]).unwrap();
    let mut batch = [&plain[..61], &encoder.finish().0].concat();
    let len = (batch.len() - 12) as u32;
    batch[8..12].copy_from_slice(&len.to_be_bytes());
    batch[22] = Compression::Lz4.id();
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch
}

#[test]
fn linked_lz4_blocks_are_rejected_from_clients_and_read_from_logs() {
    let rules = ClientRules {
        compacted: false,
        timestamp_type: TimestampType::CreateTime,
        timestamp_before_max_ms: i64::MAX,
        timestamp_after_max_ms: i64::MAX,
        open_compressed: true,
        decompressed_bytes_max: 1 << 20,
    };
    let value = numbers();
    assert!(value.len() > 2 * 64 * 1024, "several blocks");
    let independent = lz4_batch(&value, lz4::BlockMode::Independent);
    assert!(validate_records(&independent, &rules, 1_000).is_ok());
    let linked = lz4_batch(&value, lz4::BlockMode::Linked);
    for open_compressed in [true, false] {
        let refused = validate_records(&linked, &ClientRules { open_compressed, ..rules }, 1_000).unwrap_err();
        // The error code of Apache Kafka 4.4.0.
        assert_eq!(refused.error, ErrorCode::UnknownServerError);
        assert!(refused.message.contains("its blocks are linked"), "{}", refused.message);
    }
    let read: Vec<_> = records(&linked.into(), 1 << 20).unwrap().collect::<Result<_, _>>().unwrap();
    assert_eq!(read[0].value.as_deref(), Some(&value[..]));
}
