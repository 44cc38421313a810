//! Divides the memory of a table that clients fill, such as groups or sessions.
//!
//! - A holder's share is a percentage of the bytes that the others leave free.
//!   A large holder therefore stops before a smaller holder does.
//! - Several large holders could still take almost everything, so a reserve serves only small holders.
//! - Loaded state can belong to any holder, so it reduces each share as if it did.
//!   A restart therefore gives no new share.
//! - An entry changes its size while its clients work.
//!   A holder without room can overdraw for such an entry, whatever the others hold.
//! - A local client chooses its own name, so the number of local holders and their total have limits.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// The reserve is this fraction of a table.
const RESERVE_DIVISOR: usize = 16;
/// A holder can fill this fraction of a table from the reserve.
const SMALL_HOLDER_DIVISOR: usize = 256;
/// A holder can overdraw by this fraction of its bytes, and by the bytes of a small holder.
const OVERDRAFT_DIVISOR: usize = 16;
/// All holders together can overdraw by this fraction of a table. That suffices for 16 holders of a full table.
const ALL_OVERDRAFTS_DIVISOR: usize = 8;

/// The name of each local holder begins with this text.
pub(crate) const LOCAL_PREFIX: &str = "User:ANONYMOUS with client id ";
/// Further local holders count under this name.
const OTHER_LOCAL_HOLDERS: &str = "User:ANONYMOUS with client id *";
/// The local holders that count under their own names. They are too few to use up the reserve.
const LOCAL_HOLDERS_MAX: usize = 14;
/// The name of a local holder contains this many characters of its client id.
const CLIENT_ID_CHARS_MAX: usize = 64;

/// The holder of the state that a broker replicates.
/// It has no limit, so like loaded state it leaves the reserve to small holders.
pub const OTHER_BROKERS: &str = "other brokers";

/// The name under which a client's state counts: usually its principal.
pub type Holder = Arc<str>;

/// Returns the holder for a client without a login on the broker's own machine.
pub fn local_holder(client_id: &str) -> Holder {
    format!("{LOCAL_PREFIX}{client_id:.CLIENT_ID_CHARS_MAX$}").into()
}

pub(crate) fn is_local(holder: &str) -> bool {
    holder.starts_with(LOCAL_PREFIX)
}

/// The limits of a table.
#[derive(Clone, Copy, Debug)]
pub struct StateLimit {
    /// The limit for all holders together, without their overdrafts.
    pub bytes_max: usize,
    /// The limit for a holder, in percent of the bytes that the others leave free.
    pub holder_percent: usize,
}

impl StateLimit {
    /// Returns the bytes that a holder may add, for a table that knows the holders of all its entries.
    pub fn room(self, own_bytes: usize, other_bytes: usize) -> usize {
        self.share(other_bytes).max(self.floor(other_bytes)).saturating_sub(own_bytes)
    }

    fn reserve(self) -> usize {
        self.bytes_max / RESERVE_DIVISOR
    }

    fn share(self, other_bytes: usize) -> usize {
        (self.bytes_max - self.reserve()).saturating_sub(other_bytes) / 100 * self.holder_percent
    }

    fn floor(self, other_bytes: usize) -> usize {
        (self.bytes_max / SMALL_HOLDER_DIVISOR).min(self.bytes_max.saturating_sub(other_bytes))
    }
}

/// The bytes that a [`Ledger`] counts for an entry of its table.
#[derive(Debug, Default)]
pub struct Charge {
    /// The growth that each holder has caused. The latest sender is last, and no part is zero.
    parts: Vec<(Holder, usize)>,
    /// The part without a holder. Kafka's records name no principal, so state from a log has none.
    loaded_bytes: usize,
}

impl Charge {
    /// Returns the size of the entry.
    pub fn bytes(&self) -> usize {
        self.loaded_bytes + self.parts.iter().map(|(_, bytes)| bytes).sum::<usize>()
    }
}

/// The bytes of a holder, or of all holders.
#[derive(Clone, Copy, Debug, Default)]
struct Account {
    bytes: usize,
    /// The part of `bytes` that had no room. It takes no room from other holders.
    overdraft: usize,
}

impl Account {
    fn granted(self) -> usize {
        self.bytes - self.overdraft
    }
}

/// The bytes of a table, by holder.
#[derive(Debug, Default)]
pub struct Ledger {
    /// No account is empty.
    accounts: BTreeMap<Holder, Account>,
    /// The sum of all accounts.
    held: Account,
    loaded_bytes: usize,
}

impl Ledger {
    /// Returns the size of all entries.
    pub fn bytes(&self) -> usize {
        self.held.bytes + self.loaded_bytes
    }

    /// Returns the bytes that count for a holder.
    pub fn bytes_of(&self, holder: &str) -> usize {
        self.account(self.name_of(holder)).bytes
    }

    /// Returns the holder with the most bytes.
    pub fn largest(&self) -> Option<(&Holder, usize)> {
        self.accounts.iter().map(|(holder, account)| (holder, account.bytes)).max_by_key(|(_, bytes)| *bytes)
    }

