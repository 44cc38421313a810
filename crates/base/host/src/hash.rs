//! Hash maps whose order a simulation can repeat.

use std::hash::{BuildHasher, Hasher, RandomState};

use siphasher::sip::SipHasher13;

use crate::threads::is_simulated;

/// A hash map. Clients cannot predict collisions.
pub type HashMap<K, V> = std::collections::HashMap<K, V, HashState>;
/// A hash set. Clients cannot predict collisions.
pub type HashSet<K> = std::collections::HashSet<K, HashState>;

/// Creates the hashers of a map. The key is random, but always the same in a simulation.
#[derive(Clone, Copy, Debug)]
pub struct HashState([u64; 2]);

impl Default for HashState {
    fn default() -> HashState {
        let random = || RandomState::new().build_hasher().finish();
        HashState(if is_simulated() { [0; 2] } else { [random(), random()] })
    }
}

impl BuildHasher for HashState {
    type Hasher = SipHasher13;

    fn build_hasher(&self) -> SipHasher13 {
        SipHasher13::new_with_keys(self.0[0], self.0[1])
    }
}
