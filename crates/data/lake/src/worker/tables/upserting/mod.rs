//! Executes the rules of `crate::upsert` for a topic's table.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use columns::property::{COLUMN_WARNING_PREFIX, INCOMPLETE_REASON, MODE, WARNINGS};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tracing::warn;

use super::{Kind, Maintained, Tables, now_ms};
use crate::error::{LakeError, Result};
use crate::iceberg::manifest::DataFile;
use crate::iceberg::metadata::Progress;
use crate::reader::Cursor;
use crate::rows::file::FileWriter;
use crate::rows::toast::{Incomplete, incomplete_columns};
use crate::rows::{Converted, Row, positions};
use crate::settings::{Format, Settings};
use crate::table::losses::Losses;
use crate::upsert::Slot;
use crate::upsert::audit::Audit;
use crate::upsert::deletes::{Deletes, Moves};
use crate::upsert::keys::{Keys, Origin, Pass};
use crate::worker::merges::Merged;
use crate::writer::Writer;

/// The property with [`Saved`] as JSON.
const STATE: &str = "yeoul.upsert-state";
/// The property with the reason that `yeoul lake accept` has last accepted.
const ACCEPTED_LOSS: &str = "yeoul.accepted-loss";
/// The property with the number of truncated offsets whose rows are accepted, or have been replaced.
const SETTLED_TRUNCATIONS: &str = "yeoul.settled-truncations";
/// Each version of the metadata repeats these offsets.
const VANISHED_OFFSETS_MAX: usize = 1000;

const REFILL: &str = "`yeoul lake drop --topic TOPIC --location LOCATION --execute` deletes the table. \
     The lake then fills it again from the topic. That loses each row whose record the topic lacks, so export the table first";
const ONLY_COPY: &str = "These rows stay until their keys change. The table can have their only copy, \
     so export it and produce the rows again if consumers need them";
const VANISHED: &str = "the topic lacks the records of some rows, \
     and the lake cannot tell whether the broker lost them or their keys were deleted";
const REUSED: &str = "a broker has lost records, and the lake cannot tell from where on it has reused offsets, so the table can lack new records";
const WHOLE_EVENTS: &str = "the rows seem to be change events of Debezium, so deleted rows can remain. Set \
     yeoul.table.envelope=debezium for the rows of the source table, or yeoul.table.envelope=none to keep the events";
const FROZEN_MODE: &str = "the table has rows, so it keeps its yeoul.table.mode and yeoul.table.envelope, \
    and ignores the settings that need another mode";
const MISSED: &str =
    "the broker deleted records before the lake read them, so the table can also have outdated or deleted rows";
const SKIPPED: &str = "retention or compaction deleted records before the lake read them";
const LOST: &str = "the broker lost records that the table has already applied";
const LOST_ROWS: &str = "it has the rows of records that the topic has lost, for example in a restore. \
    They can contradict the topic, or repeat records that a producer has sent again";
const RECREATED: &str = "the topic was deleted and created again, and the table still has rows of the earlier topic";
const EARLIER_ROWS: &str = "the topic has lost records, or was deleted and created again. The table keeps the rows \
    that the lake had read until then, so `_partition` and `_offset` can repeat";
const OUTDATED: &str = "compaction removed events before the lake read them, so large values that PostgreSQL did not log again \
    can be outdated. Run `alter table NAME replica identity full` there, and take a new snapshot";
const TIE: &str = "a truncate event and a row in another partition have the same timestamp, so their order is unknown. \
    Use a topic with one partition";

