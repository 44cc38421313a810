//! Gives each principal a share of the registry's listener, so that its slow requests leave connections and memory to
//! the others.

use std::collections::BTreeMap;
use std::sync::Arc;

use host::threads::Mutex;
use quota::{Holder, StateLimit};

pub(super) const CONNECTIONS_MAX: usize = 512;
/// For the bodies of all requests and responses. A single principal has room for the longest list, which has 64 MiB.
const LIMIT: StateLimit = StateLimit { bytes_max: 160 << 20, holder_percent: 50 };
/// Each request counts at least this much, so a share of the bytes is also a share of the connections.
const REQUEST_BYTES_MIN: usize = LIMIT.bytes_max / CONNECTIONS_MAX;

/// The bytes of each holder's requests in progress.
#[derive(Clone, Default)]
pub(super) struct Shares(Arc<Mutex<BTreeMap<Holder, usize>>>);

/// The bytes of one request. Dropping it frees them.
pub(super) struct Lease {
    shares: Shares,
    holder: Holder,
    bytes: usize,
}

impl Shares {
    /// Returns `None` if the holder's share is full.
    pub(super) fn admit(&self, holder: Holder) -> Option<Lease> {
        let mut lease = Lease { shares: self.clone(), holder, bytes: 0 };
        lease.grow_to(REQUEST_BYTES_MIN).then_some(lease)
    }
}

impl Lease {
    /// Returns whether the holder's share has the room.
    pub(super) fn grow_to(&mut self, bytes: usize) -> bool {
        let mut held = self.shares.0.lock();
        let own_bytes = held.get(&self.holder).copied().unwrap_or(0);
        let added_bytes = bytes.saturating_sub(self.bytes);
        if added_bytes > LIMIT.room(own_bytes, held.values().sum::<usize>() - own_bytes) {
            return false;
        }
        held.insert(self.holder.clone(), own_bytes + added_bytes);
        self.bytes += added_bytes;
        true
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut held = self.shares.0.lock();
        if let Some(bytes) = held.remove(&self.holder).filter(|bytes| *bytes > self.bytes) {
            held.insert(self.holder.clone(), bytes - self.bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_leaves_connections_and_memory_to_the_others() {
        let shares = Shares::default();
        let fill = |name: &str| Vec::from_iter(std::iter::from_fn(|| shares.admit(name.into())));
        let mut first = fill("a");
        let second = fill("b");
        assert_eq!([first.len(), second.len()], [240, 120]);
        assert!(first[0].grow_to(1000) && !first[0].grow_to(1 << 20));
        assert!(shares.admit("c".into()).unwrap().grow_to(4 << 20));
        drop((first, second));
        assert!(shares.admit("a".into()).unwrap().grow_to(64 << 20));
        assert!(shares.0.lock().is_empty());
    }
}
