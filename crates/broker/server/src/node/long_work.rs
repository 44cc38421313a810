//! Long-running requests on the worker threads of the tokio runtime.
//!
//! Such a request blocks the other connections of its worker thread.

use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use futures::future::{JoinAll, join_all};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Semaphore;
use tokio::task::coop::{Unconstrained, unconstrained};

/// Larger requests, in bytes, can name thousands of topics and take long.
pub(crate) const LARGE_REQUEST_BYTES: usize = 16 * 1024;
/// After this time, the rest of a request runs in [`run_blocking`].
pub(crate) const TURN_MAX: Duration = Duration::from_millis(5);

/// Runs the work while another thread takes over the worker's other tasks.
pub(crate) fn run_blocking<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        // On a runtime with one thread, no other worker can take over.
        _ => work(),
    }
}

/// Polls a handler only during a turn, while another thread serves the worker's tasks.
/// A page can compute for many milliseconds.
pub(crate) async fn in_turns<F: Future>(handler: F, turns: &Semaphore) -> F::Output {
    let mut handler = pin!(handler);
    loop {
        let turn = turns.acquire().await;
        let polled = std::future::poll_fn(|cx| Poll::Ready(run_blocking(|| handler.as_mut().poll(cx)))).await;
        drop(turn);
        match polled {
            Poll::Ready(output) => return output,
            Poll::Pending => futures::pending!(),
        }
    }
}

/// Waits for any number of futures in linear time.
/// With tokio's budget, each poll would complete 128 of them and visit all others.
pub(crate) fn join_many<I: IntoIterator<Item: Future>>(futures: I) -> Unconstrained<JoinAll<I::Item>> {
    unconstrained(join_all(futures))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_single_poll_completes_all_ready_futures() {
        let closed = (0..1_000).map(|_| tokio::sync::oneshot::channel::<()>().1);
        assert_eq!(join_many(closed).now_or_never().map(|results| results.len()), Some(1_000));
    }
}
