//! The value of `--ack-pattern`: a cycle of acknowledgements. Pure.

use std::collections::HashMap;

use client::AcknowledgeType;

/// The types with the names of Kafka's constants.
pub const TYPES: [(&str, AcknowledgeType); 4] = [
    ("ACCEPT", AcknowledgeType::Accept),
    ("RELEASE", AcknowledgeType::Release),
    ("REJECT", AcknowledgeType::Reject),
    ("RENEW", AcknowledgeType::Renew),
];

/// A cycle with at least one entry.
#[derive(Clone, Debug)]
pub struct AcknowledgePattern {
    entries: Vec<AcknowledgeType>,
    /// The next entry of each renewed record, by partition and offset.
    renewed: HashMap<(i32, i64), usize>,
}

impl AcknowledgePattern {
    /// Parses names in any case, separated by commas.
    pub fn parse(text: &str) -> Result<AcknowledgePattern, String> {
        let named = |word: &str| match TYPES.iter().find(|(name, _)| name.eq_ignore_ascii_case(word.trim())) {
            Some((_, kind)) => Ok(*kind),
            None => Err(format!("--ack-pattern contains `{word}`, which is not accept, release, reject or renew")),
        };
        Ok(AcknowledgePattern {
            entries: text.split(',').map(named).collect::<Result<_, _>>()?,
            renewed: HashMap::new(),
        })
    }

    /// Returns whether all entries have this type.
    pub fn has_only(&self, kind: AcknowledgeType) -> bool {
        self.entries.iter().all(|entry| *entry == kind)
    }

    /// Returns the acknowledgement for this delivery of a record.
    pub fn next(&mut self, partition: i32, offset: i64) -> AcknowledgeType {
        let entry = self.renewed.remove(&(partition, offset)).unwrap_or(offset as usize) % self.entries.len();
        if self.entries[entry] == AcknowledgeType::Renew {
            self.renewed.insert((partition, offset), entry + 1);
        }
        self.entries[entry]
    }
}

#[cfg(test)]
mod tests {
    use client::AcknowledgeType::{Accept, Release, Renew};

    use super::*;

    #[test]
    fn the_offset_selects_the_entry_and_only_a_renewed_record_advances() {
        let mut pattern = AcknowledgePattern::parse("accept, Release,renew").unwrap();
        assert_eq!([3, 4, 5, 4, 5].map(|offset| pattern.next(0, offset)), [Accept, Release, Renew, Release, Accept]);
        assert!(AcknowledgePattern::parse("accept,,reject").is_err());
    }
}
