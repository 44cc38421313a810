//! The runner's part of an erasure in an input.
//!
//! 1. When no broker serves the records any more, a new session computes the view again, and writes all its rows.
//!    Totals whose input lacks other records only lose the row of the erased key.
//! 2. It deletes the view's older records, and erases them. That erasure waits for the views on this view.
//! 3. When it is complete, the runner confirms the first erasure. After a restart, it begins again.
//!
//! An erasure in totals themselves also gets step 2, because it covers only the records that its search has found.
//! The runner can have merged the erased total into later ones.

use std::collections::{BTreeMap, BTreeSet};

use client::erasure::new_id;
use client::{ClientError, Cluster};
use protocol::messages::{DescribedErasure, ErasurePlace};
use protocol::records::{UNSEEN, key_hash};
use protocol::{TopicPartition, Uuid};
use serde::{Deserialize, Serialize};

use super::Job;
use super::stop::{Result, Stop};
use super::store::Output;

/// What the state of a view says about erasures.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Erased {
    /// The time of the newest erasure in the view that its rows reflect.
    erased_ms: i64,
    /// The time of the newest erasure in the input whose key the totals have lost. A restart must not drop it again.
    given_up_ms: i64,
    /// The view's end when its rows were last computed from nothing. No row continues an earlier record.
    pub computed_from: i64,
    /// An erasure whose data the view's older records can still have.
    pub unfinished: Option<Uuid>,
}

impl Erased {
    /// Notes that the rows now reflect these erasures. They are computed again for those that are `due`.
    pub fn advance(&mut self, view: &str, erasures: &[DescribedErasure], due: &[Uuid]) {
        let times = erasures.iter().filter(|it| is_in(it, view)).map(|it| it.request.time_ms);
        self.erased_ms = times.fold(self.erased_ms, i64::max);
        self.unfinished = due.first().copied().or(self.unfinished);
    }
}

/// The work for one erasure in one view.
struct Cleaning {
    view: String,
    erasure_id: Uuid,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq)]
enum Stage {
    /// The totals cannot be computed again, and the next session keeps them.
    GivenUp,
    /// The runner's own erasure in the view is pending.
    Erasing {
        own_id: Uuid,
        is_covered: bool,
    },
    Done {
        is_covered: bool,
    },
    Confirmed,
}

/// The erasures that this process has handled. They outlive its sessions.
#[derive(Default)]
pub struct Cleanings(Vec<Cleaning>);

impl Cleanings {
    /// Returns the erasures for which a view must be computed again now.
    pub fn due(&self, view: &str, erasures: &[DescribedErasure]) -> Vec<Uuid> {
        let ids = erasures.iter().filter(|it| is_applied(it) && awaits(it, view)).map(|it| it.request.erasure_id);
        ids.filter(|id| !self.0.iter().any(|it| it.view == view && it.erasure_id == *id)).collect()
    }

    /// Notes that totals keep what they have derived from the erased records.
    pub fn give_up(&mut self, view: &str, erasure_ids: &[Uuid]) {
        self.add(view, erasure_ids, Stage::GivenUp);
    }

    /// Returns these erasures, until the view's older records are erased.
    pub fn given_up(&self, view: &str) -> Vec<Uuid> {
        self.0.iter().filter(|it| it.view == view && it.stage == Stage::GivenUp).map(|it| it.erasure_id).collect()
    }

    /// Lets the erasures that were `due` or given up wait for the runner's own erasure in the view.
    pub fn await_erasure(&mut self, view: &str, due: &[Uuid], own_id: Uuid) {
        for cleaning in self.0.iter_mut().filter(|it| it.view == view && it.stage == Stage::GivenUp) {
            cleaning.stage = Stage::Erasing { own_id, is_covered: false };
        }
        self.add(view, due, Stage::Erasing { own_id, is_covered: true });
    }

    /// Confirms what is complete. A later call repeats a failed request.
    pub async fn confirm(
        &mut self,
        cluster: &mut Cluster,
        erasures: &[DescribedErasure],
    ) -> std::result::Result<(), ClientError> {
        let find = |id| erasures.iter().find(|it| it.request.erasure_id == id);
        for Cleaning { view, erasure_id, stage } in &mut self.0 {
            if let Stage::Erasing { own_id, is_covered } = *stage
                && let Some(own) = find(own_id).filter(|own| own.completed_ms >= 0)
            {
                let mut dependents = own.places.iter().flat_map(|place| &place.views);
                let are_covered = dependents.all(|it| it.state != ErasurePlace::NOT_CHECKED);
                *stage = Stage::Done { is_covered: is_covered && are_covered };
            }
            if let Stage::Done { is_covered } = *stage
                && find(*erasure_id).is_some_and(|erasure| awaits(erasure, view))
            {
                cluster.confirm_view(*erasure_id, view, is_covered).await?;
                *stage = Stage::Confirmed;
            }
        }
        Ok(())
    }

