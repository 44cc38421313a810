//! Divides the memory of a table that clients fill, such as groups or sessions.
//!
//! A holder may use a percentage of the bytes that the others leave free. A large holder therefore stops before a smaller holder does.
//! Several large holders could still take almost everything, so a reserve serves only small holders.

use std::collections::BTreeMap;
use std::sync::Arc;

/// The reserve is this fraction of a table.
const RESERVE_DIVISOR: usize = 16;
/// A holder can fill this fraction of a table from the reserve.
const SMALL_HOLDER_DIVISOR: usize = 256;

/// The name under which a client's state counts: usually its principal.
pub type Holder = Arc<str>;

/// The limits of a table.
#[derive(Clone, Copy, Debug)]
pub struct StateLimit {
    /// The limit for all holders together.
    pub bytes_max: usize,
    /// The limit for a holder, in percent of the bytes that the others leave free.
    pub holder_percent: usize,
}

/// The bytes that a [`Ledger`] counts for an entry of its table.
#[derive(Debug, Default)]
pub struct Charge {
    holder: Option<Holder>,
    held_bytes: usize,
    /// The part without a holder. Kafka's records name no principal, so state from a log has none.
    loaded_bytes: usize,
}

impl Charge {
    /// Returns the size of the entry.
    pub fn bytes(&self) -> usize {
        self.held_bytes + self.loaded_bytes
    }

    /// Returns the last holder that has enlarged the entry.
    pub fn holder(&self) -> Option<&Holder> {
        self.holder.as_ref()
    }
}

/// The bytes of a table, by holder.
#[derive(Debug, Default)]
pub struct Ledger {
    /// No value is zero.
    holders: BTreeMap<Holder, usize>,
    held_bytes: usize,
    loaded_bytes: usize,
}

impl Ledger {
    /// Returns the size of all entries.
    pub fn bytes(&self) -> usize {
        self.held_bytes + self.loaded_bytes
    }

    /// Returns the bytes that count for a holder.
    pub fn bytes_of(&self, holder: &str) -> usize {
        self.holders.get(holder).copied().unwrap_or(0)
    }

    /// Returns the holder with the most bytes.
    pub fn largest(&self) -> Option<(&Holder, usize)> {
        self.holders.iter().map(|(holder, bytes)| (holder, *bytes)).max_by_key(|(_, bytes)| *bytes)
    }

    /// Returns the bytes that a holder may add.
    pub fn room(&self, holder: &str, StateLimit { bytes_max, holder_percent }: StateLimit) -> usize {
        let own = self.bytes_of(holder);
        let others = self.held_bytes - own;
        let free = (bytes_max - bytes_max / RESERVE_DIVISOR).saturating_sub(others + self.loaded_bytes);
        // A failover can load more than the limit. Small holders must continue then, so loaded bytes do not reduce the reserve.
        let reserved = (bytes_max / SMALL_HOLDER_DIVISOR).min(bytes_max.saturating_sub(others));
        (free / 100 * holder_percent).max(reserved).saturating_sub(own)
    }

    /// Notes the new size of an entry, also above the limits. If the entry grows, `sender` becomes its holder.
    pub fn resize(&mut self, charge: &mut Charge, bytes: usize, sender: Option<&Holder>) {
        self.subtract(charge);
        if let Some(sender) = sender.filter(|_| bytes > charge.bytes()) {
            // All charges of a holder share its name.
            charge.holder = Some(Arc::clone(self.holders.get_key_value(sender).map_or(sender, |(known, _)| known)));
        }
        charge.loaded_bytes = if charge.holder.is_some() { charge.loaded_bytes.min(bytes) } else { bytes };
        charge.held_bytes = bytes - charge.loaded_bytes;
        self.add(charge);
    }

    fn add(&mut self, charge: &Charge) {
        self.loaded_bytes += charge.loaded_bytes;
        self.held_bytes += charge.held_bytes;
        if let Some(holder) = charge.holder().filter(|_| charge.held_bytes > 0) {
            *self.holders.entry(Arc::clone(holder)).or_default() += charge.held_bytes;
        }
    }

    fn subtract(&mut self, charge: &Charge) {
        self.loaded_bytes -= charge.loaded_bytes;
        self.held_bytes -= charge.held_bytes;
        let Some(holder) = charge.holder() else { return };
        match self.holders.get_mut(holder) {
            Some(bytes) if *bytes > charge.held_bytes => *bytes -= charge.held_bytes,
            _ => drop(self.holders.remove(holder)),
        }
    }
}

