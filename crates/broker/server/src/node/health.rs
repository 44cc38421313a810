//! Whether this node can do its work. `membership::health` updates it.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

/// What a running node knows about its own disks and links.
#[derive(Default)]
pub(crate) struct Health {
    /// The uptime of the last heartbeat response, pulse, or fetch of a follower.
    contact_ms: AtomicI64,
    /// Whether the broker has had no contact for so long that its partitions probably have other leaders.
    pub(crate) is_isolated: Flag,
    /// Whether the nodes of the cluster exchange pulses.
    pub(crate) has_pulses: Flag,
    /// Whether a disk hangs, or has not worked for long enough since.
    pub(crate) has_hanging_disk: Flag,
    /// Whether the disk of the metadata log hangs now. The node then learns of no new active controller.
    pub(crate) has_hanging_metadata: Flag,
    /// Whether the last heartbeat response has said that the broker is fenced.
    pub(crate) is_fenced: Flag,
}

impl Health {
    pub(crate) fn note_contact(&self, uptime_ms: i64) {
        self.contact_ms.store(uptime_ms, Ordering::Relaxed);
    }

    pub(crate) fn contact_ms(&self) -> i64 {
        self.contact_ms.load(Ordering::Relaxed)
    }
}

#[derive(Default)]
pub(crate) struct Flag(AtomicBool);

impl Flag {
    pub(crate) fn get(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// Returns whether the value has changed.
    pub(crate) fn set(&self, value: bool) -> bool {
        self.0.swap(value, Ordering::AcqRel) != value
    }
}
