//! The recent changes of the cluster, for the console.
//!
//! | source | contents | kept |
//! |---|---|---|
//! | the metadata log (`history`) | topics, partition counts, settings and brokers, with their times | as long as the log |
//! | each broker's `notes` | the authors of those changes; resets, deletions and joins | in memory |
//!
//! A broker reads the log and asks the other brokers only when a viewer requests the list.

mod access;
mod event;
mod groups;
mod history;
mod notes;
mod requests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt, Shared, join_all};
use host::threads::Mutex;
use host::{Clock, Host};
use protocol::messages::{ReadChangesRequest, ReadChangesResponse};
use protocol::{ErrorCode, Principal};
use quorum::{Quorum, QuorumError};
use tokio::time::timeout;

pub use event::{Change, Changes, Event, SettingOwner};
pub(crate) use groups::{PossibleReset, note_join};
pub(crate) use requests::is_noted;

use crate::Broker;
use crate::monitoring::json_of;
use history::{History, Logged};
use notes::Notes;

const CHANGES_MAX: usize = 1000;
/// Longer values and names of clients are cut.
const TEXT_BYTES_MAX: usize = 256;
/// The time for another broker's response. A page waits this long only if no page has asked within [`RECENT`].
const ASK_TIMEOUT: Duration = Duration::from_secs(1);
/// The time that other pages wait, so that a broker that hangs does not slow each of them.
const WAIT_MAX: Duration = Duration::from_millis(50);
const RECENT: Duration = Duration::from_secs(60);

/// The notes of this broker, and its copy of the other sources.
pub(crate) struct ChangeLog {
    clock: Arc<dyn Clock>,
    notes: Mutex<Notes>,
    /// The fingerprints of the groups and applications that have a note.
    applications: Mutex<BTreeSet<[u32; 2]>>,
    /// A blocking thread holds this lock while it reads the metadata log.
    history: Mutex<Option<History>>,
    sources: Mutex<Sources>,
}

#[derive(Default)]
struct Sources {
    /// The changes in the metadata log and their start. `None` before the log was read.
    logged: Option<(Arc<[Logged]>, Option<i64>)>,
    /// The last notes of each other broker.
    others: BTreeMap<i32, Arc<Notes>>,
    /// The brokers that have answered their last request.
    answering: BTreeSet<i32>,
    /// The updates in progress, by node id. The id of this broker stands for the metadata log.
    updates: BTreeMap<i32, Shared<BoxFuture<'static, ()>>>,
    /// The start of the last updates, on the monotonic clock.
    asked_at: Option<Duration>,
}

impl ChangeLog {
    pub(crate) fn new(host: &Host) -> Arc<ChangeLog> {
        Arc::new(ChangeLog {
            clock: Arc::clone(&host.clock),
            // The versions of a restarted broker must differ from those that other brokers remember.
            notes: Mutex::new(Notes::new(host.random.next_u64())),
            applications: Mutex::default(),
            history: Mutex::default(),
            sources: Mutex::default(),
        })
    }

    /// Starts the updates that do not run yet, and waits for a short time.
    async fn update(self: &Arc<Self>, broker: &Arc<Broker>, node_ids: &[i32]) {
        let (updates, is_recent) = {
            let mut sources = self.sources.lock();
            let now = self.clock.monotonic();
            sources.others.retain(|id, _| node_ids.contains(id));
            let start = |id: &i32| sources.updates.entry(*id).or_insert_with(|| self.start_update(broker, *id)).clone();
            let updates: Vec<_> = node_ids.iter().map(start).collect();
            (updates, sources.asked_at.replace(now).is_some_and(|before| now.saturating_sub(before) < RECENT))
        };
        let _ = timeout(if is_recent { WAIT_MAX } else { ASK_TIMEOUT }, join_all(updates)).await;
    }

