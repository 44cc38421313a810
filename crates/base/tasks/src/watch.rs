//! A value whose changes tasks can wait for.
//!
//! Tokio's channel of the same name wakes its receivers in a random order, which the seed of a simulation does not
//! determine.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use host::threads::RwLock;
use tokio::sync::Notify;

/// Every connection waits on the same channel. With several queues, they rarely need the same lock.
const QUEUES: usize = 8;

/// The sender was dropped, so the value cannot change any more.
#[derive(Debug, PartialEq, Eq)]
pub struct Closed;

struct State<T> {
    value: T,
    changes: u64,
    is_closed: bool,
}

struct Channel<T> {
    state: RwLock<State<T>>,
    queues: [Notify; QUEUES],
    next_queue: AtomicUsize,
}

impl<T> Channel<T> {
    fn update<R>(&self, change: impl FnOnce(&mut State<T>) -> R) -> R {
        let result = change(&mut self.state.write());
        for notify in self.queues.iter() {
            notify.notify_waiters();
        }
        result
    }
}

/// Creates a channel with its first value.
pub fn channel<T>(value: T) -> (Sender<T>, Receiver<T>) {
    let state = RwLock::new(State { value, changes: 0, is_closed: false });
    let channel = Arc::new(Channel { state, queues: Default::default(), next_queue: AtomicUsize::new(0) });
    (Sender(Arc::clone(&channel)), Receiver { channel, seen_changes: 0 })
}

/// Changes the value.
pub struct Sender<T>(Arc<Channel<T>>);

impl<T: Clone> Sender<T> {
    /// Returns the current value.
    pub fn get(&self) -> T {
        self.0.state.read().value.clone()
    }

    /// Sets the value and wakes all receivers. Returns the previous value.
    pub fn send_replace(&self, value: T) -> T {
        self.0.update(|state| {
            state.changes += 1;
            std::mem::replace(&mut state.value, value)
        })
    }

    /// Returns a receiver that has seen the current value.
    pub fn subscribe(&self) -> Receiver<T> {
        Receiver { channel: Arc::clone(&self.0), seen_changes: self.0.state.read().changes }
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        self.0.update(|state| state.is_closed = true);
    }
}

/// Reads the value, and waits for changes.
#[derive(Clone)]
pub struct Receiver<T> {
    channel: Arc<Channel<T>>,
    seen_changes: u64,
}

impl<T: Clone> Receiver<T> {
    /// Returns the current value.
    pub fn get(&self) -> T {
        self.channel.state.read().value.clone()
    }

    /// Waits until the value meets a condition, and returns the value.
    ///
    /// # Errors
    /// [`Closed`] if the sender is dropped and its last value does not meet the condition.
    pub async fn wait_for(&mut self, condition: impl Fn(&T) -> bool) -> Result<T, Closed> {
        self.wait(|state| condition(&state.value)).await
    }

    /// Waits for a value that no earlier wait of this receiver has returned.
    ///
    /// # Errors
    /// [`Closed`] if the sender is dropped and this receiver has seen its last value.
    pub async fn changed(&mut self) -> Result<(), Closed> {
        let seen_changes = self.seen_changes;
        self.wait(|state| state.changes > seen_changes).await.map(drop)
    }

    async fn wait(&mut self, condition: impl Fn(&State<T>) -> bool) -> Result<T, Closed> {
        let queue = &self.channel.queues[self.channel.next_queue.fetch_add(1, Ordering::Relaxed) % QUEUES];
        loop {
            // Created before the check, so that it receives a change that follows the check.
            let notified = queue.notified();
            match &*self.channel.state.read() {
                state if condition(state) => {
                    self.seen_changes = state.changes;
                    return Ok(state.value.clone());
                }
                state if state.is_closed => return Err(Closed),
                _ => {}
            }
            notified.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::stream::FuturesUnordered;
    use futures::{FutureExt, StreamExt};

    use super::*;

    #[test]
    fn a_receiver_sees_the_last_change_once_also_after_the_sender_is_dropped() {
        let (sender, mut receiver) = channel(1);
        assert_eq!(receiver.changed().now_or_never(), None);
        sender.send_replace(2);
        drop(sender);
        assert_eq!(receiver.changed().now_or_never(), Some(Ok(())));
        assert_eq!(receiver.changed().now_or_never(), Some(Err(Closed)));
        assert_eq!(receiver.wait_for(|value| *value == 2).now_or_never(), Some(Ok(2)));
    }

    fn wake_order() -> Vec<usize> {
        let (sender, receiver) = channel(false);
        let wait = async |number| receiver.clone().changed().map(|_| number).await;
        let mut waiting: FuturesUnordered<_> = (0..20).map(wait).collect();
        assert_eq!(waiting.next().now_or_never(), None);
        sender.send_replace(true);
        waiting.collect().now_or_never().expect("the change wakes all receivers")
    }

    #[test]
    fn receivers_always_wake_in_the_same_order() {
        assert_eq!(wake_order(), wake_order());
    }
}
