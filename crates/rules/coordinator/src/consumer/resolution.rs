//! Decides when to match a regular expression against the topics. The broker does this in the background, with the
//! permissions of the member whose heartbeat has started it.

use std::sync::Arc;

use protocol::messages::ConsumerGroupRegularExpressionValue;

use super::memory::regex_bytes;
use super::record::{ConsumerRecord, Member, sorted};
use super::{ConsumerGroup, fits, regex_of};
use crate::context::Context;
use crate::{Cause, Notice, Rebalance};

/// The shortest pause between two resolutions of an expression.
const PAUSE_MS_MIN: i64 = 1_000;
/// The longest pause after a change of the topics. A resolution without a result is also repeated after this time.
const PAUSE_MS_MAX: i64 = 10_000;
/// The pause is this multiple of the last resolution's duration, so that a busy broker resolves less often.
const PAUSE_FACTOR: i64 = 100;

/// The progress of a regular expression. Times are uptimes.
#[derive(Debug, Default)]
pub(super) struct Resolution {
    /// The time and the version of the catalog at the last start.
    started: Option<(i64, u64)>,
    /// `None` until the last start has a result.
    duration_ms: Option<i64>,
    /// The event that introduced the expression. It is the cause of the rebalance after the first result.
    first_cause: Option<Rebalance>,
}

impl Resolution {
    fn is_due(&self, context: &Context) -> bool {
        let Some((started_ms, version)) = self.started else { return true };
        let pause_ms = match self.duration_ms {
            None => PAUSE_MS_MAX,
            Some(_) if version == context.catalog.version => context.settings.consumer.regex_refresh_interval_ms,
            Some(duration_ms) => (duration_ms * PAUSE_FACTOR).clamp(PAUSE_MS_MIN, PAUSE_MS_MAX),
        };
        context.now.uptime_ms - started_ms >= pause_ms
    }
}

impl ConsumerGroup {
    /// The sorted topics of a member's regular expression. `None` if it has none, or if there is no result yet.
    pub(super) fn resolved_topics(&self, member: &Member) -> Option<&[String]> {
        Some(&self.saved.regexes.get(regex_of(member)?)?.topics)
    }

    pub(super) fn has_unresolved_regex(&self) -> bool {
        self.index.regexes.keys().len() > self.saved.regexes.len()
    }

    pub(super) fn expect_resolution(&mut self, member: &Member, cause: Rebalance) {
        if let Some(regex) = regex_of(member).filter(|regex| !self.saved.regexes.contains_key(*regex)) {
            self.resolutions.entry(regex.into()).or_default().first_cause.get_or_insert(cause);
        }
    }

    /// Returns the member's regular expression if the broker must resolve it now.
    pub(super) fn start_resolution(&mut self, member: &Member, context: &Context) -> Option<Arc<str>> {
        let regex = regex_of(member)?;
        if self.resolutions.get(regex).is_some_and(|resolution| !resolution.is_due(context)) {
            return None;
        }

        let regex: Arc<str> = regex.into();
        let resolution = self.resolutions.entry(regex.clone()).or_default();
        resolution.started = Some((context.now.uptime_ms, context.catalog.version));
        resolution.duration_ms = None;
        Some(regex)
    }

    /// Stores the topics that match an expression, and rebalances if they have changed.
    pub fn regex_resolved(&mut self, regex: Arc<str>, topics: Vec<String>, version: i64, context: &mut Context) {
        let Some(resolution) = self.resolutions.get_mut(&regex) else { return };
        resolution.duration_ms = resolution.started.map(|(started_ms, _)| context.now.uptime_ms - started_ms);
        let rebalance = resolution.first_cause.take().unwrap_or_else(|| Rebalance::new(Cause::TopicsChanged));

        let topics = sorted(topics);
        let old = self.saved.regexes.get(&regex);
        if old.is_some_and(|old| old.topics == topics) {
            return;
        }

        let has_new_topics = old.is_some() || !topics.is_empty();
        let value = ConsumerGroupRegularExpressionValue { topics, version, timestamp: context.now.wall_ms };
        if !context.take_room(old.map_or(0, |old| regex_bytes(old)), regex_bytes(&value)) {
            // The group repeats a resolution without a result soon.
            resolution.duration_ms = None;
            return;
        }

        let record = ConsumerRecord::Regex(regex, Some(Arc::new(value)));
        if !fits(&self.id, &record, context) {
            return context.decision.send(Notice::TooLarge(self.id.clone()));
        }

        self.write(record, context);
        if has_new_topics {
            self.next_epoch(rebalance, context);
        }
    }

    /// Deletes the regular expression of a former subscription, unless another member uses it.
    pub(super) fn remove_unused_regex(&mut self, former: &Member, context: &mut Context) {
        if let Some(regex) = regex_of(former).filter(|regex| self.index.regexes.of(*regex) == 0) {
            self.resolutions.remove(regex);
            self.write(ConsumerRecord::Regex(regex.into(), None), context);
        }
    }
}
