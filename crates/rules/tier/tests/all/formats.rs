//! The files in the store.

use bytes::Bytes;
use protocol::Uuid;
use protocol::compression::Compression;
use protocol::messages::{TierEpoch, TierIndex, TierManifest, TierTailBackup};
use protocol::records::BatchBuilder;
use tier::{CHUNK_BYTES, Folder, FormatError, ManifestName, ObjectBuilder, chunks_from, number_of, verify_chunk};

/// Two records.
fn batch(base_offset: i64, timestamp: i64, bytes: usize) -> Bytes {
    let builder = BatchBuilder::new(base_offset, Compression::None).append(timestamp, None, None, &[]);
    builder.append(timestamp, None, Some(&vec![7; bytes]), &[]).build()
}

fn builder(base_offset: i64) -> ObjectBuilder {
    ObjectBuilder::new(ManifestName::after("", 3, 0xab).object(base_offset))
}

#[test]
fn names_keep_their_format_and_their_numbers() {
    let folder = Folder::new("c", Uuid::default(), 0, 1);
    let key = folder.log_key(builder(5).object());
    assert_eq!(key, "c/AAAAAAAAAAAAAAAAAAAAAA/1/00000000000000000005.1.00000000000000ab.log");
    assert_eq!(folder.file(&key).and_then(number_of), Some(1));
    assert_eq!(folder.file(&Folder::new("c", Uuid::default(), 0, 10).key("x")), None);
    let name = ManifestName::after("0000000009.3.00000000000000ab.manifest", 4, 1);
    assert_eq!(ManifestName::parse(&name.to_string()), Some(ManifestName { number: 10, leader_epoch: 4, random: 1 }));
    let unfinished = format!("{name}#1");
    assert_eq!((ManifestName::parse(&unfinished), number_of(&unfinished)), (None, Some(10)));
}

#[test]
fn a_sealed_file_detects_each_flipped_bit_and_each_cut() {
    let manifest = TierManifest { objects: vec![builder(5).finish(9).0], ..Default::default() };
    let sealed = tier::seal(&manifest);
    assert_eq!(tier::unseal(sealed.clone()), Ok(manifest));
    for bit in 0..sealed.len() * 8 {
        let mut flipped = sealed.to_vec();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(tier::unseal::<TierManifest>(flipped.into()), Err(FormatError::Checksum));
        assert!(tier::unseal::<TierManifest>(sealed.slice(..bit / 8)).is_err());
    }
}

#[test]
fn the_parts_of_a_tail_backup_equal_its_sealed_message() {
    let epochs = vec![TierEpoch { epoch: 2, start_offset: 1 }];
    let fields = TierTailBackup { log_start_offset: 1, high_watermark: 9, time_ms: 5, epochs, ..Default::default() };
    for runs in [vec![], vec![batch(0, 1, 9)], vec![batch(0, 1, 9), batch(2, 1, 100_000)]] {
        for fields in [fields.clone(), fields.clone().with_arrival(protocol::Arrival::of_batch(0, 7))] {
            let whole = TierTailBackup { batches: runs.concat().into(), ..fields.clone() };
            assert_eq!(tier::seal_tail_backup(&fields, runs.clone()).concat(), tier::seal(&whole).to_vec());
        }
    }
}

#[test]
fn a_manifest_survives_each_damaged_byte() {
    let manifest = TierManifest { objects: vec![builder(5).finish(9).0], ..Default::default() };
    let sealed = tier::seal_twice(&manifest);
    for at in 0..sealed.len() {
        let mut damaged = sealed.to_vec();
        damaged[at] ^= 0xff;
        assert_eq!(tier::unseal(damaged.into()), Ok(manifest.clone()));
    }
}

#[test]
fn chunks_hold_whole_batches_and_skip_gaps() {
    let mut bytes = [batch(0, 30, 9), batch(2, 10, 9), batch(10, 40, CHUNK_BYTES), batch(12, 20, 9)].concat();
    let mut builder = builder(1);
    builder.push(&bytes).unwrap();
    let (object, chunks) = builder.finish(20);
    assert_eq!((object.end_offset, object.bytes, object.max_timestamp), (20, bytes.len() as i64, 40));
    let index = TierIndex { chunks, ..Default::default() };
    let timestamps = [3, 4, 13, 14].map(|offset| chunks_from(&index, offset).first().map(|it| it.max_timestamp));
    assert_eq!(timestamps, [Some(30), Some(40), Some(20), None]);
    // The base offset of the first batch.
    bytes[7] ^= 1;
    let checked = index.chunks.iter().map(|it| verify_chunk(it, &bytes[it.position as usize..][..it.bytes as usize]));
    assert_eq!(checked.collect::<Vec<_>>(), [Err(FormatError::Checksum), Ok(()), Ok(())]);
}

#[test]
fn an_object_takes_no_damaged_or_repeated_batch() {
    let mut damaged = batch(0, 0, 9).to_vec();
    damaged[70] ^= 1;
    assert!(matches!(builder(0).push(&damaged), Err(FormatError::Batch(0, _))));
    assert_eq!(builder(2).push(&batch(0, 0, 9)), Err(FormatError::Overlap(2)));
    assert_eq!(builder(0).push(&[batch(0, 0, 9), batch(1, 0, 9)].concat()), Err(FormatError::Overlap(2)));
}
