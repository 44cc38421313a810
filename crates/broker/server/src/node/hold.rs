//! The hold of a restore point: while a round reads the cluster, no write begins.
//!
//! Each request needs a [`HoldPass`] to start. So does each append to a led partition, and each step that carries an
//! effect from one partition to another.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tasks::watch;
use tokio::time::{Instant, timeout_at};

use super::Node;

/// Proves that work has waited for the hold. Take it after the cause of a write has arrived, and keep it only for
/// that write.
#[derive(Clone, Copy)]
pub(crate) struct HoldPass(());

impl HoldPass {
    /// For a request from a connection, which has waited in `Service::hold` before it has started the request.
    pub(crate) const OF_CONNECTION: HoldPass = HoldPass(());
}

impl Node {
    /// Waits while a round takes a restore point.
    pub(crate) async fn pass_hold(&self) -> HoldPass {
        self.hold.pass().await;
        HoldPass(())
    }
}

/// Delays work for a limited time. It opens by itself, so the loss of a round blocks nothing.
pub(crate) struct TimedGate {
    closed_until: watch::Sender<Option<Instant>>,
    /// It spares each request a lock.
    may_be_closed: AtomicBool,
}

impl Default for TimedGate {
    fn default() -> TimedGate {
        TimedGate { closed_until: watch::channel(None).0, may_be_closed: AtomicBool::new(false) }
    }
}

impl TimedGate {
    pub(crate) fn close_for(&self, time: Duration) {
        self.closed_until.send_replace(Some(Instant::now() + time));
        self.may_be_closed.store(true, Ordering::SeqCst);
    }

    /// Returns whether the gate was still closed.
    pub(crate) fn open(&self) -> bool {
        self.may_be_closed.store(false, Ordering::SeqCst);
        self.closed_until.send_replace(None).is_some_and(|until| Instant::now() < until)
    }

    /// Returns the wait until the gate opens, or `None` if it is open.
    ///
    /// The wait also ends if the next round closes the gate at once, so that no work starves. That is safe, because the
    /// work has arrived before that round.
    pub(crate) fn delay(&self) -> Option<impl Future<Output = ()> + Send + use<>> {
        if !self.may_be_closed.load(Ordering::SeqCst) {
            return None;
        }
        let mut closed_until = self.closed_until.subscribe();
        let until = closed_until.get().filter(|until| Instant::now() < *until)?;
        Some(async move {
            let _ = timeout_at(until, closed_until.wait_for(|now| *now != Some(until))).await;
        })
    }

    /// Waits if the gate is closed.
    pub(crate) async fn pass(&self) {
        if let Some(delay) = self.delay() {
            delay.await;
        }
    }
}
