//! Bits that flip in flushed files.
//!
//! Replicas do not repair each other yet, so a run leaves out the damage that only another replica could reveal:
//! - the offset and the leader epoch of a batch in a segment, which no checksum covers and which a read does not check
//! - the files that identify a node, a topic or a vote, and the metadata log

use std::path::Path;
use std::time::Duration;

use host::threads::uptime;
use protocol::records::Batches;
use storage::files::names;
use tracing::info;

use super::Cluster;
use super::disks::read;
use super::events::Event;

/// Parts of the paths of the files that the broker derives from its logs.
const DERIVED_FILES: [&str; 6] =
    [names::OFFSET_INDEX, names::TIME_INDEX, ".txn", ".txn", names::PRODUCER_SNAPSHOT, "-checkpoint"];
/// The positions of the offset and the leader epoch in a batch.
const UNCHECKED_FIELDS: [std::ops::Range<usize>; 2] = [0..8, 12..16];

impl Cluster<'_> {
    /// The broker must handle this damage without help.
    pub(super) fn damage_derived_file(&mut self, index: usize) {
        self.flip_bit(index, self.clients.any_of(&DERIVED_FILES), Event::DamagedDerivedFile);
    }

    /// The broker corrects one bit in each write, and two flips rarely hit the same write.
    pub(super) fn damage_journal(&mut self, index: usize) {
        self.flip_bit(index, names::JOURNAL_DIR, Event::DamagedJournal);
    }

    /// The node may stop, or serve a batch that fails its checksum. It counts as the one disk that a run may lose.
    pub(super) fn damage_segment(&mut self, index: usize, duration: Duration) {
        let id = self.nodes[index].id;
        if self.can_lose_disk()
            && self.layout.is_replaceable(id)
            && self.flip_bit(index, names::LOG, Event::DamagedSegment)
        {
            self.clients.damaged.set(Some(id));
            self.nodes[index].note_damage();
            self.run_for(duration);
            self.replace(index, uptime());
        }
    }

    /// Returns whether a bit has flipped. The server often restarts then, because it reads most files only when it starts.
    fn flip_bit(&mut self, index: usize, path_part: &str, event: Event) -> bool {
        let disk = self.nodes[index].disk.clone();
        let flip = |_| {
            let (path, bit) = disk.flip_flushed_bit(path_part, &self.random)?;
            disk.flip_bit(&path, bit).expect("the file exists");
            (!self.is_left_out(index, &path, bit as usize / 8)).then_some((path, bit))
        };
        let Some((path, bit)) = (0..5).find_map(flip) else { return false };
        info!(node = self.nodes[index].id, ?path, bit, "a bit flips");
        disk.flip_bit(&path, bit).expect("the file exists");
        self.clients.events.add(event);
        match self.below(4) {
            0 => {}
            1 => self.nodes[index].terminate(),
            2 => self.nodes[index].kill(),
            _ => self.lose_power_briefly(index),
        }
        true
    }

    fn is_left_out(&self, index: usize, path: &Path, position: usize) -> bool {
        let is_segment = path.to_string_lossy().contains(names::LOG);
        path.to_string_lossy().contains(names::METADATA_DIR)
            || is_segment && read(&self.nodes[index], path).is_none_or(|segment| !has_checksum(&segment, position))
    }
}

/// Whether a position is in a batch, and the checksum reveals a change there.
fn has_checksum(segment: &[u8], mut position: usize) -> bool {
    for (_, batch) in Batches::new(segment).map_while(Result::ok) {
        if position < batch.len() {
            return !UNCHECKED_FIELDS.iter().any(|field| field.contains(&position));
        }
        position -= batch.len();
    }
    false
}
