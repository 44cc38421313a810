//! A simulated object store. It fails, hangs, completes changes late, and lets a fault hit a node between two of its
//! steps.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use host::sim::SeededRandom;
use host::threads::uptime;
use store::{ListedObject, Store, StoreError, Upload, async_trait};
use tokio::time::sleep;
use tracing::debug;

use super::CLIENTS;
use super::features::any_of;

const TIMEOUT: Duration = Duration::from_secs(3);
/// Longer than a turn, after which the simulation begins the fault of a trap.
const TRAP_WAIT: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Outage {
    Fails,
    Hangs,
    Slow,
    /// A change succeeds, but its call fails.
    LosesResponses,
    /// A call fails, and its change happens seconds later.
    Late,
    /// The calls succeed in an empty mount point, which the volume hides later.
    Unmounted,
}

#[derive(Clone, Copy, Debug)]
pub enum Trap {
    /// Stops a call after this number of steps. The start and the end of each call are steps.
    AfterSteps(u64),
    /// Springs this long after the next manifest, so before, during or after its commit.
    AfterManifest(Duration),
    Sprung(Duration),
}

/// A key with its new content, or `None` for a deletion.
type Change = (String, Option<Bytes>);

#[derive(Default)]
pub struct State {
    pub objects: BTreeMap<String, Bytes>,
    /// Also has the deleted objects, because the checks learn of a commit after a delay.
    pub written: BTreeMap<String, Bytes>,
    /// The keys of the writes that have completed late.
    pub written_late: BTreeSet<String>,
    pub pending: Vec<(Duration, Change)>,
    /// By node: the outage, its end, and the number of calls of which it hits one.
    pub outages: BTreeMap<i32, (Outage, Duration, u64)>,
    pub traps: BTreeMap<i32, Trap>,
    /// The nodes that have sent a request.
    pub users: BTreeSet<i32>,
    pub has_range_read: bool,
    mount_point: Option<Box<State>>,
}

impl State {
    pub fn complete_late_changes(&mut self) {
        for (_, change) in Vec::from_iter(self.pending.extract_if(.., |(at, _)| *at <= uptime())) {
            debug!(key = change.0, "the store completes a change late");
            self.written_late.extend(change.1.is_some().then(|| change.0.clone()));
            self.apply(change);
        }
    }

    fn visible(&mut self, outage: Option<Outage>) -> &mut State {
        if outage == Some(Outage::Unmounted) { self.mount_point.get_or_insert_default() } else { self }
    }

    pub fn apply(&mut self, (key, content): Change) {
        let Some(content) = content else { return drop(self.objects.remove(&key)) };
        let is_same = self.written.insert(key.clone(), content.clone()).is_none_or(|old| old == content);
        assert!(is_same || key.rsplit('/').next().and_then(tier::number_of).is_none(), "the object {key} changes");
        self.objects.insert(key, content);
    }

    /// Returns the objects below a folder, with their paths in it.
    pub fn below(&self, folder: &str) -> impl Iterator<Item = (&String, &str, &Bytes)> + use<'_> {
        let prefix = if folder.is_empty() { String::new() } else { format!("{}/", folder.trim_end_matches('/')) };
        let later = self.objects.range(prefix.clone()..);
        later.map_while(move |(key, content)| Some((key, key.strip_prefix(&prefix)?, content)))
    }

    /// Returns whether the node's trap springs at this step.
    fn step(&mut self, node: i32) -> bool {
        let Some(&Trap::AfterSteps(left)) = self.traps.get(&node) else { return false };
        self.traps.insert(node, left.checked_sub(1).map_or(Trap::Sprung(Duration::ZERO), Trap::AfterSteps));
        left == 0
    }
}

/// No thread waits while it holds the lock, so the schedule need not know it.
#[derive(Clone, Default)]
pub struct Bucket(Arc<Mutex<State>>);

impl Bucket {
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no check has failed")
    }

    /// Returns a client without latency, for a store that no node uses.
    pub fn operator(&self) -> Arc<dyn Store> {
        Arc::new(Client {
            bucket: self.clone(),
            node: CLIENTS,
            latency_ms_max: 1,
            random: Arc::new(SeededRandom::new(0)),
        })
    }

    pub fn client(&self, node: i32, seed: u64) -> Arc<dyn Store> {
        let random = Arc::new(SeededRandom::new(seed));
        Arc::new(Client { bucket: self.clone(), node, latency_ms_max: any_of(&random, &[2, 10, 40]), random })
    }
}

#[derive(Clone)]
struct Client {
    bucket: Bucket,
    node: i32,
    latency_ms_max: u64,
    random: Arc<SeededRandom>,
}

