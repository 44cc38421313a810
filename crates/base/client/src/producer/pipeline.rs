//! The requests to one broker that wait for their responses.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use tokio::sync::oneshot;

use crate::connection::Connection;

#[derive(Default)]
pub(super) struct Pipeline {
    pub(super) in_flight: usize,
    /// Closes when the last request is in the queue of its connection.
    last_queued: Option<oneshot::Receiver<()>>,
}

impl Pipeline {
    /// Lets `call` begin after the earlier calls, because tasks start in any order.
    pub(super) fn push<F: Future>(
        &mut self,
        connection: Connection,
        call: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        let (queued, receiver) = oneshot::channel();
        let previous = self.last_queued.replace(receiver);
        self.in_flight += 1;

        async move {
            if let Some(previous) = previous {
                let _ = previous.await;
            }
            connection.wait_while_throttled().await;

            let mut call = pin!(call);
            // The first poll queues the request.
            let first = poll_fn(|context| Poll::Ready(call.as_mut().poll(context))).await;
            drop(queued);
            if let Poll::Ready(output) = first { output } else { call.await }
        }
    }
}