    /// Returns the bytes that a holder may add with new entries.
    pub fn room(&self, holder: &str, limit: StateLimit) -> usize {
        let name = self.name_of(holder);
        self.allowed_bytes(name, limit).saturating_sub(self.account(name).bytes)
    }

    /// Returns the bytes that a holder may add to existing entries. Report such growth to
    /// [`note_overdraft`](Self::note_overdraft).
    pub fn room_with_overdraft(&self, holder: &str, limit: StateLimit) -> usize {
        let own = self.account(self.name_of(holder));
        let of_holder = limit.bytes_max / SMALL_HOLDER_DIVISOR + own.granted() / OVERDRAFT_DIVISOR;
        let of_table = (limit.bytes_max / ALL_OVERDRAFTS_DIVISOR).saturating_sub(self.held.overdraft);
        self.room(holder, limit) + of_holder.saturating_sub(own.overdraft).min(of_table)
    }

    /// Notes the new size of an entry, also above the limits.
    ///
    /// Growth counts for `sender`, or else for the previous sender. Freed bytes return to the latest senders first.
    pub fn resize(&mut self, charge: &mut Charge, bytes: usize, sender: Option<&Holder>) {
        let old_bytes = charge.bytes();
        let name = sender.map(|sender| self.name_of(sender));
        match (charge.parts.iter().position(|(holder, _)| Some(&**holder) == name), name) {
            (Some(at), _) => charge.parts[at..].rotate_left(1),
            (None, Some(name)) if bytes > old_bytes => {
                // All charges of a holder share its name, and most charges have a single part.
                let known = self.accounts.get_key_value(name).map(|(known, _)| Arc::clone(known));
                charge.parts.reserve_exact(1);
                charge.parts.push((known.unwrap_or_else(|| name.into()), 0));
            }
            (None, _) => {}
        }

        if bytes > old_bytes { self.add(charge, bytes - old_bytes) } else { self.subtract(charge, old_bytes - bytes) }
    }

    /// Notes that an existing entry has just grown by `growth` bytes.
    /// The part that had no room is an overdraft of the sender.
    pub fn note_overdraft(&mut self, sender: &str, growth: usize, limit: StateLimit) {
        let name = self.name_of(sender);
        let allowed_bytes = self.allowed_bytes(name, limit);
        let Some(account) = self.accounts.get_mut(name) else { return };

        self.held.overdraft -= account.overdraft;
        account.overdraft = (account.overdraft + growth).min(account.bytes.saturating_sub(allowed_bytes));
        self.held.overdraft += account.overdraft;
    }

    fn account(&self, name: &str) -> Account {
        self.accounts.get(name).copied().unwrap_or_default()
    }

    fn local_accounts(&self) -> impl Iterator<Item = (&Holder, &Account)> {
        let from_first = self.accounts.range::<str, _>((Bound::Included(LOCAL_PREFIX), Bound::Unbounded));
        from_first.take_while(|(name, _)| is_local(name))
    }