impl Client {
    async fn call<T>(
        &self,
        key: &str,
        changes: Vec<Change>,
        read: impl FnOnce(&mut State) -> T,
    ) -> Result<T, StoreError> {
        let outage = self.outage();
        self.travel(outage).await;
        self.bucket.state().users.insert(self.node);
        for change in changes {
            self.change(change, outage);
        }
        let result = read(self.bucket.state().visible(outage));
        self.travel(outage).await;
        match outage {
            None | Some(Outage::Slow) => Ok(result),
            // A mount fails the running calls.
            Some(Outage::Unmounted) if self.outage() == outage => Ok(result),
            Some(Outage::Hangs) => {
                sleep(TIMEOUT).await;
                Err(StoreError::TimedOut(key.into()))
            }
            Some(outage) => Err(StoreError::Failed(format!("{outage:?} at {key}"))),
        }
    }

    fn outage(&self) -> Option<Outage> {
        let outage = self.bucket.state().outages.get(&self.node).copied();
        let outage = outage.filter(|(_, until, one_in)| uptime() < *until && self.random.below(*one_in) == 0);
        outage.map(|(outage, ..)| outage)
    }

    fn change(&self, change: Change, outage: Option<Outage>) {
        if self.node != CLIENTS {
            debug!(key = change.0, bytes = change.1.as_ref().map(Bytes::len), ?outage, "the store receives a change");
        }
        let mut state = self.bucket.state();
        match outage {
            Some(Outage::Fails | Outage::Hangs) => {}
            Some(Outage::Late) => state.pending.push((uptime() + self.duration(4_000), change)),
            _ => state.visible(outage).apply(change),
        }
    }

    async fn travel(&self, outage: Option<Outage>) {
        if self.node == CLIENTS {
            return;
        }
        let latency = self.duration(if outage == Some(Outage::Slow) { 1_500 } else { self.latency_ms_max });
        let is_trapped = self.bucket.state().step(self.node);
        sleep(if is_trapped { TRAP_WAIT } else { latency }).await;
    }

    fn duration(&self, ms_max: u64) -> Duration {
        Duration::from_millis(self.random.below(ms_max))
    }
}

#[async_trait]
impl Store for Client {
    async fn get(&self, key: &str) -> Result<Bytes, StoreError> {
        let content = self.call(key, Vec::new(), |state| state.objects.get(key).cloned()).await?;
        content.ok_or_else(|| StoreError::NotFound(key.into()))
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        let content = self.get(key).await?;
        // A read of one byte only checks that a manifest exists.
        self.bucket.state().has_range_read |= range.end > 1;
        Ok(content.slice(range.start as usize..range.end as usize))
    }

    async fn put(&self, key: &str, content: Bytes) -> Result<(), StoreError> {
        self.call(key, vec![(key.into(), Some(content))], |_| ()).await?;
        let traps = &mut self.bucket.state().traps;
        if let Some(&Trap::AfterManifest(delay)) = traps.get(&self.node).filter(|_| key.ends_with(".manifest")) {
            traps.insert(self.node, Trap::Sprung(uptime() + delay));
        }
        Ok(())
    }

    async fn upload(&self, key: &str) -> Result<Box<dyn Upload>, StoreError> {
        Ok(Box::new(Parts { client: self.clone(), key: key.into(), parts: Vec::new() }))
    }

    async fn list(&self, prefix: &str) -> Result<Vec<ListedObject>, StoreError> {
        let listed =
            |(key, _, content): (&String, &str, &Bytes)| ListedObject { key: key.clone(), bytes: content.len() as u64 };
        self.call(prefix, Vec::new(), |state| state.below(prefix).map(listed).collect()).await
    }

    async fn folders(&self, prefix: &str) -> Result<Vec<String>, StoreError> {
        let names = |state: &mut State| {
            BTreeSet::from_iter(state.below(prefix).filter_map(|(_, path, _)| Some(path.split_once('/')?.0.to_owned())))
        };
        self.call(prefix, Vec::new(), names).await.map(Vec::from_iter)
    }

    /// A fault can interrupt it in the middle.
    async fn delete(&self, keys: &[String]) -> Result<(), StoreError> {
        for half in keys.rchunks(keys.len().div_ceil(2).max(1)) {
            self.call(&half[0], half.iter().map(|key| (key.clone(), None)).collect(), |_| ()).await?;
        }
        Ok(())
    }

    async fn keeps_versions(&self) -> Result<bool, StoreError> {
        self.call("", Vec::new(), |_| false).await
    }
}

struct Parts {
    client: Client,
    key: String,
    parts: Vec<Bytes>,
}

#[async_trait]
impl Upload for Parts {
    async fn write(&mut self, part: Bytes) -> Result<(), StoreError> {
        self.parts.push(part);
        self.client.call(&self.key, Vec::new(), |_| ()).await
    }

    async fn finish(self: Box<Self>) -> Result<(), StoreError> {
        self.client.put(&self.key, self.parts.concat().into()).await
    }
}
