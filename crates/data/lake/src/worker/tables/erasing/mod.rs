//! Removes the rows of erasures from the snapshots of a topic's tables. `crate::erasures` deletes the old files later.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use tracing::info;

use super::{ERROR_ROWS, FINGERPRINTS, Maintained, Merges, Shared, Tables, now_ms};
use crate::error::{LakeError, Result};
use crate::iceberg::manifest::DataFile;
use crate::rows::Row;
use crate::rows::erasure::{ErasedRows, Erasure};
use crate::rows::file::FileWriter;
use crate::table::marks::{self, Mark};
use crate::table::names;
use crate::worker::merges::Merged;
use crate::writer::read_data_file;

/// A mark stays this long even if a broker does not list its erasure, because that broker can have old metadata.
const MARK_KEPT_MS: i64 = 24 * 60 * 60_000;

impl Tables {
    fn has_applied(&self, erasure: &Erasure) -> bool {
        self.records.marks.contains_key(&erasure.request.erasure_id.to_string())
    }

    /// With external maintenance, the lake can vouch only for a table that has never had rows.
    fn can_erase(&self) -> bool {
        self.records.is_own() || (!self.records.columns.has_rows && self.errors.is_none())
    }

    pub fn needs_erasing(&self) -> bool {
        self.can_erase() && !self.shared.erasures_of(&self.topic).iter().all(|erasure| self.has_applied(erasure))
    }

    /// Whether a new erasure names a key, so that its rows depend on the known losses.
    pub fn needs_losses(&self) -> bool {
        let has_key = |erasure: &Erasure| erasure.request.entries.iter().any(|entry| !entry.key_hash.is_zero());
        self.shared.erasures_of(&self.topic).iter().any(|erasure| !self.has_applied(erasure) && has_key(erasure))
    }

    /// Removes the rows that the lake read before the broker hid them.
    pub(super) fn filter(&self, rows: &mut Vec<Row>, topic_id: &str) {
        let erasures = self.shared.erasures_of(&self.topic);
        if erasures.is_empty() {
            return;
        }

        let mut starts = BTreeMap::new();
        for row in rows.iter() {
            let start = starts.entry(row.partition).or_insert(i64::MAX);
            *start = row.record.offset.min(*start);
        }

        let relevant = erasures.iter().filter(|it| it.reaches(&starts) && it.request.topic_id.to_string() == topic_id);
        let relevant = Vec::from_iter(relevant.map(|it| &**it));
        rows.retain(|row| !row.is_erased_by(&relevant));
    }

    /// Applies the new erasures. Call it only without staged rows. The tables stay usable after the error `Damaged`.
    pub async fn erase(&mut self) -> Result<()> {
        self.apply_erasures(None).await
    }

    /// Like [`erase`](Self::erase), if no reader has asked the leaders for lost records.
    /// Their rows can have any offset.
    pub async fn erase_without_reader(&mut self) -> Result<()> {
        let idle_ms = self.records.writer.changed_ms();
        self.apply_erasures(Some(idle_ms)).await
    }

    async fn apply_erasures(&mut self, idle_ms: Option<i64>) -> Result<()> {
        if !self.can_erase() {
            return Ok(());
        }

        let all = self.shared.erasures_of(&self.topic);
        let progress = self.progress();
        let new = Vec::from_iter(all.iter().filter(|erasure| !self.has_applied(erasure)).map(|it| &it.request));
        let ids = Vec::from_iter(new.iter().map(|request| request.erasure_id.to_string()));
        let rows_in = |table: &Maintained| {
            let mut erased = ErasedRows::default();
            for request in new.iter() {
                erased.add(request, &progress, &table.columns.profile, idle_ms);
            }
            erased
        };

        let listed: HashSet<String> = all.iter().map(|erasure| erasure.request.erasure_id.to_string()).collect();
        for table in self.errors.iter_mut().chain([&mut self.records]) {
            table.marks.retain(|id, mark| listed.contains(id) || mark.time_ms > now_ms() - MARK_KEPT_MS);
        }

        let mut fingerprints = self.fingerprints();
        fingerprints.forget_checksums();
        self.set_property(FINGERPRINTS, fingerprints.to_json());
        self.has_erased = true;

        // The marks of the topic's table come last, because they stand for both tables.
        if let Some(errors) = &mut self.errors {
            errors.erase(&rows_in(errors), &ids, &self.shared).await?;
        }
        if let Some(count) = self.changed_error_rows() {
            self.set_property(ERROR_ROWS, count.to_string());
        }
        self.records.erase(&rows_in(&self.records), &ids, &self.shared).await
    }
}