#[derive(Default, Serialize, Deserialize)]
struct Saved {
    truncation: Option<Origin>,
    audited_gaps: u64,
    /// The truncated offsets at the last audit.
    #[serde(default)]
    audited_truncations: i64,
    /// Whether offsets can name the records of an earlier topic.
    is_recreated: bool,
    may_lack_tombstones: bool,
    /// The records that the last audit has missed where the broker can have lost them, or although no tombstone can
    /// have vanished.
    #[serde(default)]
    vanished: Losses,
    /// Their partitions and offsets, because the bounds include intact records.
    /// If they were too many to store, an audit finds them again.
    #[serde(default, skip_serializing_if = "are_too_many")]
    vanished_offsets: BTreeSet<(i32, i64)>,
    /// Whether `yeoul lake accept` has accepted all of them.
    #[serde(default)]
    is_vanishing_accepted: bool,
    /// The columns that have had Debezium's placeholder.
    incomplete_columns: BTreeSet<String>,
    has_tie: bool,
    has_copied_across_gap: bool,
}

/// Advises no drop, because the table has the only copy of its older rows.
fn skipped_warning(count: i64) -> Option<String> {
    if count <= 0 {
        return None;
    }
    Some(format!(
        "the table lacks the records of {count} offsets, which the broker deleted before the lake read them. \
         Raise the topic's retention.ms or retention.bytes to prevent further gaps"
    ))
}

fn compacted_warning(count: i64) -> Option<String> {
    if count <= 0 {
        return None;
    }
    Some(format!(
        "the table lacks the records of {count} offsets, which compaction removed before the lake read them. \
         Keep the lake running, or raise the topic's min.compaction.lag.ms and max.compaction.lag.ms"
    ))
}

fn are_too_many(offsets: &BTreeSet<(i32, i64)>) -> bool {
    offsets.len() > VANISHED_OFFSETS_MAX
}

impl Saved {
    fn set_vanished(&mut self, rows: &[Origin]) {
        self.is_vanishing_accepted &= rows.iter().all(|row| self.can_have_vanished(*row));
        self.vanished = Losses::default();
        for row in rows {
            self.vanished.add(row.partition, row.offset..row.offset + 1, row.timestamp);
        }
        self.vanished_offsets = rows.iter().map(|row| (row.partition, row.offset)).collect();
    }

    fn can_have_vanished(&self, row: Origin) -> bool {
        let offsets = &self.vanished_offsets;
        row.can_be_in(&self.vanished) && (offsets.is_empty() || offsets.contains(&(row.partition, row.offset)))
    }

    fn warnings(&self, progress: &Progress) -> Vec<String> {
        let mut warnings = Vec::new();
        if progress.truncated_offsets > 0 {
            warnings.push(format!("{LOST}. {ONLY_COPY}"));
        }
        if !self.vanished.is_empty() {
            warnings.push(format!("{VANISHED}. {ONLY_COPY}"));
        }
        if self.is_recreated {
            warnings.push(format!("{RECREATED}. {REFILL}"));
        }
        // The console hides the sentences with this prefix from viewers that may not see all columns.
        for name in &self.incomplete_columns {
            warnings.push(format!(
                "{COLUMN_WARNING_PREFIX}{name}` can contain Debezium's placeholder for a large value that PostgreSQL did not log. \
                 Run `alter table NAME replica identity full` there, and take a new snapshot"
            ));
        }
        if self.has_tie {
            warnings.push(TIE.to_owned());
        }
        if self.has_copied_across_gap {
            warnings.push(OUTDATED.to_owned());
        }
        warnings
    }
}

/// The state of an upsert table.
#[derive(Default)]
pub struct Upserts {
    pub deletes: Deletes,
    keys: Keys,
    /// The data files whose rows `keys` lacks. Merges and erasures work without the keys.
    unread: BTreeSet<u32>,
    /// The path of a file whose keys are unknown until a restart.
    damaged: Option<String>,
    /// Whether a staged row has a value from an earlier file.
    has_copied: bool,
    saved: Saved,
}

