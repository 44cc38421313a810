//! Runs merges on their own threads, so that they never delay a commit.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use tokio::runtime::Handle;
use tokio::sync::watch;
use tracing::warn;

use super::Shared;
use crate::error::{LakeError, Result};
use crate::iceberg::manifest::DataFile;
use crate::iceberg::partition::Partition;
use crate::rows::Misfits;
use crate::rows::evolution::Columns;
use crate::table::Table;
use crate::table::merging::{self, Merge};
use crate::upsert::deletes::Deletes;
use crate::writer;

const RETRY_AFTER: Duration = Duration::from_secs(60);
/// The number of partitions in which the files of a small size class merge at once.
const PARTITIONS_MAX: usize = 32;
/// A large merge adds this to the niceness of the process.
const LARGE_MERGE_NICENESS: i32 = 5;

/// A file that replaces other files.
pub struct Merged {
    pub inputs: Vec<Arc<DataFile>>,
    /// For an upsert table: whether the file has each row of each input.
    pub kept: Vec<Vec<bool>>,
    pub file: DataFile,
    /// The misfits of the columns that the merge has widened.
    pub misfits: Misfits,
}

/// The merges of a table, by size class and partition.
#[derive(Default)]
pub struct Merges {
    running: BTreeMap<(usize, Partition), JoinHandle<Result<Merged>>>,
    failed: BTreeMap<(usize, Partition), Instant>,
    /// The paths of files that no merge can read.
    damaged: HashSet<String>,
    is_cancelled: watch::Sender<bool>,
}

/// A merge that outlived its table's writer could store an erased row after the confirmation.
impl Drop for Merges {
    fn drop(&mut self) {
        self.is_cancelled.send_replace(true);
        for thread in std::mem::take(&mut self.running).into_values() {
            drop(thread.join());
        }
    }
}

impl Merges {
    /// Lets the process end without waiting for the merges.
    pub fn detach(&mut self) {
        self.running.clear();
    }

    /// Starts the merges that are due.
    pub fn start(
        &mut self,
        table: &mut Table,
        columns: &Columns,
        deletes: Option<&Deletes>,
        shared: &Arc<Shared>,
    ) -> Result<()> {
        self.failed.retain(|_, since| since.elapsed() < RETRY_AFTER);
        let intact = || table.files().filter(|file| !self.damaged.contains(&file.path));
        let mut merges = merging::plan(intact(), columns.needs_rewrite());
        // These come last, so that constant updates do not keep small files from merging.
        merges.extend(deletes.iter().flat_map(|it| merging::plan(intact(), |file| it.needs_rewrite(&file.path))));

        for merge in merges {
            let key = (merge.class, merge.partition);
            let running_max = if merge.is_large() { 1 } else { PARTITIONS_MAX };
            let has_room = self.running.keys().filter(|(class, _)| *class == merge.class).count() < running_max;
            if has_room && !self.running.contains_key(&key) && !self.failed.contains_key(&key) {
                let kept = merge.inputs.iter().filter_map(|input| Some(deletes?.kept(&input.path))).collect();
                let thread = spawn(merge, kept, table, columns, shared.clone(), self.is_cancelled.subscribe())?;
                self.running.insert(key, thread);
            }
        }
        Ok(())
    }

    pub fn is_running(&self) -> bool {
        !self.running.is_empty()
    }

    pub fn has_finished(&self) -> bool {
        self.running.values().any(JoinHandle::is_finished)
    }

    pub fn take_finished(&mut self) -> Vec<Merged> {
        let mut finished = Vec::new();
        for (key, thread) in self.running.extract_if(.., |_, thread| thread.is_finished()) {
            match thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)) {
                Ok(merged) => finished.push(merged),
                Err(ref error @ LakeError::Damaged(ref path)) => {
                    warn!("{error}");
                    self.damaged.insert(path.clone());
                }
                Err(error) => {
                    warn!("cannot merge or rewrite files, and will try again in a minute: {error}");
                    self.failed.insert(key, Instant::now());
                }
            }
        }
        finished
    }
}

fn spawn(
    merge: Merge,
    kept: Vec<Vec<bool>>,
    table: &mut Table,
    columns: &Columns,
    shared: Arc<Shared>,
    mut is_cancelled: watch::Receiver<bool>,
) -> Result<JoinHandle<Result<Merged>>> {
    let schema = table.metadata.schema().clone();
    let path = table.names.data_file();
    let runtime = Handle::current();
    let columns = columns.clone();

    let run = async move {
        if merge.is_large() {
            // No query waits for a large merge.
            host::os::lower_thread_priority(LARGE_MERGE_NICENESS);
        }

        let permits = if merge.is_large() { &shared.large_merges } else { &shared.small_merges };
        let _permit = tokio::select! {
            permit = permits.acquire() => permit,
            _ = is_cancelled.changed() => return Err(LakeError::Cancelled),
        };

        let (file, misfits) =
            writer::merge(&shared.store, &schema, &columns, &merge.inputs, &kept, path, || *is_cancelled.borrow())
                .await?;
        Ok(Merged { inputs: merge.inputs, kept, file: DataFile { partition: merge.partition, ..file }, misfits })
    };
    Ok(thread::Builder::new().name("merge".into()).spawn(move || runtime.block_on(run))?)
}
