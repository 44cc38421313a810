//! Moves the start offsets in a deleted topic to its kept copy, because no restore point has those of the last minute.
//!
//! A share coordinator keeps them until the store has them, so its successor finishes an interrupted move.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use coordinator::share_state::{Request, ShareCoordinatorState};
use metadata::Image;
use protocol::Uuid;
use protocol::messages::{TierGroup, TierGroupOffset, TierGroups};
use tier::Folder;

use super::coordinators::ShareStates;
use crate::coordinators::groups::kept_offsets;
use crate::node::internal_topics::SHARE_GROUP_STATE;
use crate::node::{Node, Phase, Retry, long_work};
use crate::partitions::tier::Tier;

const RETRY: Retry = Retry::after(Duration::from_secs(1));
/// A restore can follow the deletion at once, so this pause between two looks at the metadata is short.
const PAUSE: Duration = Duration::from_millis(20);

/// The coordinators can have new start offsets to move only after these facts have changed.
#[derive(Default, PartialEq, Eq)]
struct Work {
    /// The topic ids and generations of the deleted topics.
    copies: BTreeSet<(Uuid, i64)>,
    /// The partitions of `__share_group_state` that this broker leads, with their leader epochs.
    led: Vec<(i32, i32)>,
}

impl Work {
    fn of(image: &Image, node_id: i32) -> Work {
        let Some(topic) = image.topics.by_name(SHARE_GROUP_STATE) else { return Work::default() };
        let copies = BTreeSet::from_iter(image.deleted_with_copy().map(|it| (it.topic_id, it.generation)));
        if copies.is_empty() {
            return Work::default();
        }

        let led = topic.partitions().filter(|(_, it)| it.leading_broker() == Some(node_id));
        Work { copies, led: led.map(|(number, it)| (number, it.leader_epoch)).collect() }
    }
}

/// Starts the job. Without kept copies, it has no timer.
pub(super) fn start(node: &Arc<Node>, tier: &Arc<Tier>, share_states: &Arc<ShareStates>) {
    let mover = Mover { node: Arc::clone(node), tier: Arc::clone(tier), share_states: Arc::clone(share_states) };
    node.scheduler.spawn("kept-start-offsets", Phase::Broker, mover.run());
}

/// Returns a group for each start offset.
pub(crate) fn start_offsets(state: &ShareCoordinatorState) -> impl Iterator<Item = TierGroup> {
    state.start_offsets().map(|(key, offset)| TierGroup {
        group_id: key.group_id.to_string(),
        offsets: vec![TierGroupOffset {
            topic_id: key.topic_id,
            partition: key.partition,
            offset,
            ..Default::default()
        }],
    })
}

fn start_offsets_by_topic(state: &ShareCoordinatorState) -> BTreeMap<Uuid, Vec<TierGroup>> {
    let mut by_topic = BTreeMap::<Uuid, Vec<TierGroup>>::new();
    for group in start_offsets(state) {
        by_topic.entry(group.offsets[0].topic_id).or_default().push(group);
    }
    by_topic
}

struct Mover {
    node: Arc<Node>,
    tier: Arc<Tier>,
    share_states: Arc<ShareStates>,
}

impl Mover {
    async fn run(self) {
        let mut published = self.node.published.clone();
        let mut finished = Work::default();
        loop {
            let work = Work::of(&published.get().image, self.node.id);
            if work != finished {
                let mut has_moved_all = true;
                for &(number, _) in &work.led {
                    has_moved_all &= self.move_from(number, &work.copies).await;
                }
                if !has_moved_all {
                    RETRY.wait().await;
                    continue;
                }
            }

            finished = work;
            if !finished.copies.is_empty() {
                tokio::time::sleep(PAUSE).await;
            }
            let Ok(()) = published.changed().await else { return };
        }
    }

    /// Returns false if the coordinator of this partition is loading, or the store has failed.
    async fn move_from(&self, number: i32, copies: &BTreeSet<(Uuid, i64)>) -> bool {
        let node = &self.node;
        let Some(state) = self.share_states.peek(number, |state, _| Some(state.clone())) else { return false };
        let Some(state) = state else { return true };
        let by_topic = long_work::run_blocking(|| start_offsets_by_topic(&state));

        let mut stored_ids = Vec::new();
        for &(topic_id, generation) in copies {
            let Some(groups) = by_topic.get(&topic_id) else { continue };
            let folder = Folder::of_kept_start_offsets(&node.cluster_id, topic_id, generation);
            let kept = TierGroups { time_ms: node.host.clock.now_ms(), groups: groups.clone() };
            if let Err(error) = kept_offsets::store_once(node, &folder, format!("state-{number}"), &kept).await {
                self.tier.report(node, &folder, &error.into());
                return false;
            }
            stored_ids.push(topic_id);
        }

        if !stored_ids.is_empty() {
            // After a failure, the state stays until the copy ends.
            let _ = self.share_states.request_in_partition(number, Request::StartOffsetsStored(stored_ids)).await;
        }
        true
    }
}