impl Upserts {
    /// Reads the delete files.
    pub async fn open(writer: &Writer) -> Result<Upserts> {
        let saved = writer.table.metadata.properties.get(STATE).and_then(|text| serde_json::from_str(text).ok());
        let saved = saved.ok_or_else(|| LakeError::Unreadable(writer.version().file.clone()))?;
        let mut upserts = Upserts { saved, ..Upserts::default() };
        upserts.keys.truncation = upserts.saved.truncation;
        upserts.keys.has_tie = upserts.saved.has_tie;

        for file in writer.table.files() {
            let number = upserts.deletes.track(&file.path, file.rows as usize);
            upserts.unread.insert(number);
        }
        for file in writer.table.delete_files() {
            let slots = positions::read_deletes(writer.read_file(&file.path).await?, &upserts.deletes)?;
            upserts.deletes.resume(file.path.clone(), slots);
        }
        Ok(upserts)
    }

    /// Applies converted rows with the table's current schema, and returns their file.
    pub async fn stage(
        &mut self,
        new: Converted,
        may_be_debezium: bool,
        writer: &mut Writer,
    ) -> Result<Option<DataFile>> {
        let Converted { schema, mut group, effects, .. } = new;
        let path = writer.table.names.data_file();
        let applied = self.keys.apply(&effects, &path, &mut self.deletes);

        let mut incomplete = if may_be_debezium { Incomplete::take(&schema, &mut group, &applied) } else { Vec::new() };
        for file in BTreeSet::from_iter(incomplete.iter().flat_map(Incomplete::files)).range(..applied.file) {
            let content = writer.read_file(self.deletes.path(*file)).await?;
            for column in incomplete.iter_mut() {
                column.read(*file, &content)?;
            }
            self.has_copied = true;
        }
        for column in incomplete {
            column.finish(&mut group, &applied);
        }

        group.retain_rows(&schema.fields, &applied.kept);
        if may_be_debezium {
            self.saved.incomplete_columns.extend(incomplete_columns(&schema, &group).into_iter().map(str::to_owned));
        }
        if group.rows == 0 {
            return Ok(None);
        }

        let mut file = FileWriter::new(&schema)?;
        file.write(&group)?;
        Ok(Some(writer.add_encoded(file.finish(path)?)))
    }

    /// An event in a gap can have changed a copied value.
    fn note_copies(&mut self, progress: &Progress) {
        let has_copied = std::mem::take(&mut self.has_copied);
        self.saved.has_copied_across_gap |= has_copied && self.saved.audited_gaps != progress.gaps;
    }

    /// Deletes the rows whose records only a tombstone can have removed.
    /// `is_late` says whether the lake can have missed one.
    fn apply_audit(&mut self, audit: &Audit, progress: &Progress, is_late: bool) {
        let Upserts { keys, deletes, saved, .. } = self;
        // A commit before the first read of a recreated topic stores no losses. If a restore then brings the earlier
        // topic back, the next cursor notes none either.
        let has_unknown_losses = saved.is_recreated && progress.losses.is_empty();
        let is_lost = |row: Origin| has_unknown_losses || row.can_be_in(&progress.losses);
        let is_missing = |row: Origin| audit.lacks(row) && !is_lost(row);

        if is_late {
            let is_deleted = |row: Origin| is_missing(row) && !audit.can_be_lost(row) && !saved.can_have_vanished(row);
            let count = keys.origins().filter(|row| is_deleted(*row)).count();
            if count > 0 {
                warn!(
                    "the lake deletes {count} rows whose records the topic lacks, because it can have missed their tombstones. \
                     If the broker has lost these records, export the rows from the previous snapshot before it expires"
                );
            }
            keys.delete_if(is_deleted, deletes);
        }

        saved.set_vanished(&Vec::from_iter(keys.origins().filter(|row| is_missing(*row))));
        let has_unchecked_rows = audit.has_unchecked_rows || keys.origins().any(is_lost);
        saved.may_lack_tombstones |= is_late && has_unchecked_rows;
        saved.audited_gaps = audit.progress.gaps;
        saved.audited_truncations = audit.progress.truncated_offsets;
    }

