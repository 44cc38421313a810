//! The traffic of single topics and brokers over time.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use protocol::Uuid;
use schemars::JsonSchema;
use serde::Serialize;

use crate::history::{Day, FirstHours};
use crate::topic::TrafficHistory;
use crate::{Broker, Point, Sample, Topic, Traffic};

/// Each sample copies up to 6 KiB for such a topic. Further topics have only half hours.
const DETAILED_TOPICS_MAX: usize = 200;

/// The bytes a second during the last 24 hours, oldest first. The last point is the current rate, if that is known.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct TrafficLines {
    /// From producers.
    pub produced: Vec<Point>,
    /// To consumers.
    pub consumed: Vec<Point>,
}

/// The histories that change with each sample. In a [`Topic`], they would keep samples from sharing a quiet topic.
#[derive(Clone, Debug, Default)]
pub(crate) struct Charts {
    topics: Arc<HashMap<Uuid, FirstHours>>,
    brokers: BTreeMap<i32, (TrafficHistory, FirstHours)>,
}

impl Charts {
    /// Adds the rates of a sample. `before_ms` is the time of the previous sample.
    pub(crate) fn with(&self, sample: &Sample, before_ms: i64) -> Charts {
        let of_topic = |topic: &Arc<Topic>| {
            (topic.id, self.topics.get(&topic.id).cloned().unwrap_or_default().with(topic.traffic, sample.at_ms))
        };
        let of_broker = |broker: &Broker| {
            let (day, first) = self.brokers.get(&broker.id).cloned().unwrap_or_default();
            (broker.id, (day.with(broker.traffic, before_ms, sample.at_ms), first.with(broker.traffic, sample.at_ms)))
        };
        Charts {
            topics: Arc::new(sample.topics.iter().take(DETAILED_TOPICS_MAX).map(of_topic).collect()),
            brokers: sample.brokers.iter().map(of_broker).collect(),
        }
    }

    /// The history of a broker would reveal the traffic of hidden topics.
    pub(crate) fn without_brokers(&self) -> Charts {
        Charts { topics: Arc::clone(&self.topics), brokers: BTreeMap::new() }
    }
}

impl Sample {
    /// Returns the traffic of a topic of this sample.
    pub fn topic_lines(&self, topic: &Topic) -> TrafficLines {
        self.lines(&topic.history, self.charts.topics.get(&topic.id), topic.traffic)
    }

    /// Returns the traffic of the partitions that a broker has led. `None` if some topics are hidden from the viewer.
    pub fn broker_lines(&self, broker: &Broker) -> Option<TrafficLines> {
        let (day, first) = self.charts.brokers.get(&broker.id)?;
        Some(self.lines(day, Some(first), broker.traffic))
    }

    fn lines(&self, history: &TrafficHistory, first: Option<&FirstHours>, now: Option<Traffic>) -> TrafficLines {
        let line = |day: &Day, rate: fn(Traffic) -> f64| {
            let mut recent = first.map(|first| first.points(rate)).unwrap_or_default();
            recent.retain(|point| point.at_ms < self.at_ms);
            recent.extend(now.map(|traffic| Point { at_ms: self.at_ms, value: rate(traffic) }));
            let recent_ms = recent.first().map_or(self.at_ms, |point| point.at_ms);
            Vec::from_iter(day.points().filter(|point| point.at_ms < recent_ms).chain(recent))
        };
        TrafficLines {
            produced: line(&history.produced, |traffic| traffic.produced_bytes_per_second),
            consumed: line(&history.consumed, |traffic| traffic.consumed_bytes_per_second),
        }
    }
}
