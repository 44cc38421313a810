//! Random schedules: faults of all kinds for a while, then a healthy cluster that must recover.

use std::panic::catch_unwind;

use host::sim::{SeededRandom, seeds};

use crate::cluster::faults::Fault;
use crate::cluster::world::{Event, World};

const EVENTS: usize = 120;

fn below(random: &SeededRandom, bound: usize) -> usize {
    random.below(bound as u64) as usize
}

fn chance(random: &SeededRandom, percent: u64) -> bool {
    random.below(100) < percent
}

/// Draws an event with random arguments.
type Draw = fn(&SeededRandom, broker: usize, message: usize) -> Event;

/// The kinds of events, with how often they happen on average.
const KINDS: [(usize, Draw); 16] = [
    (400, |_, _, message| Event::Deliver(message)),
    (200, |_, broker, _| Event::Flush(broker)),
    (150, |random, broker, _| Event::ApplyMetadata { broker, at: below(random, 3) }),
    (100, |_, broker, _| Event::Produce(broker)),
    (30, |_, broker, _| Event::Unfence(broker)),
    (30, |_, broker, _| Event::Start(broker)),
    (20, |_, broker, _| Event::Tick(broker)),
    (10, |_, broker, _| Event::Fence(broker)),
    (10, |_, broker, _| Event::Elect(broker)),
    (10, |random, broker, _| Event::Crash { broker, disk_lost: false, forget_high_watermark: chance(random, 50) }),
    (4, |_, broker, _| Event::Crash { broker, disk_lost: true, forget_high_watermark: true }),
    (10, |_, broker, _| Event::TimeOut(broker)),
    (10, |random, _, _| Event::Wait { ms: 1 + below(random, 12_000) as i64 }),
    (10, |_, _, message| Event::Drop(message)),
    (5, |_, _, message| Event::Duplicate(message)),
    (5, |_, broker, _| Event::DeleteRecords(broker)),
];

/// The events of one schedule. Schedules with many faults of few kinds find more than those with a few of each.
struct Mix {
    /// How often each kind happens.
    weights: [usize; KINDS.len()],
    /// This broker does little, so that it has fewer records than the others.
    slow_broker: usize,
    unclean_elections: bool,
}

impl Mix {
    fn new(random: &SeededRandom) -> Mix {
        let weights = KINDS.map(|(weight, _)| weight * [0, 1, 2, 4, 10][below(random, 5)] + usize::from(weight >= 30));
        Mix { weights, slow_broker: below(random, 6), unclean_elections: chance(random, 10) }
    }
}

/// Returns an event that can change something. An idle fetch request is answered rarely, as a real leader holds it
/// back.
fn event(random: &SeededRandom, world: &World, mix: &Mix) -> Event {
    for _ in 0..20 {
        let event = any_event(random, world, mix);
        let repeats = matches!(event, Event::Deliver(at) if world.is_repetition(at)) && !chance(random, 5);
        if !world.is_idle(event) && !repeats {
            return event;
        }
    }
    Event::Wait { ms: 1 }
}

fn any_event(random: &SeededRandom, world: &World, mix: &Mix) -> Event {
    let mut point = below(random, mix.weights.iter().sum());
    let chosen = mix.weights.iter().position(|weight| {
        let hit = point < *weight;
        point = point.saturating_sub(*weight);
        hit
    });
    let (_, draw) = KINDS[chosen.expect("the point is below the sum")];
    let mut broker = below(random, world.nodes.len());
    if broker == mix.slow_broker && chance(random, 80) {
        broker = (broker + 1) % world.nodes.len();
    }
    let message = below(random, world.messages.len().max(1));
    draw(random, broker, message)
}

/// Runs the schedule of a seed. `print` shows its events.
pub fn run(seed: u64, fault: Option<Fault>, print: bool) {
    let random = &SeededRandom::new(seed);
    let replicas = [3, 3, 3, 2, 4][below(random, 5)];
    let min_insync_replicas = 1 + below(random, replicas as usize - 1);
    let mix = Mix::new(random);
    let mut world = World::new(replicas, min_insync_replicas, fault);
    disturb(random, &mut world, &mix, EVENTS, print);
    world.heal();
}

/// The witness needs many steps to join or to hand over, so periods without one node alternate with random events.
pub fn run_with_witness(seed: u64, fault: Option<Fault>, print: bool) {
    let random = &SeededRandom::new(seed);
    let mix = Mix::new(random);
    let mut world = World::with_witness(fault);
    for _ in 0..6 {
        let absent = below(random, 4);
        let seconds = below(random, 12);
        if absent < world.nodes.len() && chance(random, 70) {
            world.apply(Event::Fence(absent));
        }
        world.produce_without(&[absent], seconds);
        if print {
            println!("{seconds} s without node {absent}\n{world}");
        }
        disturb(random, &mut world, &mix, below(random, 25), print);
    }
    if world.disks_lost == 0 && !world.history.lost_records() {
        world.commit_without(below(random, 3));
    }
    world.heal();
}

fn disturb(random: &SeededRandom, world: &mut World, mix: &Mix, events: usize, print: bool) {
    for _ in 0..events {
        let mut event = event(random, world, mix);
        if mix.unclean_elections && world.controller.leading_broker().is_none() && chance(random, 10) {
            event = Event::ElectUncleanly(below(random, world.nodes.len()));
        }
        if print {
            println!("{event:?}");
        }
        world.apply(event);
        if print {
            println!("{world}");
        }
    }
}

#[test]
fn acknowledged_records_survive_random_schedules() {
    run_seeds(run, 1);
}

#[test]
fn two_brokers_and_a_witness_keep_their_invariants_in_random_schedules() {
    run_seeds(run_with_witness, 20);
}

/// A schedule of `run` counts as `cost` schedules.
fn run_seeds(run: fn(u64, Option<Fault>, bool), cost: usize) {
    for seed in seeds("REPLICA_SCHEDULES", 0..10_000).step_by(cost) {
        if catch_unwind(|| run(seed, None, false)).is_err() {
            println!("SEED={seed} REPLICA_SCHEDULES=1 fails:");
            run(seed, None, true);
        }
    }
}