impl Maintained {
    async fn erase(&mut self, erased: &ErasedRows, ids: &[String], shared: &Shared) -> Result<()> {
        if ids.iter().all(|id| self.marks.contains_key(id)) {
            return Ok(());
        }

        let (affected, mut damage) = self.affected_files(erased, shared).await?;
        // The intact files lose their rows at once.
        if affected.is_empty()
            && let Some(error) = damage.take()
        {
            return Err(error);
        }

        // The deletion of the old files cannot tell the output of a running merge from the remains of a crash.
        self.merges = Merges::default();
        let mut rewritten = Vec::new();
        for input in &affected {
            let _permit = shared.small_merges.acquire().await;
            let content = read_data_file(&shared.store, &input.path).await?;
            let kept = erased.kept(&content)?;
            let (content, file) = FileWriter::filtered(&content, &kept)?.finish(self.writer.table.names.data_file())?;
            if file.rows > 0 {
                shared.store.put_throttled(&file.path, content).await?;
            }
            let kept = if self.upserts.is_some() { vec![kept] } else { Vec::new() };
            let file = DataFile { partition: input.partition, ..file };
            rewritten.push(Merged { inputs: vec![input.clone()], kept, file, misfits: Default::default() });
        }

        if !affected.is_empty()
            && let Some(upserts) = &mut self.upserts
        {
            upserts.replace(&rewritten, &mut self.writer)?;
        }
        let rewritten = rewritten.into_iter().map(|it| it.file).filter(|file| file.rows > 0).collect();
        self.writer.change(|table| table.erase(&affected, rewritten, now_ms()));
        self.writer.table.expire_history();

        info!(
            "erasures: {}, rewritten files: {}, in {}",
            ids.len(),
            affected.len(),
            self.writer.table.names.location()
        );
        // With a damaged file, the erasure gets no mark, so a later attempt repeats it.
        match damage {
            Some(error) => self.commit_columns(now_ms()).await.and(Err(error)),
            None => self.commit_erasure(ids, shared).await,
        }
    }

    /// Also returns the error of a damaged file that can have an erased row.
    async fn affected_files(
        &mut self,
        erased: &ErasedRows,
        shared: &Shared,
    ) -> Result<(Vec<Arc<DataFile>>, Option<LakeError>)> {
        let files = Vec::from_iter(self.writer.table.files().cloned());
        let mut affected = Vec::new();
        let mut damage = None;
        for file in files.iter().filter(|file| erased.can_be_in(file)) {
            let _permit = shared.small_merges.acquire().await;
            match read_data_file(&shared.store, &file.path).await {
                Err(error @ LakeError::Damaged(_)) => damage = Some(error),
                content => {
                    if erased.kept(&content?)?.contains(&false) {
                        affected.push(file.clone());
                    }
                }
            }
        }
        Ok((affected, damage))
    }

    /// The marks need a second commit: they allow the deletion of earlier versions, and a commit fails without its
    /// predecessor.
    async fn commit_erasure(&mut self, ids: &[String], shared: &Shared) -> Result<()> {
        let mut stored = shared.store.all_files(self.writer.table.names.location()).await?;
        self.commit_columns(now_ms()).await?;

        let version = self.writer.version().number;
        let data_files = stored.keys().filter(|it| it.ends_with(".parquet"));
        let used = self.writer.table.files().chain(self.writer.table.delete_files()).count();
        let mark = Mark { version, time_ms: now_ms(), needs_grace: data_files.count() > used };

        // Only the writer of a dropped table can have left files for a later version.
        stored.retain(|path, _| names::written_for(path) > Some(version));
        shared.store.delete_durably(stored.keys()).await?;

        self.marks.extend(ids.iter().map(|id| (id.clone(), mark)));
        marks::save(&self.marks, &mut self.writer.table.metadata);
        self.writer.commit(now_ms()).await
    }
}
