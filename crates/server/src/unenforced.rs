//! Access rules in the metadata of a cluster that Apache Kafka ran before. Yeoul stores them, but does not enforce them yet.

use metadata::Image;

use crate::Broker;

/// Logs one warning with the number of each kind.
pub(crate) fn warn_at_start(broker: &Broker) {
    if let Some(rules) = rules(&broker.published().image) {
        tracing::warn!(
            hint = "allow only trusted hosts to connect, for example in the firewall",
            "the cluster metadata contains {rules}, which Yeoul does not enforce yet"
        );
    }
}

fn rules(image: &Image) -> Option<String> {
    let security = &image.security;
    let counts = [
        ("SCRAM credentials", security.scram_credentials().count()),
        ("delegation tokens", security.tokens().count()),
    ];
    let found = counts.iter().filter(|(_, count)| *count > 0);
    let found: Vec<String> = found.map(|(name, count)| format!("{name} ({count})")).collect();
    (!found.is_empty()).then(|| found.join(", "))
}

#[cfg(test)]
mod tests {
    use metadata::Delta;
    use protocol::messages::UserScramCredentialRecord;

    use super::*;

    #[test]
    fn the_warning_counts_the_rules_of_each_kind() {
        let mut image = Image::default();
        assert_eq!(rules(&image), None);
        let user = UserScramCredentialRecord { name: "ann".into(), mechanism: 1, ..Default::default() };
        image.apply(&user.into(), &mut Delta::default()).unwrap();
        assert_eq!(rules(&image).as_deref(), Some("SCRAM credentials (1)"));
    }
}