    /// Returns the name of a holder's account. A local holder keeps its account, however many names appear later.
    fn name_of<'a>(&self, holder: &'a str) -> &'a str {
        let named = || self.local_accounts().filter(|(name, _)| &***name != OTHER_LOCAL_HOLDERS);
        let is_surplus =
            is_local(holder) && !self.accounts.contains_key(holder) && named().count() >= LOCAL_HOLDERS_MAX;
        if is_surplus { OTHER_LOCAL_HOLDERS } else { holder }
    }

    /// Returns the bytes that an account may have without an overdraft.
    fn allowed_bytes(&self, name: &str, limit: StateLimit) -> usize {
        let own = self.account(name).granted();
        let others = self.held.granted() - own;
        let mut share = limit.share(others);
        if is_local(name) {
            // Together they get more than one share, so that a full local holder leaves room for its neighbors.
            let neighbors = self.local_accounts().map(|(_, account)| account.granted()).sum::<usize>() - own;
            share = share.min((limit.share(others - neighbors) + limit.reserve()).saturating_sub(neighbors));
        }

        // A failover can load more than the limit.
        // Small holders must continue then, so unchecked bytes leave them the reserve.
        let replicated = self.account(OTHER_BROKERS).granted().min(others);
        let unchecked = (self.loaded_bytes + replicated).min(limit.bytes_max - limit.reserve());
        let floor = limit.floor(others - replicated + unchecked);
        share.saturating_sub(self.loaded_bytes).max(floor)
    }

    fn add(&mut self, charge: &mut Charge, bytes: usize) {
        if let Some((holder, part)) = charge.parts.last_mut() {
            *part += bytes;
            self.held.bytes += bytes;
            self.accounts.entry(Arc::clone(holder)).or_default().bytes += bytes;
        } else {
            charge.loaded_bytes += bytes;
            self.loaded_bytes += bytes;
        }
    }

    fn subtract(&mut self, charge: &mut Charge, mut bytes: usize) {
        while bytes > 0
            && let Some((holder, part)) = charge.parts.last_mut()
        {
            let freed = bytes.min(*part);
            self.refund(holder, freed);
            *part -= freed;
            bytes -= freed;
            if *part == 0 {
                charge.parts.pop();
            }
        }

        charge.loaded_bytes -= bytes;
        self.loaded_bytes -= bytes;
    }

    /// Freed bytes repay the overdraft first.
    fn refund(&mut self, name: &str, bytes: usize) {
        let Some(account) = self.accounts.get_mut(name) else { return };
        let repaid = bytes.min(account.overdraft);
        for account in [&mut *account, &mut self.held] {
            *account = Account { bytes: account.bytes - bytes, overdraft: account.overdraft - repaid };
        }
        if account.bytes == 0 {
            self.accounts.remove(name);
        }
    }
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

    /// Enlarges an existing entry as far as possible, and returns the growth.
    fn overdraw(ledger: &mut Ledger, entry: &mut Charge, holder: &str) -> usize {
        let growth = ledger.room_with_overdraft(holder, LIMIT);
        ledger.resize(entry, entry.bytes() + growth, Some(&holder.into()));
        ledger.note_overdraft(holder, growth, LIMIT);
        growth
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
    fn each_holder_of_an_entry_pays_only_for_its_own_growth() {
        let mut ledger = Ledger::default();
        let mut entry = charge(&mut ledger, Some("a"), 5_000);
        let mut resize = |bytes, sender: Option<&str>| {
            ledger.resize(&mut entry, bytes, sender.map(Holder::from).as_ref());
            [ledger.bytes_of("a"), ledger.bytes_of("b")]
        };
        assert_eq!(resize(5_300, Some("b")), [5_000, 300]);
        assert_eq!(resize(5_200, Some("a")), [4_900, 300]);
        assert_eq!(resize(5_400, Some("b")), [4_900, 500]);
        assert_eq!(resize(4_000, None), [4_000, 0]);
    }

    #[test]
    fn a_restart_gives_a_holder_only_the_bytes_of_a_small_holder() {
        let mut bytes = 0;
        for restarts in 0..100 {
            let mut ledger = Ledger::default();
            charge(&mut ledger, None, bytes);
            fill(&mut ledger, "hostile");
            bytes = ledger.bytes();
            assert_eq!(bytes, 192_000 + restarts * 1_000);
            assert!(ledger.room("honest", LIMIT) >= 1_000);
        }
    }

    #[test]
    fn replicated_state_counts_like_a_principal_but_never_takes_the_reserve() {
        let mut ledger = Ledger::default();
        for room in [38_400, 1_000] {
            charge(&mut ledger, Some(OTHER_BROKERS), 192_000);
            assert_eq!(ledger.room("honest", LIMIT), room);
        }
    }

    #[test]
    fn a_holder_without_room_can_enlarge_its_entries_again_and_again() {
        let mut ledger = Ledger::default();
        let mut entry = charge(&mut ledger, Some("honest"), 32_000);
        for holder in (0..15).map(|number| number.to_string()) {
            let mut hostile = fill(&mut ledger, &holder);
            overdraw(&mut ledger, &mut hostile, &holder);
        }
        for _ in 0..3 {
            assert_eq!(ledger.room("honest", LIMIT), 0);
            assert_eq!([(); 2].map(|()| overdraw(&mut ledger, &mut entry, "honest")), [3_000, 0]);
            ledger.resize(&mut entry, 32_000, None);
        }
    }

    #[test]
    fn overdrafts_take_no_room_from_others_and_stay_within_an_eighth_of_the_table() {
        let mut ledger = Ledger::default();
        let mut entry = fill(&mut ledger, "hostile");
        let room = ledger.room("honest", LIMIT);
        overdraw(&mut ledger, &mut entry, "hostile");
        assert_eq!(ledger.room("honest", LIMIT), room);
        for number in 0..100 {
            overdraw(&mut ledger, &mut entry, &number.to_string());
        }
        assert_eq!(ledger.bytes(), LIMIT.bytes_max / 8 * 9);
    }

    #[test]
    fn a_full_local_holder_has_a_whole_share_and_leaves_room_for_its_neighbors() {
        let mut ledger = Ledger::default();
        assert_eq!(fill(&mut ledger, &local_holder("hostile")).bytes(), 192_000);
        assert_eq!(ledger.room(&local_holder("honest"), LIMIT), 16_000);
    }

    #[test]
    fn any_number_of_client_ids_leaves_room_for_principals_and_for_an_earlier_client_id() {
        for step in [100, usize::MAX] {
            let mut ledger = Ledger::default();
            let honest = local_holder("honest");
            charge(&mut ledger, Some(&honest), 100);
            for hostile in (0..3_000).map(|number| local_holder(&number.to_string())) {
                let bytes = ledger.room(&hostile, LIMIT).min(step);
                charge(&mut ledger, Some(&hostile), bytes);
            }
            assert!(ledger.bytes() <= LIMIT.bytes_max / 8 * 7, "{}", ledger.bytes());
            assert!(ledger.room("User:alice", LIMIT) > 12_000 && ledger.room(&honest, LIMIT) >= 900);
        }
    }
}