    /// Prepares the delete files of the next snapshot.
    fn write_deletes(&mut self, writer: &mut Writer) -> Result<()> {
        let (removed, added) = self.deletes.plan();
        writer.table.next_deletes.removed = removed;
        for slots in added {
            let encoded = positions::write_deletes(&self.deletes.by_path(&slots), writer.table.names.delete_file())?;
            let file = writer.add_encoded(encoded);
            self.deletes.store(file.path.clone(), slots);
            writer.table.next_deletes.added.push(file);
        }
        Ok(())
    }

    /// Prepares a snapshot in which rewritten files replace their inputs.
    pub fn replace(&mut self, rewrites: &[Merged], writer: &mut Writer) -> Result<()> {
        let mut moves = Moves::new();
        for Merged { inputs, kept, file, .. } in rewrites {
            let inputs = inputs.iter().zip(kept).map(|(input, kept)| (&*input.path, &**kept));
            moves.extend(self.deletes.replace(inputs, &file.path));
        }

        for (old, (new, rows)) in &moves {
            if self.unread.remove(old) && rows.iter().any(Option::is_some) {
                self.unread.insert(*new);
            }
        }
        self.keys.follow(&moves);
        self.write_deletes(writer)
    }
}

impl Maintained {
    /// A table follows the settings until it has rows.
    pub(super) fn apply_mode(&mut self, settings: &Settings) {
        let is_upsert = settings.wants_upsert(self.columns.has_rows.then_some(self.columns.is_upsert));
        let stores_after = is_upsert && settings.is_debezium && settings.format != Format::Raw;
        if !self.columns.has_rows {
            self.columns.is_upsert = is_upsert;
            self.columns.profile.stores_after = stores_after;
            self.upserts = if is_upsert { Some(self.upserts.take().unwrap_or_default()) } else { None };
        }

        let differs = (is_upsert, stores_after) != (self.columns.is_upsert, self.columns.profile.stores_after);
        // The table of a deleted topic has no settings.
        self.ignores_mode = differs && settings.is_enabled;
        self.has_new_properties |= self.save_mode();
    }

    fn set_pass(&mut self, pass: Pass) {
        if let Some(upserts) = &mut self.upserts {
            upserts.keys.pass = pass;
        }
    }

    /// Adds the snapshot with the staged rows and deletes.
    /// It precedes the merges, which can have dropped the rows that it replaces.
    pub(super) fn upsert(&mut self, progress: &Progress, now_ms: i64) -> Result<()> {
        let Some(upserts) = &mut self.upserts else { return Ok(()) };
        upserts.note_copies(progress);
        let table = &self.writer.table;
        upserts.saved.is_recreated |=
            table.files().next().is_some() && table.progress().lineage() != progress.lineage();

        if !self.staged.is_empty() || upserts.deletes.has_pending() {
            upserts.write_deletes(&mut self.writer)?;
            self.writer.change(|table| table.append(std::mem::take(&mut self.staged), progress.clone(), now_ms));
        }
        Ok(())
    }