    fn add(&mut self, view: &str, erasure_ids: &[Uuid], stage: Stage) {
        self.0.extend(erasure_ids.iter().map(|&erasure_id| Cleaning { view: view.to_owned(), erasure_id, stage }));
    }
}

/// Removes the records of a view below `start`, where all its rows begin. Returns the id of that erasure.
pub async fn erase_below(cluster: &mut Cluster, view: &str, start: i64, cause: Uuid) -> Result<Uuid> {
    for deleted in cluster.delete_records(vec![(TopicPartition::new(view, 0), start)]).await?.into_values() {
        deleted?;
    }

    let own_id = new_id();
    cluster.erase_deleted_rows(own_id, view, start, &format!("follows erasure {cause}")).await?;
    Ok(own_id)
}

/// Removes each row that continues an erased total, and the row of each key whose erasure in the input is `given_up`.
/// The search for that key can have preceded the row.
pub fn drop_erased_totals(output: &mut Output, erasures: &[DescribedErasure], given_up: &[Uuid]) -> Result<()> {
    // By the id of the topic, on which a hash depends.
    let mut hashes = BTreeMap::<Uuid, BTreeSet<Uuid>>::new();
    let given_up_ms = output.erased.given_up_ms;
    for erasure in erasures {
        let request = &erasure.request;
        // An empty view can find the receipts of a deleted topic with its name.
        let is_own = output.end > 0 && is_new_in(erasure, output);
        if !is_own && !given_up.contains(&request.erasure_id) {
            continue;
        }
        if is_own && erasure.hides_key_hashes {
            return Err(Stop::failed("cannot learn which of its totals were erased. Grant Alter on the view"));
        }

        for entry in request.entries.iter() {
            // Only the search for a key also covers records that it has not seen.
            let is_of_key = entry.timestamp == UNSEEN;
            let is_of_total = !is_of_key && entry.offset >= output.erased.computed_from;
            if (is_own && is_of_total) || (!is_own && is_of_key && request.time_ms > given_up_ms) {
                hashes.entry(request.topic_id).or_default().insert(entry.key_hash);
            }
        }
        if !is_own {
            output.erased.given_up_ms = output.erased.given_up_ms.max(request.time_ms);
        }
        output.erased.unfinished = Some(request.erasure_id);
    }

    let is_erased = |key: &&String| hashes.iter().any(|(id, hashes)| hashes.contains(&key_hash(*id, key.as_bytes())));
    for key in Vec::from_iter(output.rows.keys().filter(is_erased).cloned()) {
        output.remove(key);
    }
    Ok(())
}

/// Whether a view has an erasure that its rows do not reflect yet.
pub fn has_erased_rows(output: &Output, erasures: &[DescribedErasure]) -> bool {
    erasures.iter().any(|erasure| is_new_in(erasure, output))
}

fn is_new_in(erasure: &DescribedErasure, output: &Output) -> bool {
    is_in(erasure, &output.name) && erasure.request.time_ms > output.erased.erased_ms
}

/// Returns the erasures after which the records in a session's memory are outdated.
pub fn outdating(job: &Job, erasures: &[DescribedErasure]) -> BTreeSet<Uuid> {
    let concerns = |erasure: &DescribedErasure| {
        let is_in = |topic: &str| is_in(erasure, topic);
        job.views
            .iter()
            .any(|view| awaits(erasure, &view.name) || is_in(&view.name) || job.local_inputs(view).any(is_in))
    };
    erasures.iter().filter(|it| is_applied(it) && concerns(it)).map(|it| it.request.erasure_id).collect()
}

/// Whether an erasure removes records that a topic still has. The runner's own erasures do not.
pub fn is_in(erasure: &DescribedErasure, topic: &str) -> bool {
    erasure.request.topic_name == topic && erasure.record_count > 0
}

pub fn awaits(erasure: &DescribedErasure, view: &str) -> bool {
    erasure.places.iter().any(|place| place.awaits_view(view))
}

/// Whether no broker serves the records.
fn is_applied(erasure: &DescribedErasure) -> bool {
    !erasure.places.iter().any(|place| place.node_id >= 0 && place.state == ErasurePlace::PENDING)
}
