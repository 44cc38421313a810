//! The limits and the temporary files of a running query.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use sql::scratch::{self, Scratch};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::time::{timeout, timeout_at};

use crate::prelude::*;

pub(crate) const DURATION_MAX: Duration = Duration::from_secs(30);
/// A browser that replaces its query has cancelled the old query only a moment ago.
const PATIENCE: Duration = Duration::from_millis(300);
/// The start of the names of the temporary directories.
const PREFIX: &str = "yeoul-console-sql-";
/// Each query can use a whole core, and about 1 GiB of memory in DuckDB.
static QUERIES: Semaphore = Semaphore::const_new(2);

/// A running query. Its blocking work shares it, so that files and permits remain until all work has ended.
pub(crate) struct Run {
    scratch: Scratch,
    files: AtomicUsize,
    is_cancelled: AtomicBool,
    _permits: (SemaphorePermit<'static>, Option<OwnedSemaphorePermit>),
}

/// Cancels a query when its request ends.
struct Cancel(Arc<Run>);

impl Drop for Cancel {
    fn drop(&mut self) {
        self.0.is_cancelled.store(true, Ordering::Relaxed);
    }
}

impl Run {
    /// Admits a query, and does its work within the time limit.
    pub(super) async fn limited<T, F>(cx: &Context, work: impl FnOnce(Arc<Run>) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let _permits = admit(cx).await?;
        let scratch = Scratch::create(PREFIX).map_err(|error| Error::unavailable(error.to_string()))?;

        let deadline = Instant::now() + DURATION_MAX;
        let files = 0.into();
        let is_cancelled = false.into();
        let run = Cancel(Arc::new(Run { scratch, files, is_cancelled, _permits }));

        Run::remove_abandoned();
        timeout_at(deadline.into(), work(Arc::clone(&run.0))).await.unwrap_or_else(|_| Err(Run::timed_out(cx)))
    }

    /// Removes the files of a broker that was killed during a query.
    /// They contain messages, which an erasure would not reach.
    pub(crate) fn remove_abandoned() {
        tokio::task::spawn_blocking(|| scratch::remove_abandoned(PREFIX, 10 * DURATION_MAX));
    }

    /// Does a part of the work on a thread for blocking work. The part must end soon after [`Run::must_stop`].
    pub(crate) async fn block<T: Send + 'static>(
        self: &Arc<Run>,
        cx: &Context,
        part: impl FnOnce(&Run) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let run = Arc::clone(self);
        let result = tokio::task::spawn_blocking(move || part(&run)).await;
        result.unwrap_or_else(|_| Err(Error::unavailable(t!(cx, "The broker is shutting down."))))
    }

    pub(super) fn must_stop(&self) -> bool {
        self.is_cancelled.load(Ordering::Relaxed)
    }

    /// Fails if the time is up, or the viewer has left.
    pub(crate) fn check(&self, cx: &Context) -> Result<()> {
        if self.must_stop() { Err(Run::timed_out(cx)) } else { Ok(()) }
    }

    pub(super) fn directory(&self) -> &Path {
        self.scratch.directory()
    }

    /// Creates a file with a name. A path in `/proc` would refer to another file of the broker if DuckDB outlived the
    /// descriptor.
    pub(crate) fn create_file(&self, cx: &Context) -> Result<(String, File)> {
        let path = self.directory().join(format!("{}.json", self.files.fetch_add(1, Ordering::Relaxed)));
        let file = File::create_new(&path).map_err(|error| Run::file_error(cx, error))?;
        Ok((path.to_string_lossy().into_owned(), file))
    }

    pub(crate) fn file_error(cx: &Context, error: io::Error) -> Error {
        Run::failed(cx, &scratch::explain(error))
    }

    pub(super) fn failed(cx: &Context, error: &io::Error) -> Error {
        Error::unavailable(t!(cx, "The broker cannot run the query: {reason}.", reason = error.to_string()))
    }

    pub(super) fn timed_out(cx: &Context) -> Error {
        Error::invalid(t!(cx, "The query exceeded the limit of 30 seconds. Use the command `yeoul sql`."))
    }
}

async fn admit(cx: &Context) -> Result<(SemaphorePermit<'static>, Option<OwnedSemaphorePermit>)> {
    let busy = |text| Error::new(StatusCode::TOO_MANY_REQUESTS, text);
    let mut turn = None;
    // Without a login, all viewers have the same principal.
    if cx.has_login() {
        let own = cx.console().queriers.lock().turn_of(cx.viewer().principal.as_str());
        let Ok(Ok(own)) = timeout(PATIENCE, own.acquire_owned()).await else {
            return Err(busy(t!(cx, "You already run a query. It ends within 30 seconds. Try again then.")));
        };
        turn = Some(own);
    }

    match timeout(PATIENCE, QUERIES.acquire()).await {
        Ok(Ok(permit)) => Ok((permit, turn)),
        _ => Err(busy(t!(cx, "The broker already runs 2 queries. Each ends within 30 seconds. Try again then."))),
    }
}
