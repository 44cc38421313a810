//! Keeps schemas and children between lookups, because a new child takes as long as hundreds of lookups.
//!
//! Each reader of a topic has its own cache of schemas, so it sees only what the registry has sent to it. All readers
//! share the children. A principal has a quarter of the turns, so its hostile messages leave the others free.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use formats::remote::Client;
use host::threads::Mutex;
use server::security::Turns;

use crate::child::{Output, decoders_max};
use crate::decoding::{Decoding, Worker};

/// After this time, all caches and children end. So no child reaches its limit of CPU time.
const AGE_MAX: Duration = Duration::from_secs(30);
const DURATION_MAX: Duration = Duration::from_secs(5);
const CACHES_MAX: usize = 128;
static TURNS: LazyLock<Turns> = LazyLock::new(|| {
    // Further turns would only wait for a child, in a queue without shares.
    let count = decoders_max(host::memory_bytes()).clamp(2, 8);
    Turns::new(count, count.div_ceil(4))
});
/// Pages and queries need the other half.
static IDLE_MAX: LazyLock<usize> = LazyLock::new(|| decoders_max(host::memory_bytes()) / 2);
static KEPT: LazyLock<Mutex<Option<Arc<Kept>>>> = LazyLock::new(Mutex::default);

/// All facts that decide which schemas somebody may see.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "the names of the fields say it")]
pub enum Reader {
    /// The broker itself, for a topic of this owner.
    Broker { owner: String },
    /// A user, under these ACLs.
    Viewer { principal: String, address: IpAddr, acl_fingerprint: Option<u128> },
}

/// A reader's access to the registry.
pub struct Access {
    /// It has the permissions of the reader.
    pub client: Client,
    /// If it is set, a failure leaves the field undecoded, because a retry would not help.
    pub has_denied: Arc<AtomicBool>,
}

/// A user for whom the broker decodes messages.
pub trait Viewer: Clone + Send + 'static {
    /// Returns the facts that decide which schemas the user may see.
    fn reader(&self) -> Reader;
    /// Returns an access that fails after `deadline`.
    fn access_until(&self, deadline: Instant) -> Access;
}

type Cache = Arc<tokio::sync::Mutex<Option<(Decoding, Access)>>>;

#[derive(Default)]
struct Kept {
    /// By topic and reader.
    caches: Mutex<BTreeMap<(String, Reader), Cache>>,
    idle: Mutex<Vec<Worker>>,
}

impl Kept {
    fn current() -> Arc<Kept> {
        let mut kept = KEPT.lock();
        if kept.is_none() {
            tokio::spawn(async {
                tokio::time::sleep(AGE_MAX).await;
                *KEPT.lock() = None;
            });
        }
        Arc::clone(kept.get_or_insert_default())
    }

    fn cache(&self, topic: &str, reader: Reader) -> Cache {
        let mut caches = self.caches.lock();
        if caches.len() > CACHES_MAX {
            caches.retain(|_, cache| Arc::strong_count(cache) > 1);
        }
        Arc::clone(caches.entry((topic.to_owned(), reader)).or_default())
    }

    fn lend_child<T>(&self, decoding: &mut Decoding, work: impl FnOnce(&mut Decoding) -> T) -> T {
        let worker = self.idle.lock().pop().unwrap_or_default();
        decoding.resume(worker, Instant::now() + DURATION_MAX);
        let result = work(decoding);

        let mut idle = self.idle.lock();
        idle.extend(decoding.release());
        idle.truncate(*IDLE_MAX);
        result
    }
}

/// Runs `work` on a thread for blocking work, with the viewer's permissions.
///
/// # Errors
/// The registry or a child has failed, or 5 seconds have passed. The reason is in English.
pub async fn decode_for<T: Send + 'static>(
    viewer: &impl Viewer,
    topic: &str,
    work: impl FnOnce(&mut Decoding) -> T + Send + 'static,
) -> Result<T, String> {
    let reader = viewer.reader();
    let viewer = viewer.clone();
    let connect = move || Ok(viewer.access_until(Instant::now() + AGE_MAX + DURATION_MAX));
    decode(topic, reader, connect, work).await
}

/// Like [`decode_for`], for any reader. It calls `connect` only if the reader has no cache.
pub(crate) async fn decode<T: Send + 'static>(
    topic: &str,
    reader: Reader,
    connect: impl FnOnce() -> Result<Access, String> + Send + 'static,
    work: impl FnOnce(&mut Decoding) -> T + Send + 'static,
) -> Result<T, String> {
    let (Reader::Broker { owner: holder } | Reader::Viewer { principal: holder, .. }) = &reader;
    let holder = holder.clone();
    let kept = Kept::current();
    let cache = kept.cache(topic, reader);
    let topic = topic.to_owned();

    let decoded = async move {
        let mut cache = cache.lock_owned().await;
        let turn = TURNS.take(&holder).await;
        let run = move || -> Result<T, String> {
            // The work continues after a timeout.
            let _turn = turn;

            let (mut decoding, access) = match cache.take() {
                Some(cached) => cached,
                None => {
                    let access = connect()?;
                    (Decoding::with(&access.client, &topic, Output::Value, Instant::now()), access)
                }
            };

            let result = kept.lend_child(&mut decoding, work);
            let was_denied = access.has_denied.swap(false, Ordering::Relaxed);

            // A `Decoding` never retries after a failure, so the next lookup needs a new one.
            if let Some(why) = decoding.failure() {
                return if was_denied { Ok(result) } else { Err(why.to_owned()) };
            }
            *cache = Some((decoding, access));
            Ok(result)
        };
        tokio::task::spawn_blocking(run).await.ok()
    };

    let decoded = tokio::time::timeout(DURATION_MAX, decoded).await.ok().flatten();
    decoded.ok_or("the schema registry or the decoder does not answer in time")?
}
