//! A decision in several steps, in which each step sees the records of the previous steps.

use metadata::{Delta, Image};
use protocol::messages::MetadataRecord;

use crate::{Context, Decision};

pub(crate) struct Draft<'a> {
    image: Image,
    config: &'a config::BrokerConfig,
    records: Vec<MetadataRecord>,
    /// The number of records in `image`. The records of the last step are never applied here.
    applied: usize,
}

impl<'a> Draft<'a> {
    pub(crate) fn new(context: &Context<'a>) -> Draft<'a> {
        Draft { image: context.image.clone(), config: context.config, records: Vec::new(), applied: 0 }
    }

    pub(crate) fn step<R>(&mut self, decide: impl FnOnce(&Context<'_>) -> Decision<R>) -> R {
        for record in &self.records[self.applied..] {
            let applied = self.image.apply(record, &mut Delta::default());
            debug_assert!(applied.is_ok(), "the record was decided for this image");
        }
        self.applied = self.records.len();

        // A step cannot draw random numbers through a shared reference.
        let decision = decide(&Context { image: &self.image, config: self.config, random: &mut || 0 });
        self.records.extend(decision.records);
        decision.reply
    }

    pub(crate) fn add(&mut self, decide: impl FnOnce(&Context<'_>) -> Vec<MetadataRecord>) {
        self.step(|context| Decision::of(decide(context)));
    }

    pub(crate) fn record_count(&self) -> usize {
        self.records.len()
    }

    pub(crate) fn finish<R>(self, reply: R) -> Decision<R> {
        Decision { records: self.records, reply }
    }
}
