//! Locks without poisoning.

use std::ops::{Deref, DerefMut};

pub use parking_lot::RwLockReadGuard;

use super::hold_times::Hold;
use super::scheduler;

/// Holds a [`Mutex`] until it is dropped.
pub type MutexGuard<'a, T> = Exclusive<parking_lot::MutexGuard<'a, T>>;
/// Holds an [`RwLock`] for writing until it is dropped.
pub type RwLockWriteGuard<'a, T> = Exclusive<parking_lot::RwLockWriteGuard<'a, T>>;

/// The guard of a lock that no other thread can hold meanwhile.
#[derive(Debug)]
#[must_use = "the lock is released at once"]
pub struct Exclusive<G> {
    // The guard is dropped first, so the accounting of the hold does not prolong it.
    guard: G,
    hold: Option<Box<Hold>>,
}

impl<G: Deref> Exclusive<G> {
    pub(crate) fn new(guard: G) -> Exclusive<G> {
        Exclusive { hold: Hold::begin(&*guard), guard }
    }

    /// Runs work that releases the lock, and takes it again.
    pub(super) fn interrupt<R>(this: &mut Self, work: impl FnOnce(&mut G) -> R) -> R {
        this.hold = None;
        let result = work(&mut this.guard);
        this.hold = Hold::begin(&*this.guard);
        result
    }
}

impl<G: Deref> Deref for Exclusive<G> {
    type Target = G::Target;

    fn deref(&self) -> &G::Target {
        &self.guard
    }
}

impl<G: DerefMut> DerefMut for Exclusive<G> {
    fn deref_mut(&mut self) -> &mut G::Target {
        &mut self.guard
    }
}

/// A lock for one thread at a time.
#[derive(Debug, Default)]
pub struct Mutex<T: ?Sized>(parking_lot::Mutex<T>);

impl<T> Mutex<T> {
    /// Creates an unlocked mutex.
    pub const fn new(value: T) -> Mutex<T> {
        Mutex(parking_lot::Mutex::new(value))
    }
}

impl<T: ?Sized> Mutex<T> {
    /// Blocks until the lock is free, and takes it.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        Exclusive::new(acquire(|| self.0.try_lock(), || self.0.lock()))
    }

    /// Takes the lock if it is free.
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        self.0.try_lock().map(Exclusive::new)
    }
}

/// A lock for several readers or one writer.
#[derive(Debug, Default)]
pub struct RwLock<T: ?Sized>(parking_lot::RwLock<T>);

impl<T> RwLock<T> {
    /// Creates an unlocked lock.
    pub const fn new(value: T) -> RwLock<T> {
        RwLock(parking_lot::RwLock::new(value))
    }
}

impl<T: ?Sized> RwLock<T> {
    /// Blocks until no writer has the lock, and takes it for reading.
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        acquire(|| self.0.try_read(), || self.0.read())
    }

    /// Blocks until the lock is free, and takes it for writing.
    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        Exclusive::new(acquire(|| self.0.try_write(), || self.0.write()))
    }

    /// Returns the value without locking, because the caller has the only reference.
    pub fn get_mut(&mut self) -> &mut T {
        self.0.get_mut()
    }
}

/// Takes a lock. A simulated thread must not block in the operating system, because the owner of the lock could never
/// run then.
fn acquire<G>(try_lock: impl Fn() -> Option<G>, lock: impl FnOnce() -> G) -> G {
    let Some(scheduler) = scheduler::current() else { return lock() };

    scheduler.may_pause();
    let mut guard = try_lock();
    if guard.is_none() {
        scheduler.wait_for_lock(&mut || {
            guard = try_lock();
            guard.is_some()
        });
    }
    guard.expect("the scheduler waits until the lock is taken")
}

/// Releases the lock during `work`, and takes it again afterwards.
pub fn unlocked<T: ?Sized, R>(guard: &mut MutexGuard<'_, T>, work: impl FnOnce() -> R) -> R {
    Exclusive::interrupt(guard, |guard| {
        let mutex = parking_lot::MutexGuard::mutex(guard);
        parking_lot::MutexGuard::unlocked(guard, || {
            let _wait = WaitUntilFree(mutex);
            work()
        })
    })
}

/// Lets a simulated thread wait for a lock. This is a destructor, because a thread also takes its lock again when it
/// unwinds.
struct WaitUntilFree<'a, T: ?Sized>(&'a parking_lot::Mutex<T>);

impl<T: ?Sized> Drop for WaitUntilFree<'_, T> {
    fn drop(&mut self) {
        if let Some(scheduler) = scheduler::current() {
            scheduler.wait_for_lock(&mut || !self.0.is_locked());
        }
    }
}