/// The client of a session.
#[derive(Clone, Debug)]
pub struct Slot {
    /// The holder of the session.
    pub holder: Holder,
    /// The connection that has opened the session.
    pub connection_id: u64,
}

/// Returns the session that must end for a newcomer if the broker has its maximum number of sessions. `None` if the division is fair.
///
/// The session belongs to the holder with the most sessions, or else to the connection with the most sessions of the newcomer's holder.
pub fn slot_to_free<'a, K>(slots: &'a [(K, Slot)], newcomer: &Slot) -> Option<&'a K> {
    let own = slots.iter().filter(|(_, slot)| slot.holder == newcomer.holder);
    of_largest(slots.iter().map(|(key, slot)| (key, &slot.holder)), &newcomer.holder)
        .or_else(|| of_largest(own.map(|(key, slot)| (key, slot.connection_id)), newcomer.connection_id))
}

/// An owner with only a single further session keeps it. Otherwise two owners would displace each other for ever.
fn of_largest<K, O: Ord>(slots: impl Iterator<Item = (K, O)>, newcomer: O) -> Option<K> {
    let mut counts = BTreeMap::new();
    for (key, owner) in slots {
        counts.entry(owner).or_insert((0_usize, key)).0 += 1;
    }
    let own = counts.get(&newcomer).map_or(0, |(count, _)| *count);
    counts.into_values().max_by_key(|(count, _)| *count).filter(|(count, _)| *count > own + 1).map(|(_, key)| key)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: StateLimit = StateLimit { bytes_max: 256_000, holder_percent: 80 };

    fn charge(ledger: &mut Ledger, holder: Option<&str>, bytes: usize) -> Charge {
        let mut charge = Charge::default();
        ledger.resize(&mut charge, bytes, holder.map(Holder::from).as_ref());
        charge
    }

    fn fill(ledger: &mut Ledger, holder: &str) -> Charge {
        let room = ledger.room(holder, LIMIT);
        charge(ledger, Some(holder), room)
    }

    #[test]
    fn a_single_holder_gets_three_quarters_and_can_use_freed_bytes_again() {
        let mut ledger = Ledger::default();
        let mut all = fill(&mut ledger, "a");
        assert_eq!((all.bytes(), ledger.room("a", LIMIT)), (192_000, 0));
        ledger.resize(&mut all, 0, None);
        assert_eq!((ledger.bytes(), ledger.largest(), ledger.room("a", LIMIT)), (0, None, 192_000));
    }

    #[test]
    fn a_holder_of_a_third_can_grow_after_another_has_filled_its_share() {
        let mut ledger = Ledger::default();
        charge(&mut ledger, Some("honest"), LIMIT.bytes_max / 3);
        fill(&mut ledger, "hostile");
        assert!(ledger.room("honest", LIMIT) > 0);
    }

    #[test]
    fn fifteen_full_holders_leave_room_for_a_small_one_and_no_number_exceeds_the_limit() {
        let mut ledger = Ledger::default();
        for number in 0..100 {
            assert!(number > 15 || ledger.room("small", LIMIT) >= 1_000);
            fill(&mut ledger, &number.to_string());
        }
        assert_eq!(ledger.bytes(), LIMIT.bytes_max);
    }

    #[test]
    fn loaded_state_counts_for_the_table_and_only_its_growth_for_a_holder() {
        let mut ledger = Ledger::default();
        let mut loaded = charge(&mut ledger, None, 300_000);
        assert_eq!(ledger.room("a", LIMIT), 1_000);
        ledger.resize(&mut loaded, 300_400, Some(&"a".into()));
        assert_eq!((ledger.bytes(), ledger.room("a", LIMIT)), (300_400, 600));
        ledger.resize(&mut loaded, 100, Some(&"b".into()));
        assert_eq!((ledger.bytes(), ledger.largest()), (100, None));
    }

    #[test]
    fn a_newcomer_displaces_only_a_holder_or_a_connection_with_more_sessions() {
        let slot = |holder: &str, connection_id| Slot { holder: holder.into(), connection_id };
        let slots = [(0, slot("a", 1)), (1, slot("b", 2)), (2, slot("b", 2))];
        let freed = [slot("c", 3), slot("b", 3), slot("b", 2), slot("a", 3)].map(|new| slot_to_free(&slots, &new));
        assert_eq!(freed, [Some(&1), Some(&1), None, None]);
    }
}
