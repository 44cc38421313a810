//! The rates of all clients and addresses with a quota, and the throttle times that follow from them.

use std::net::IpAddr;
use std::time::Duration;

use crate::generations::Generations;
use crate::rate::Rate;
use crate::token_bucket::TokenBucket;
use crate::{Kind, Owner, Quota, Window};

/// The measured use of quotas on a node. Its memory is bounded.
#[derive(Debug)]
pub struct Usage {
    window: Window,
    mutation_window: Window,
    /// Owners without a client id. They have their own map, so that a flood of client ids cannot displace them.
    users: Generations<Owner, Meter>,
    clients: Generations<Owner, Meter>,
    addresses: Generations<IpAddr, Rate>,
}

#[derive(Debug)]
struct Meter {
    measure: Measure,
    /// The limit at the last use.
    limit: f64,
    throttled: Duration,
}

#[derive(Debug)]
enum Measure {
    Rate(Rate),
    Tokens(TokenBucket),
}

/// The state of a quota, for metrics.
#[derive(Clone, Debug, PartialEq)]
pub struct Reading {
    /// The owner, and its limit at the last request.
    pub quota: Quota,
    /// The current rate in the unit of the limit. For controller mutations: the available tokens.
    pub value: f64,
    /// The sum of all throttle times.
    pub throttled: Duration,
}

impl Meter {
    fn new(kind: Kind) -> Meter {
        let measure = match kind {
            Kind::ControllerMutation => Measure::Tokens(TokenBucket::full()),
            Kind::Produce | Kind::Fetch | Kind::Request => Measure::Rate(Rate::default()),
        };
        Meter { measure, limit: 0.0, throttled: Duration::ZERO }
    }

    fn record(&mut self, window: Window, amount: f64, now: Duration) {
        match &mut self.measure {
            Measure::Rate(rate) => rate.record(window, amount, now),
            Measure::Tokens(bucket) => bucket.take(window, self.limit, amount, now),
        }
    }

    /// Returns the throttle time, and adds it to the sum.
    fn throttle(&mut self, window: Window, time_max: Duration, now: Duration) -> Duration {
        let time = match &self.measure {
            Measure::Rate(rate) => rate.throttle_time(window, self.limit, now),
            Measure::Tokens(bucket) => bucket.throttle_time(window, self.limit, now),
        };
        let time = time.min(time_max);
        self.throttled = self.throttled.saturating_add(time);
        time
    }

    fn value(&self, window: Window, now: Duration) -> f64 {
        match &self.measure {
            Measure::Rate(rate) => rate.per_second(window, now),
            Measure::Tokens(bucket) => bucket.tokens(window, self.limit, now),
        }
    }
}

impl Usage {
    /// Creates a usage without rates. `mutation_window` is from `controller.quota.window.*`, and `window` from
    /// `quota.window.*`.
    pub fn new(window: Window, mutation_window: Window) -> Usage {
        let (users, clients, addresses) = Default::default();
        Usage { window, mutation_window, users, clients, addresses }
    }

    /// Forgets the rates of all users and client ids.
    pub fn clear_clients(&mut self) {
        (self.users, self.clients) = Default::default();
    }

    /// Records an amount without a check, in the unit of the limit times seconds.
    pub fn record(&mut self, quota: &Quota, amount: f64, now: Duration) {
        let window = self.window_of(quota.owner.kind);
        self.meter(quota, now).record(window, amount, now);
    }

    /// Returns the time for which the owner must pause; 0 if it is within its quota.
    ///
    /// The throttle time for request time is at most a sample, because a single slow request must not stop a client for
    /// long.
    pub fn throttle(&mut self, quota: &Quota, now: Duration) -> Duration {
        let window = self.window_of(quota.owner.kind);
        let time_max = if quota.owner.kind == Kind::Request { window.sample } else { Duration::MAX };
        self.meter(quota, now).throttle(window, time_max, now)
    }

    /// Records an amount, and returns the throttle time.
    pub fn charge(&mut self, quota: &Quota, amount: f64, now: Duration) -> Duration {
        self.record(quota, amount, now);
        self.throttle(quota, now)
    }