    /// Updates the properties, and logs new warnings. Returns whether a property has changed.
    pub(super) fn save_mode(&mut self) -> bool {
        if let Some(Upserts { saved, keys, .. }) = &mut self.upserts {
            saved.truncation = keys.truncation;
            saved.has_tie = keys.has_tie;
        }

        let saved = self.upserts.as_ref().map(|upserts| &upserts.saved);
        let progress = self.writer.table.progress();
        let mut warnings = saved.map(|saved| saved.warnings(&progress)).unwrap_or_default();
        warnings.extend(skipped_warning(progress.skipped_offsets));
        warnings.extend(compacted_warning(progress.compacted_offsets));
        if saved.is_none() && !progress.losses.is_empty() {
            warnings.push(EARLIER_ROWS.to_owned());
        }
        if self.ignores_mode {
            warnings.push(format!("{FROZEN_MODE}. {REFILL}"));
        }
        if self.has_whole_events() {
            warnings.push(WHOLE_EVENTS.to_owned());
        }

        let is_skipping = progress.missed_offsets() > progress.accepted_offsets;
        let missed = if progress.has_missed_history {
            Some(format!("{REUSED}. {REFILL}"))
        } else if saved.is_some_and(|saved| saved.may_lack_tombstones || is_skipping) {
            Some(format!("{MISSED}. {REFILL}"))
        } else {
            None
        };
        for warning in warnings.iter().chain(&missed) {
            if self.columns.warned.insert(warning.clone()) {
                warn!("{warning}");
            }
        }

        let has_vanished = saved.is_some_and(|saved| !saved.vanished.is_empty() && !saved.is_vanishing_accepted);
        let losses = [
            progress.successor.as_ref().map(|_| LakeError::EarlierTopic.to_string()),
            missed.or(is_skipping.then(|| SKIPPED.to_owned())),
            has_vanished.then(|| VANISHED.to_owned()),
            self.has_lost_rows().then(|| LOST_ROWS.to_owned()),
        ];
        let losses = Vec::from_iter(losses.into_iter().flatten());
        let values = [
            (MODE, saved.map(|_| "upsert".to_owned())),
            (STATE, saved.map(|saved| json!(saved).to_string())),
            (WARNINGS, (!warnings.is_empty()).then(|| json!(warnings).to_string())),
            (INCOMPLETE_REASON, (!losses.is_empty()).then(|| losses.join(". Also, "))),
        ];

        let properties = &mut self.writer.table.metadata.properties;
        let mut has_changed = false;
        for (key, value) in values {
            has_changed |= properties.remove(key) != value;
            if let Some(value) = value {
                properties.insert(key.to_owned(), value);
            }
        }
        has_changed
    }

    /// An error table has no loss to accept. It counts truncations only to take the records with reused offsets.
    fn has_lost_rows(&self) -> bool {
        let settled = self.writer.table.metadata.properties.get(SETTLED_TRUNCATIONS).and_then(|it| it.parse().ok());
        self.kind == Kind::Records && self.writer.table.progress().truncated_offsets > settled.unwrap_or(0)
    }

    fn has_whole_events(&self) -> bool {
        let fields = &self.writer.table.metadata.schema().fields;
        let has_column = |name: &str| fields.iter().any(|field| field.name == name);
        let is_automatic = !self.columns.profile.stores_after && !self.columns.profile.keeps_envelopes;
        self.upserts.is_some() && is_automatic && ["op", "after", "source"].into_iter().all(has_column)
    }

    /// Retention deletes whole files, which have an arbitrary part of the keys in an upsert table.
    pub(super) fn outdated_files(&self, settings: &Settings, now_ms: i64) -> Vec<Arc<DataFile>> {
        if self.upserts.is_some() {
            return Vec::new();
        }
        self.writer.table.outdated_files(settings.retention_ms, now_ms)
    }
}

impl Tables {
    /// Commits that the table counts as complete despite its losses so far.
    pub async fn accept_losses(&mut self) -> Result<()> {
        if let Some(reason) = self.records.writer.table.metadata.properties.get(INCOMPLETE_REASON) {
            self.set_property(ACCEPTED_LOSS, reason.clone());
        }
        if let Some(Upserts { saved, .. }) = &mut self.records.upserts {
            saved.may_lack_tombstones = false;
            saved.is_vanishing_accepted = true;
        }

        let mut progress = self.progress();
        progress.accepted_offsets = progress.missed_offsets();
        progress.has_missed_history = false;
        self.set_property(SETTLED_TRUNCATIONS, progress.truncated_offsets.to_string());
        if let Some(successor) = progress.successor.take() {
            progress.accepted_successor = Some(successor);
        }
        self.commit(&progress, &Settings::default()).await
    }

