//! The runner's part of an erasure in an input.
//!
//! 1. When no broker serves the records any more, a new session computes the view again, and writes all its rows.
//! 2. It deletes the view's older records, and erases them. That erasure waits for the views on this view.
//! 3. When it is complete, the runner confirms the first erasure. After a restart, it begins again.

use std::collections::BTreeSet;

use client::erasure::new_id;
use client::{ClientError, Cluster};
use protocol::messages::{DescribedErasure, ErasurePlace};
use protocol::{TopicPartition, Uuid};

use super::Job;
use super::stop::Result;

/// The work for one erasure in one view.
struct Cleaning {
    view: String,
    erasure_id: Uuid,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq)]
enum Stage {
    /// With the id of the erasure in the view.
    Erasing(Uuid),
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
        self.add(view, erasure_ids, Stage::Done { is_covered: false });
    }

    /// Removes the records of a view below `start`, where all its rows begin.
    pub async fn erase(&mut self, cluster: &mut Cluster, view: &str, start: i64, erasure_ids: &[Uuid]) -> Result<()> {
        for deleted in cluster.delete_records(vec![(TopicPartition::new(view, 0), start)]).await?.into_values() {
            deleted?;
        }

        let own_id = new_id();
        cluster.erase_deleted_rows(own_id, view, start, &format!("erasure {} in an input", erasure_ids[0])).await?;
        self.add(view, erasure_ids, Stage::Erasing(own_id));
        Ok(())
    }

    /// Confirms what is complete. A later call repeats a failed request.
    pub async fn confirm(
        &mut self,
        cluster: &mut Cluster,
        erasures: &[DescribedErasure],
    ) -> std::result::Result<(), ClientError> {
        let find = |id| erasures.iter().find(|it| it.request.erasure_id == id);
        for Cleaning { view, erasure_id, stage } in &mut self.0 {
            if let Stage::Erasing(own_id) = *stage
                && let Some(own) = find(own_id).filter(|own| own.completed_ms >= 0)
            {
                let mut dependents = own.places.iter().flat_map(|place| &place.views);
                *stage = Stage::Done { is_covered: dependents.all(|it| it.state != ErasurePlace::NOT_CHECKED) };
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
pub fn is_applied(erasure: &DescribedErasure) -> bool {
    !erasure.places.iter().any(|place| place.node_id >= 0 && place.state == ErasurePlace::PENDING)
}
