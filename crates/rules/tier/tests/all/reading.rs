//! The cache, and the lookups of readers.

use protocol::messages::{TierAbort, TierChunk, TierEpoch, TierIndex, TierObject};
use tier::CHUNK_BYTES;
use tier::cache::{Cache, Need};
use tier::reading::{TimeSearch, aborted_in, end_of_epoch, spans};

/// Loads a chunk into a cache for four chunks, if it fits.
fn load(cache: &mut Cache<u8, ()>, key: u8, need: Need, uptime_ms: i64) -> bool {
    let fits = cache.make_room(CHUNK_BYTES, 4 * CHUNK_BYTES, need, uptime_ms);
    if fits {
        cache.begin(key, (), CHUNK_BYTES);
        cache.note_loaded(&key, uptime_ms);
    }
    fits
}

fn full_cache() -> Cache<u8, ()> {
    let mut cache = Cache::default();
    assert!((0..4).all(|key| load(&mut cache, key, Need::Awaited, 0)));
    cache
}

#[test]
fn a_download_waits_until_a_reader_has_finished_or_left_its_chunk() {
    let mut cache = full_cache();
    cache.note_read(&1, 100);
    assert!(!load(&mut cache, 4, Need::Awaited, 200));
    cache.note_finished(&2, 300);
    assert!(load(&mut cache, 4, Need::Awaited, 300) && load(&mut cache, 5, Need::Awaited, 1_100));
    assert_eq!(Vec::from_iter(cache.starting_at(0).map(|(key, ())| *key)), [0, 3, 4, 5]);
}

#[test]
fn readers_cannot_hold_the_cache_for_ever() {
    let mut cache = full_cache();
    let admitted_ms = (0..20_000).step_by(100).find(|uptime_ms| {
        for key in 0..4 {
            cache.note_read(&key, *uptime_ms);
        }
        load(&mut cache, 4, Need::Awaited, *uptime_ms)
    });
    assert_eq!(admitted_ms, Some(5_000));
}

#[test]
fn the_read_ahead_leaves_room_and_is_short_for_slow_readers() {
    let mut cache = Cache::default();
    assert_eq!([0, 1, 2, 3].map(|key| load(&mut cache, key, Need::Optional, 0)), [true, true, true, false]);
    assert!(load(&mut cache, 3, Need::Awaited, 0));
    for key in 0..2 {
        cache.note_read(&key, 0);
    }
    assert_eq!([cache.note_finished(&0, 50), cache.note_finished(&1, 60_000)], [8, 1]);
}

#[test]
fn a_huge_chunk_gets_the_whole_cache_and_expires_only_after_its_download() {
    let mut cache = full_cache();
    assert!(cache.make_room(9 * CHUNK_BYTES, 4 * CHUNK_BYTES, Need::Awaited, 5_000));
    cache.begin(9, (), 9 * CHUNK_BYTES);
    assert!(cache.expire(500_000) && !load(&mut cache, 0, Need::Awaited, 500_000));
    cache.note_loaded(&9, 500_000);
    assert!(cache.expire(600_000) && !cache.expire(620_000));
}

#[test]
fn the_spans_cover_a_gap_at_the_end_of_an_object() {
    let chunks = [20, 30].map(|end_offset| TierChunk { end_offset, bytes: 70, ..Default::default() }).into();
    let index = TierIndex { chunks, ..Default::default() };
    let from = |offset, end_offset| {
        let object = TierObject { base_offset: 10, end_offset, ..Default::default() };
        Vec::from_iter(spans(&object, &index, offset).into_iter().map(|(offsets, chunk)| (offsets, chunk.bytes)))
    };
    assert_eq!(from(15, 30), [(10..20, 70), (20..30, 70)]);
    assert_eq!(from(20, 40), [(20..30, 70), (30..40, 0)]);
    assert_eq!(from(35, 40), [(30..40, 0)]);
}

#[test]
fn a_read_gets_only_the_transactions_that_overlap_it() {
    let abort = |(first_offset, last_offset)| TierAbort { producer_id: 1, first_offset, last_offset };
    let aborted = [(0, 9), (5, 10), (19, 900), (20, 21)].map(abort);
    assert!(aborted_in(&aborted, 10..20).eq(&aborted[1..3]));
}

#[test]
fn a_tiered_epoch_ends_where_the_next_starts_but_not_below_the_log_start() {
    let epochs = [(1, 0), (3, 10), (4, 20)].map(|(epoch, start_offset)| TierEpoch { epoch, start_offset });
    assert_eq!([0, 2, 3, 5].map(|epoch| end_of_epoch(&epochs, epoch, 5..30)), [(0, 5), (1, 10), (3, 20), (4, 30)]);
}

#[test]
fn a_search_finds_the_first_match_and_ignores_deleted_records() {
    let find = |from_ms| {
        let mut search = TimeSearch { from_ms, offsets: 1..6, found: None };
        for (time, offset) in [99, 10, 30, 20, 50, 50].into_iter().zip(0..) {
            search.offer(time, offset, 0);
        }
        assert!(!search.wants(50, 5..6));
        search.found.map(|(_, offset, _)| offset)
    };
    assert_eq!([Some(0), Some(20), Some(51), None].map(find), [Some(1), Some(2), None, Some(4)]);
}
