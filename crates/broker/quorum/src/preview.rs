//! Reads the ACLs and the settings of brokers from a metadata log that is not open.

use std::path::Path;

use bytes::Bytes;
use host::{Disk, OpenMode};
use metadata::{Delta, Image, ResourceType};
use protocol::messages::MetadataRecord;
use protocol::metadata_record;
use protocol::records::{Batches, records, verify};
use storage::files::{names, snapshot};

use crate::applied::DECOMPRESSED_BYTES_MAX;

/// Bytes to read from a segment at a time. Kafka's batches have at most 8 MiB.
const READ_BYTES: u64 = 16 * 1024 * 1024;

/// Returns an image with only the ACLs and the dynamic settings of brokers that a log directory has. Changes no file,
/// so a node can refuse to start before it opens the directory. Blocks on the disk.
///
/// The result can be incomplete: it ends at the first damage, and lacks the records that only the journal has.
pub fn preview_security(disk: &dyn Disk, log_dir: &Path) -> Image {
    let dir = log_dir.join(names::METADATA_DIR);
    let entries = disk.list(&dir).unwrap_or_default();
    let mut preview = Preview::default();

    let newest = entries.iter().filter_map(|entry| names::snapshot_in(&entry.name)).max();
    if let Some((offset, epoch)) = newest
        && let Ok(Some(content)) = snapshot::load(disk, &dir.join(names::of_snapshot(offset, epoch)))
    {
        for value in &content.values {
            preview.apply(value);
        }
        preview.end_offset = offset;
    }

    let mut bases: Vec<i64> = entries.iter().filter_map(|entry| names::offset_in(&entry.name, names::LOG)).collect();
    bases.sort_unstable();
    let first = bases.iter().rposition(|base| *base <= preview.end_offset).unwrap_or(0);
    for base in &bases[first..] {
        if preview.read_segment(disk, &dir.join(names::of_offset(*base, names::LOG))).is_none() {
            break;
        }
    }
    preview.image
}

#[derive(Default)]
struct Preview {
    image: Image,
    /// The offset after the last record that the image reflects.
    end_offset: i64,
}

impl Preview {
    /// Returns `None` if the segment is unreadable or damaged.
    fn read_segment(&mut self, disk: &dyn Disk, path: &Path) -> Option<()> {
        let file = disk.open(path, OpenMode::Read).ok()?;
        let size = file.len().ok()?;
        let mut position = 0;
        while position < size {
            let mut bytes = vec![0; (size - position).min(READ_BYTES) as usize];
            file.read_exact_at(&mut bytes, position).ok()?;
            position += self.apply_batches(&bytes.into())?;
        }
        Some(())
    }

    /// Returns the size of the whole batches. `None` if there is none, or one is damaged.
    fn apply_batches(&mut self, bytes: &Bytes) -> Option<u64> {
        let mut size = 0;
        for (header, batch) in Batches::new(bytes).map_while(Result::ok) {
            size += batch.len() as u64;
            if header.is_control() || header.base_offset < self.end_offset {
                continue;
            }

            verify(batch).ok()?;
            for record in records(&bytes.slice_ref(batch), DECOMPRESSED_BYTES_MAX).ok()? {
                self.apply(&record.ok()?.value?);
            }
            self.end_offset = header.next_offset();
        }
        (size > 0).then_some(size)
    }

    fn apply(&mut self, value: &Bytes) {
        let Ok(record) = metadata_record::decode(value) else { return };
        let is_wanted = match &record {
            MetadataRecord::AccessControlEntry(_) | MetadataRecord::RemoveAccessControlEntry(_) => true,
            MetadataRecord::Config(record) => record.resource_type == ResourceType::BROKER.0,
            _ => false,
        };
        if is_wanted {
            // The start reports an invalid record.
            let _ = self.image.apply(&record, &mut Delta::default());
        }
    }
}
