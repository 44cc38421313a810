//! Decides which process maintains each table (pure).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use client::{Assignor, PreviousAssignment};
use protocol::TopicPartition;
use protocol::scram::ScramMechanism;
use serde::{Deserialize, Serialize};

use crate::topics::is_topic_name;

/// How the other processes reach a process.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Contact {
    pub url: String,
    /// The digest of the process's secret. Each user with `Describe` on the group can read it.
    pub id: String,
}

pub fn digest(secret: &str) -> String {
    format!("{:x}", Bytes::from(ScramMechanism::Sha256.hash(secret.as_bytes())))
}

/// The topics whose tables a process can maintain.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Offer {
    pub fills: BTreeSet<String>,
    /// The topics with erasures. They can be deleted or disabled.
    pub erases: BTreeSet<String>,
}

/// A process with its topics. In SyncGroup, each member gets all shares as JSON.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Share {
    pub contact: Contact,
    pub topics: Offer,
}

/// The JSON of a member in JoinGroup.
#[derive(Serialize, Deserialize)]
pub struct Candidate {
    pub contact: Contact,
    pub offer: Offer,
    /// The topics that it fills now, and the generation in which it got them.
    pub filling: Vec<String>,
    pub generation: i32,
}

/// Divides the topics evenly among the members that offer them, and moves as few as possible.
pub fn divide(members: &BTreeMap<String, Candidate>) -> Vec<Share> {
    let mut counts = BTreeMap::new();
    let mut offers = BTreeMap::new();
    let mut previous = BTreeMap::new();
    for (id, member) in members {
        // A table has one writer, so the assignor sees one partition.
        counts.extend(member.offer.fills.iter().map(|topic| (topic.clone(), 1)));
        offers.insert(id.clone(), Vec::from_iter(member.offer.fills.iter().cloned()));
        let partitions = member.filling.iter().map(|topic| TopicPartition::new(topic.as_str(), 0)).collect();
        previous.insert(id.clone(), PreviousAssignment { partitions, generation: member.generation });
    }
    let mut assigned = Assignor::Sticky.assign(&counts, &offers, &previous);

    // The process that fills a table also erases in it. Any other topic goes to the first member that offers it.
    let mut taken = BTreeSet::from_iter(counts.into_keys());
    let mut shares = Vec::new();
    for (id, member) in members {
        let fills = assigned.remove(id).into_iter().flatten().map(|(topic, _)| topic).collect();
        let erases = &member.offer.erases - &taken;
        taken.extend(erases.iter().cloned());
        shares.push(Share { contact: member.contact.clone(), topics: Offer { fills, erases } });
    }
    shares
}

/// The last division of the topics, as one process sees it.
#[derive(Clone, Default, PartialEq)]
pub struct Plan {
    pub own: Offer,
    pub peers: Vec<Share>,
    /// Whether the group has other members and works, so that it will soon assign each new topic.
    pub is_shared: bool,
}

impl Plan {
    pub fn new(shares: Vec<Share>, contact: &Contact) -> Plan {
        let (mut own, peers): (Vec<_>, Vec<_>) = shares.into_iter().partition(|share| share.contact == *contact);
        Plan { own: own.pop().map(|share| share.topics).unwrap_or_default(), is_shared: !peers.is_empty(), peers }
    }

    /// Whether other members exist, whose topics are still unknown.
    pub fn is_pending(&self) -> bool {
        self.is_shared && self.peers.is_empty()
    }

    /// Returns the topics of the other processes, and without an owner the `wanted` topics that wait for one.
    pub fn elsewhere<'a>(&self, wanted: impl Iterator<Item = &'a String>) -> BTreeMap<String, Option<Contact>> {
        let mut owners = BTreeMap::from_iter(wanted.filter(|it| !self.owns(it)).map(|it| (it.clone(), None)));
        for Share { contact, topics } in &self.peers {
            let names = topics.fills.iter().filter(|name| is_topic_name(name));
            owners.extend(names.map(|topic| (topic.clone(), Some(contact.clone()))));
        }
        owners
    }

    /// Whether another member has this secret.
    pub fn has_peer(&self, secret: &str) -> bool {
        let id = digest(secret);
        self.peers.iter().any(|peer| peer.contact.id == id)
    }

    /// Whether this process may write the topic's table.
    pub fn owns(&self, topic: &str) -> bool {
        let is_assigned = self.own.fills.contains(topic) || self.own.erases.contains(topic);
        is_assigned || (!self.is_shared && !self.peers.iter().any(|peer| peer.topics.fills.contains(topic)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each member has the topics that it can fill, that it can erase, and that it fills now. A letter is a topic.
    fn plans(members: &[[&str; 3]]) -> Vec<Plan> {
        let names = |letters: &str| BTreeSet::from_iter(letters.chars().map(String::from));
        let candidates = BTreeMap::from_iter((0..).zip(members).map(|(number, [fills, erases, filling])| {
            let offer = Offer { fills: names(fills), erases: names(erases) };
            let contact = Contact { id: digest(&format!("secret-{number}")), ..Contact::default() };
            (number.to_string(), Candidate { contact, offer, filling: Vec::from_iter(names(filling)), generation: 1 })
        }));
        candidates.values().map(|it| Plan::new(divide(&candidates), &it.contact)).collect()
    }

    fn owned(plans: &[Plan]) -> Vec<String> {
        plans.iter().map(|plan| ('a'..='f').filter(|it| plan.owns(&it.to_string())).collect()).collect()
    }

    #[test]
    fn a_new_process_gets_an_even_share_and_no_other_topic_moves() {
        let plans = plans(&[["abcdef", "", "ace"], ["abcdef", "", "bdf"], ["abcdef", "", ""]]);
        assert_eq!(owned(&plans), ["ce", "df", "ab"]);
    }

    #[test]
    fn the_description_of_the_group_does_not_make_its_reader_a_peer() {
        let plan = plans(&[["a", "", ""], ["b", "", ""]]).remove(0);
        assert!(plan.has_peer("secret-1"));
        assert!(!plan.has_peer(&plan.peers[0].contact.id) && !plan.has_peer(""));
    }

    #[test]
    fn an_erasure_has_one_owner_and_takes_no_topic_from_the_process_that_fills_it() {
        assert_eq!(owned(&plans(&[["", "abd", ""], ["abc", "ade", ""]])), ["d", "abce"]);
    }

    #[test]
    fn a_new_topic_waits_only_for_a_working_group_with_other_members() {
        assert_eq!(owned(&plans(&[["a", "", ""]])), ["abcdef"]);
        let mut plans = plans(&[["a", "", ""], ["b", "", ""]]);
        plans[0].is_shared = false;
        assert_eq!(owned(&plans), ["acdef", "b"]);
    }
}