    /// Records a new connection.
    ///
    /// # Errors
    /// If the connection exceeds the limit: the delay before it closes, at most a sample.
    /// It does not count towards the rate then.
    pub fn connect(&mut self, address: IpAddr, limit: f64, now: Duration) -> Result<(), Duration> {
        let window = self.window;
        let rate = self.addresses.entry(&address, Rate::bytes_max(window), now, Rate::default);
        rate.record(window, 1.0, now);
        let delay = rate.throttle_time(window, limit, now);
        if delay.is_zero() {
            return Ok(());
        }

        rate.record(window, -1.0, now);
        Err(delay.min(window.sample))
    }

    /// Returns the state of each known owner, users first.
    pub fn readings(&self, now: Duration) -> impl Iterator<Item = Reading> {
        self.users.iter().chain(self.clients.iter()).map(move |(owner, meter)| Reading {
            quota: Quota { owner: owner.clone(), limit: meter.limit },
            value: meter.value(self.window_of(owner.kind), now),
            throttled: meter.throttled,
        })
    }

    fn window_of(&self, kind: Kind) -> Window {
        if kind == Kind::ControllerMutation { self.mutation_window } else { self.window }
    }

    fn meter(&mut self, Quota { owner, limit }: &Quota, now: Duration) -> &mut Meter {
        let name_bytes: usize = owner.user.iter().chain(&owner.client_id).map(|name| name.len()).sum();
        let meters = if owner.client_id.is_some() { &mut self.clients } else { &mut self.users };
        let meter = meters.entry(owner, name_bytes + Rate::bytes_max(self.window), now, || Meter::new(owner.kind));
        meter.limit = *limit;
        meter
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Window = Window { samples: 11, sample: Duration::from_secs(1) };
    const NOW: Duration = Duration::ZERO;

    fn quota(kind: Kind, client_id: Option<&str>, limit: f64) -> Quota {
        Quota { owner: Owner { kind, user: Some("ann".into()), client_id: client_id.map(Into::into) }, limit }
    }

    #[test]
    fn only_the_throttle_time_for_request_time_is_limited_to_a_sample() {
        let mut usage = Usage::new(WINDOW, WINDOW);
        let seconds = Kind::ALL.map(|kind| usage.charge(&quota(kind, None, 1.0), 100.0, NOW).as_secs());
        assert_eq!(seconds, [90, 90, 1, 89]);
    }

    #[test]
    fn a_new_limit_applies_to_the_rate_that_was_measured_before() {
        let mut usage = Usage::new(WINDOW, WINDOW);
        assert_eq!(usage.charge(&quota(Kind::Produce, None, 100.0), 1_000.0, NOW), Duration::ZERO);
        assert_eq!(usage.throttle(&quota(Kind::Produce, None, 50.0), NOW).as_secs(), 10);
    }

    #[test]
    fn a_flood_of_client_ids_does_not_displace_the_rate_of_a_user() {
        let mut usage = Usage::new(WINDOW, WINDOW);
        usage.record(&quota(Kind::Produce, None, 1.0), 100.0, NOW);
        for number in 0..3_000 {
            usage.record(&quota(Kind::Produce, Some(&format!("{number}{}", "x".repeat(32_000))), 1.0), 1.0, NOW);
        }
        assert!(usage.readings(NOW).count() < 1_100);
        assert_eq!(usage.throttle(&quota(Kind::Produce, None, 1.0), NOW).as_secs(), 90);
    }

    #[test]
    fn rejected_connections_do_not_count() {
        let mut usage = Usage::new(WINDOW, WINDOW);
        let address = IpAddr::from([10, 0, 0, 1]);
        assert_eq!((0..1_000).filter(|_| usage.connect(address, 2.0, NOW).is_ok()).count(), 20);
        assert_eq!(usage.connect(address, 2.0, NOW), Err(Duration::from_millis(500)));
        assert_eq!(usage.connect(address, 2.0, Duration::from_millis(500)), Ok(()));
    }
}
