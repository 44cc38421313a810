//! All schedules of a tiny cluster: every order of a few records, crashes, fences and elections, with every order of
//! the messages.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use crate::cluster::node::LAG_TIME_MAX_MS;
use crate::cluster::world::{Event, World};

/// How often each event may still happen.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Budget {
    records: u8,
    crashes: u8,
    fences: u8,
    elections: u8,
    waits: u8,
    ticks: u8,
}

type State = (World, Budget);

fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Takes one from a budget. Returns `None` if it is used up.
fn spend(budget: Budget, part: impl FnOnce(&mut Budget) -> &mut u8) -> Option<Budget> {
    let mut rest = budget;
    let part = part(&mut rest);
    *part = part.checked_sub(1)?;
    Some(rest)
}

/// Returns everything that can happen next, with the remaining budget.
fn events(world: &World, budget: Budget) -> Vec<(Event, Budget)> {
    let mut events: Vec<(Event, Budget)> =
        (0..world.messages.len()).map(|message| (Event::Deliver(message), budget)).collect();
    let waits = spend(budget, |budget| &mut budget.waits);
    events.extend(waits.map(|rest| (Event::Wait { ms: LAG_TIME_MAX_MS + 1 }, rest)));
    for broker in 0..world.nodes.len() {
        let crash = Event::Crash { broker, disk_lost: false, forget_high_watermark: true };
        let limited = [
            (Event::Produce(broker), spend(budget, |budget| &mut budget.records)),
            (crash, spend(budget, |budget| &mut budget.crashes)),
            (Event::Fence(broker), spend(budget, |budget| &mut budget.fences)),
            (Event::Elect(broker), spend(budget, |budget| &mut budget.elections)),
            (Event::Tick(broker), spend(budget, |budget| &mut budget.ticks)),
        ];
        let possible = limited.into_iter().filter(|(event, _)| !world.is_idle(*event));
        events.extend(possible.filter_map(|(event, rest)| Some((event, rest?))));
        let metadata = Event::ApplyMetadata { broker, at: 0 };
        let free = [Event::Flush(broker), Event::Start(broker), Event::Unfence(broker), metadata];
        events.extend(free.into_iter().filter(|event| !world.is_idle(*event)).map(|event| (event, budget)));
    }
    events
}

fn next(world: &World, event: Event) -> World {
    let mut world = world.clone();
    world.apply(event);
    // The network has no order.
    world.messages.sort_by_cached_key(hash);
    world
}

/// Prints the events that lead to a state.
fn print_path(reached: &HashMap<u64, (u64, Event)>, mut state: u64) {
    let mut path = Vec::new();
    while let Some((previous, event)) = reached.get(&state) {
        path.push(event);
        state = *previous;
    }
    for event in path.iter().rev() {
        println!("{event:?}");
    }
}

/// Visits all states and returns their number.
fn search(start: World, budget: Budget) -> usize {
    let first = hash(&(&start, budget));
    let mut reached: HashMap<u64, (u64, Event)> = HashMap::new();
    let mut open: Vec<(u64, State)> = vec![(first, (start, budget))];
    while let Some((id, (world, budget))) = open.pop() {
        for (event, rest) in events(&world, budget) {
            let next = catch_unwind(AssertUnwindSafe(|| next(&world, event))).unwrap_or_else(|failure| {
                print_path(&reached, id);
                println!("{event:?} fails");
                resume_unwind(failure)
            });
            let next_id = hash(&(&next, rest));
            if next_id != first && !reached.contains_key(&next_id) {
                reached.insert(next_id, (id, event));
                open.push((next_id, (next, rest)));
            }
        }
    }
    reached.len() + 1
}

const NOTHING: Budget = Budget { records: 0, crashes: 0, fences: 0, elections: 0, waits: 0, ticks: 0 };

fn check(replicas: i32, min_insync_replicas: usize, budget: Budget) {
    println!("{} states", search(World::new(replicas, min_insync_replicas, None), budget));
}

/// `tests/nightly` also runs the searches that take minutes.
fn is_night() -> bool {
    std::env::var("NIGHTLY").is_ok()
}

#[test]
fn a_crash_loses_no_committed_record_in_any_schedule() {
    check(2, 1, Budget { records: 1, crashes: 1, ..NOTHING });
    check(2, 2, Budget { records: 1, crashes: 1, ..NOTHING });
    if is_night() {
        check(2, 1, Budget { records: 2, crashes: 1, ..NOTHING });
        check(2, 1, Budget { records: 1, crashes: 1, elections: 1, ..NOTHING });
    }
}

#[test]
fn an_election_loses_no_committed_record_in_any_schedule() {
    check(2, 1, Budget { records: 2, elections: 1, ..NOTHING });
    check(2, 1, Budget { records: 1, waits: 1, ticks: 1, elections: 1, ..NOTHING });
    if is_night() {
        check(3, 2, Budget { records: 1, elections: 1, ..NOTHING });
        check(2, 1, Budget { records: 1, fences: 1, elections: 1, ..NOTHING });
    }
}
