//! Queues between threads.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::{RecvError, RecvTimeoutError, SendError};
use std::time::Duration;

use super::{Condvar, Mutex, uptime};

struct Queue<T> {
    values: VecDeque<T>,
    senders: usize,
    has_receiver: bool,
}

struct Shared<T> {
    queue: Mutex<Queue<T>>,
    changed: Condvar,
}

/// The sending end of a [`channel`].
pub struct Sender<T>(Arc<Shared<T>>);

/// The receiving end of a [`channel`].
pub struct Receiver<T>(Arc<Shared<T>>);

/// Creates a queue without a limit. The API is that of `std::sync::mpsc`.
pub fn channel<T>() -> (Sender<T>, Receiver<T>) {
    let queue = Mutex::new(Queue { values: VecDeque::new(), senders: 1, has_receiver: true });
    let shared = Arc::new(Shared { queue, changed: Condvar::new() });
    (Sender(shared.clone()), Receiver(shared))
}

impl<T> Sender<T> {
    /// Adds a value to the queue.
    ///
    /// # Errors
    /// If the receiver was dropped. The error contains the value.
    pub fn send(&self, value: T) -> Result<(), SendError<T>> {
        let mut queue = self.0.queue.lock();
        if !queue.has_receiver {
            return Err(SendError(value));
        }
        queue.values.push_back(value);
        drop(queue);
        self.0.changed.notify_one();
        Ok(())
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Sender<T> {
        self.0.queue.lock().senders += 1;
        Sender(self.0.clone())
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        self.0.queue.lock().senders -= 1;
        self.0.changed.notify_one();
    }
}

impl<T> Receiver<T> {
    /// Blocks until there is a value.
    ///
    /// # Errors
    /// When the queue is empty and all senders were dropped.
    pub fn recv(&self) -> Result<T, RecvError> {
        let mut queue = self.0.queue.lock();
        loop {
            match queue.values.pop_front() {
                Some(value) => return Ok(value),
                None if queue.senders == 0 => return Err(RecvError),
                None => self.0.changed.wait(&mut queue),
            }
        }
    }

    /// Like [`recv`](Receiver::recv), but blocks at most for this duration.
    ///
    /// # Errors
    /// [`RecvTimeoutError::Timeout`] after the duration, or [`RecvTimeoutError::Disconnected`] when the queue is empty
    /// and all senders were dropped.
    pub fn recv_timeout(&self, timeout: Duration) -> Result<T, RecvTimeoutError> {
        let end = uptime() + timeout;
        let mut queue = self.0.queue.lock();
        loop {
            match queue.values.pop_front() {
                Some(value) => return Ok(value),
                None if queue.senders == 0 => return Err(RecvTimeoutError::Disconnected),
                None if uptime() >= end => return Err(RecvTimeoutError::Timeout),
                None => drop(self.0.changed.wait_until(&mut queue, end)),
            }
        }
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        let values = {
            let mut queue = self.0.queue.lock();
            queue.has_receiver = false;
            std::mem::take(&mut queue.values)
        };
        drop(values);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_arrive_in_order_until_the_last_sender_is_dropped() {
        let (sender, receiver) = channel();
        let second = sender.clone();
        let sending = std::thread::spawn(move || [1, 2, 3].map(|value| sender.send(value)));
        for sent in sending.join().expect("the thread ends") {
            assert_eq!(sent, Ok(()));
        }
        assert_eq!([receiver.recv(), receiver.recv(), receiver.recv()], [Ok(1), Ok(2), Ok(3)]);
        assert_eq!(receiver.recv_timeout(Duration::ZERO), Err(RecvTimeoutError::Timeout));
        drop(second);
        assert_eq!(receiver.recv(), Err(RecvError));
    }

    #[test]
    fn sending_fails_without_a_receiver() {
        let (sender, receiver) = channel();
        drop(receiver);
        assert_eq!(sender.send(1), Err(SendError(1)));
    }
}