    /// Reads the keys of a further file after a start. Returns whether the table can take rows.
    pub async fn load_keys(&mut self) -> Result<bool> {
        let Maintained { upserts: Some(upserts), writer, .. } = &mut self.records else { return Ok(true) };
        let Upserts { keys, deletes, unread, damaged, .. } = upserts;
        if keys.count() > self.shared.keys_max {
            return Err(LakeError::TooManyKeys(self.shared.keys_max));
        }
        let Some(&file) = unread.first() else { return Ok(true) };
        if let Some(path) = damaged {
            return Err(LakeError::Damaged(path.clone()));
        }

        let _permit = self.shared.conversions.acquire().await;
        let content = writer.read_file(deletes.path(file)).await;
        if matches!(content, Err(LakeError::Damaged(_))) {
            *damaged = Some(deletes.path(file).to_owned());
        }
        positions::read_keys(content?, |keyed, row| keys.resume(keyed, Slot { file, row }, deletes))?;
        unread.remove(&file);
        Ok(false)
    }

    /// Stages the rows of an audit whose keys the table lacks. `read` is the table's own cursor.
    /// The error table already has the records that fail.
    pub async fn replay(&mut self, mut rows: Vec<Row>, read: &Cursor, settings: &Settings) -> Result<()> {
        rows.retain(|row| row.record.offset < read.position(row.partition).offset);
        self.filter(&mut rows, &read.progress.topic_id);

        let _permit = self.shared.conversions.acquire().await;
        self.records.set_pass(Pass::Replay);
        let staged = self.records.stage(&mut rows, settings, self.errors.is_some()).await;
        self.records.set_pass(Pass::First);
        staged
    }

    /// Ends an audit, after the lake has read to the end of the topic again and has staged these records.
    /// Returns the next audit if the table can still lack a tombstone. Otherwise, the table is complete.
    pub fn settle(&mut self, done: Option<Audit>, progress: &Progress, settings: &Settings) -> Option<Audit> {
        let is_late = self.can_have_missed_tombstones(settings);
        let had_lost_rows = self.records.has_lost_rows();
        let upserts = self.records.upserts.as_mut()?;
        upserts.note_copies(progress);

        let done = done.filter(|done| !done.is_void(progress));
        if let Some(done) = &done {
            let has_gaps = upserts.saved.audited_gaps != progress.gaps;
            upserts.apply_audit(done, progress, is_late && has_gaps);
            self.records.has_new_properties = true;
        }

        let Upserts { keys, deletes, saved, .. } = upserts;
        let has_doubts = done.is_none() && !progress.unconfirmed.is_empty();
        let has_unconfirmed_rows = has_doubts && keys.origins().any(|row| row.is_in(&progress.unconfirmed));
        let lacks_offsets = !saved.vanished.is_empty() && saved.vanished_offsets.is_empty();
        let is_replay = saved.audited_truncations != progress.truncated_offsets;
        if is_replay {
            keys.forget_deletions(&progress.losses);
        }
        if is_replay || saved.audited_gaps != progress.gaps || has_unconfirmed_rows || lacks_offsets {
            return Some(Audit::new(keys, progress, is_replay));
        }

        if !saved.vanished.is_empty() && !keys.origins().any(|row| saved.can_have_vanished(row)) {
            saved.set_vanished(&[]);
            self.records.has_new_properties = true;
        }
        deletes.release_tombstones();
        keys.sweep(self.shared.keys_max, now_ms());
        if had_lost_rows && !keys.origins().any(|row| row.can_be_in(&progress.losses)) {
            self.set_property(SETTLED_TRUNCATIONS, progress.truncated_offsets.to_string());
            self.records.has_new_properties = true;
        }
        None
    }

    /// Whether a tombstone had the time to vanish since the table was last complete.
    fn can_have_missed_tombstones(&self, settings: &Settings) -> bool {
        let complete_ms = self.complete_as_of_ms();
        let is_late = complete_ms.is_none_or(|since_ms| now_ms() - since_ms >= settings.tombstone_retention_ms);
        settings.is_compacted && is_late
    }
}