    fn start_update(self: &Arc<Self>, broker: &Arc<Broker>, node_id: i32) -> Shared<BoxFuture<'static, ()>> {
        let log = Arc::clone(self);
        let broker = Arc::clone(broker);
        let task = tokio::spawn(async move {
            if node_id == broker.node.id {
                let log = Arc::clone(&log);
                let _ = tasks::spawn_blocking(move || log.read_metadata(&broker.node.quorum)).await;
            } else {
                log.ask(&broker, node_id).await;
            }
            log.sources.lock().updates.remove(&node_id);
        });
        task.map(drop).boxed().shared()
    }

    fn read_metadata(&self, quorum: &Quorum) {
        let mut history = self.history.lock();
        if let Err(error) = catch_up(&mut history, quorum) {
            // Retention can delete a file at any time. The next update then starts from a newer snapshot.
            tracing::debug!(%error, "cannot read the changes in the metadata log");
        }
        let logged = history.as_ref().map(|history| (history.changes.iter().cloned().collect(), history.since_ms));
        self.sources.lock().logged = logged;
    }

    async fn ask(&self, broker: &Broker, node_id: i32) {
        let known = self.sources.lock().others.get(&node_id).cloned();
        let known_version = known.as_ref().map_or(0, |notes| notes.version.cast_signed());
        let request = ReadChangesRequest { sender: broker.node.proof(), known_version };
        let notes = match broker.node.ask_node(node_id, &request, ASK_TIMEOUT).await {
            Ok(response) if response.json.is_empty() => known,
            Ok(response) => serde_json::from_slice(&response.json).ok(),
            Err(_) => None,
        };
        let mut sources = self.sources.lock();
        sources.answering.remove(&node_id);
        if let Some(notes) = notes {
            sources.answering.insert(node_id);
            sources.others.insert(node_id, notes);
        }
    }
}

fn catch_up(history: &mut Option<History>, quorum: &Quorum) -> Result<(), QuorumError> {
    let history = match history.take_if(|known| known.end_offset >= quorum.log().local_log_start_offset()) {
        Some(known) => history.insert(known),
        None => quorum.oldest_state().map(|(offset, records)| history.insert(History::at(offset, records)))?,
    };

    let end_offset = quorum.high_watermark();
    while history.end_offset < end_offset {
        let batches = quorum.past_batches(history.end_offset)?;
        if batches.is_empty() {
            break;
        }
        for batch in batches {
            history.add(batch);
        }
    }
    Ok(())
}

/// Returns the changes of all brokers, for a viewer with all permissions.
pub(crate) async fn of_cluster(broker: &Arc<Broker>) -> Changes {
    let Some(log) = &broker.monitoring.changes else { return Changes::default() };
    let mut node_ids: Vec<i32> = broker.node.published().image.cluster.brokers().map(|known| known.broker_id).collect();
    node_ids.retain(|id| *id != broker.node.id);
    log.update(broker, &[&node_ids[..], &[broker.node.id]].concat()).await;
    let own = log.notes.lock().clone();

    let (logged, others) = {
        let sources = log.sources.lock();
        node_ids.retain(|id| !sources.answering.contains(id));
        (sources.logged.clone(), sources.others.clone())
    };

    let is_loading = logged.is_none();
    let (logged, mut since_ms) = logged.unwrap_or_default();
    let mut list = notes::merge(&logged, &others.values().map(Arc::as_ref).chain([&own]).collect::<Vec<_>>());
    if list.len() > CHANGES_MAX {
        list.truncate(CHANGES_MAX);
        since_ms = since_ms.max(list.last().map(|oldest| oldest.time_ms));
    }
    Changes { list, since_ms, silent_brokers: node_ids, is_loading }
}

/// Returns the notes of this broker as JSON for another broker. Empty if they still have the version that it knows.
pub(crate) fn notes_after(broker: &Broker, request: ReadChangesRequest) -> Result<ReadChangesResponse, ErrorCode> {
    let notes = broker.monitoring.changes.as_ref().ok_or(ErrorCode::UnsupportedVersion)?.notes.lock();
    if notes.version.cast_signed() == request.known_version {
        return Ok(ReadChangesResponse::default());
    }
    Ok(ReadChangesResponse { error_code: 0, json: json_of(&*notes)? })
}

/// Returns `None` for a client without a login.
fn author_name(principal: &str) -> Option<String> {
    (principal != Principal::anonymous().as_str()).then(|| shortened(principal))
}

fn shortened(text: &str) -> String {
    let end = text.floor_char_boundary(TEXT_BYTES_MAX);
    if end < text.len() { format!("{}…", &text[..end]) } else { text.to_owned() }
}

#[cfg(test)]
mod tests;
