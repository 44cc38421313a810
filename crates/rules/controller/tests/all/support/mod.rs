//! A controller in memory: metadata, settings, and consecutive numbers instead of random ones.
#![allow(dead_code, reason = "each test uses a part")]

use config::BrokerConfig;
use controller::{Context, Decision};
use metadata::{Image, Loader};
use protocol::Uuid;
use protocol::messages::*;

/// The log directory of every broker.
pub const DIRECTORY: Uuid = Uuid([5; 16]);

pub struct TestCluster {
    pub loader: Loader,
    pub config: BrokerConfig,
    draws: u64,
}

impl TestCluster {
    /// Creates a cluster with active brokers 1 to n, and settings that override the defaults.
    pub fn new(brokers: i32, settings: &[(&str, &str)]) -> TestCluster {
        let mut properties = BrokerConfig::standalone(std::path::Path::new("/data"));
        for (key, value) in settings.iter() {
            properties.set(*key, *value);
        }
        let (config, _) = BrokerConfig::new(&properties).expect("the settings are valid");
        let mut cluster = TestCluster { loader: Loader::default(), config, draws: 0 };
        cluster.apply(&metadata::bootstrap_features(metadata::MetadataVersion::LATEST));
        for id in 1..=brokers {
            cluster.apply(&[broker(id, None, false)]);
        }
        cluster
    }

    pub fn image(&self) -> &Image {
        self.loader.image()
    }

    pub fn apply(&mut self, records: &[MetadataRecord]) {
        for record in records {
            self.loader.apply(record).expect("the controller's records can be applied");
        }
    }

    /// Makes a decision and applies its records.
    pub fn run<R>(&mut self, decide: impl FnOnce(&mut Context<'_>) -> Decision<R>) -> R {
        let draws = &mut self.draws;
        let mut random = || {
            *draws += 1;
            draws.wrapping_mul(0x9e37_79b9_7f4a_7c15)
        };
        let image = self.loader.image().clone();
        let decision = decide(&mut Context { image: &image, config: &self.config, random: &mut random });
        self.apply(&decision.records);
        decision.reply
    }
}

/// The registration of a broker.
pub fn broker(broker_id: i32, rack: Option<&str>, fenced: bool) -> MetadataRecord {
    let (rack, log_dirs) = (rack.map(str::to_owned), vec![DIRECTORY]);
    RegisterBrokerRecord { broker_id, broker_epoch: 10, rack, fenced, log_dirs, ..Default::default() }.into()
}
