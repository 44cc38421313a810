//! Sorts the members of a group into profiles, and compares two profiles: rules D, E and F.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};

use diagnostics::{CollisionKind, Side};
use twox_hash::XxHash64;

use super::name::{explicit_name, is_connect_task};
use crate::notice::client_text;
use crate::{Caller, MemberSummary};

/// The rules compare this many of the oldest profiles, and as many of the newest.
const PROFILES_AT_EACH_END: usize = 16;
/// A longer subscription counts as unknown.
pub(crate) const TOPICS_MAX: usize = 256;
/// A longer name is not a topic.
const TOPIC_BYTES_MAX: usize = 249;
/// The hosts and the topics that a [`Side`] lists.
const LISTED_MAX: usize = 3;

/// The properties that the instances of an application have in common. `None` is unknown, and differs from nothing.
#[derive(Clone, Debug, Hash, PartialEq, Eq, PartialOrd, Ord)]
struct Traits {
    principal: Option<String>,
    library: Option<String>,
    /// Empty if the protocol has no subscriptions.
    topics: Option<BTreeSet<String>>,
    name: Option<String>,
    /// Set if two members are the same Connect task: false for the older, true for the newer.
    is_copy: Option<bool>,
}

/// The members that have the same traits.
#[derive(Debug)]
pub(super) struct Profile {
    traits: Traits,
    /// Identifies the profile in the next review.
    pub fingerprint: u64,
    client_id: String,
    hosts: BTreeSet<String>,
    /// Assigned topics to which the members do not subscribe.
    foreign_topics: BTreeSet<String>,
    pub members: u32,
    /// The members of all profiles that differ only in their names.
    /// If names are host names, a rollout lowers only this number.
    pub relatives: u32,
    /// The join of the oldest member, in milliseconds since 1970. `None` if it joined at an earlier coordinator.
    pub joined_ms: Option<i64>,
    last_joined_ms: Option<i64>,
    heard_ms: Option<i64>,
}

/// A difference between two profiles, and the time for which it must last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Difference {
    /// No deployment looks like this, so some seconds are enough.
    Clear(CollisionKind),
    /// A deployment can look like this, so it must outlast the grace period.
    Lasting(CollisionKind),
}

/// Returns the profiles of members with their subscriptions, oldest first.
pub(super) fn profiles(group_id: &str, mut members: Vec<(MemberSummary, Option<Vec<String>>)>) -> Vec<Profile> {
    members.sort_by_key(|(member, _)| member.joined_ms);
    let copies = copies(members.iter().map(|(member, _)| member.client_id.as_str()).collect());

    let mut by_traits = BTreeMap::<Traits, Profile>::new();
    for ((member, topics), is_copy) in members.into_iter().zip(copies) {
        let is_plausible = |topics: &Vec<String>| topics.iter().all(|topic| topic.len() <= TOPIC_BYTES_MAX);
        let topics = topics.filter(is_plausible).map(BTreeSet::from_iter);
        let known = [member.principal.as_deref(), member.client_software.as_deref()];
        let traits = Traits { topics, is_copy, ..Traits::of(&member.client_id, known, group_id) };
        by_traits
            .entry(traits)
            .or_insert_with_key(|traits| Profile::new(traits.clone(), &member.client_id))
            .add(member);
    }

    let mut profiles: Vec<_> = by_traits.into_values().collect();
    for family in profiles.chunk_by_mut(|a, b| a.traits.without_name() == b.traits.without_name()) {
        let relatives = family.iter().map(|profile| profile.members).sum();
        for profile in family.iter_mut() {
            profile.relatives = relatives;
        }
    }

    profiles.sort_by_key(|profile| profile.joined_ms);
    if profiles.len() > 2 * PROFILES_AT_EACH_END {
        profiles.drain(PROFILES_AT_EACH_END..profiles.len() - PROFILES_AT_EACH_END);
    }
    profiles
}

/// Returns [`Traits::is_copy`] for client ids that are ordered by age.
fn copies(client_ids: Vec<&str>) -> Vec<Option<bool>> {
    let mut copies = vec![None; client_ids.len()];
    let mut originals = BTreeMap::new();
    for (index, id) in client_ids.into_iter().enumerate().filter(|(_, id)| is_connect_task(id)) {
        let original = *originals.entry(id).or_insert(index);
        if original != index {
            copies[original] = Some(false);
            copies[index] = Some(true);
        }
    }
    copies
}

/// Describes a client that is not a member.
pub(crate) fn side_of(caller: &Caller, group_id: &str) -> Side {
    let known = [caller.principal.as_deref(), caller.client_software.as_deref()];
    let mut profile = Profile::new(Traits::of(&caller.client_id, known, group_id), &caller.client_id);
    profile.hosts.insert(caller.client_host.clone());
    profile.side()
}

pub(crate) fn fingerprint(value: impl Hash) -> u64 {
    let mut hasher = XxHash64::with_seed(0);
    value.hash(&mut hasher);
    hasher.finish()
}

impl Traits {
    fn of(client_id: &str, [principal, software]: [Option<&str>; 2], group_id: &str) -> Traits {
        Traits {
            principal: principal.map(str::to_owned),
            library: software.and_then(|software| software.split(' ').next()).map(str::to_owned),
            topics: None,
            name: explicit_name(client_id, group_id),
            is_copy: None,
        }
    }

    fn without_name(&self) -> impl PartialEq {
        (&self.principal, &self.library, &self.topics)
    }
}

impl Profile {
    fn new(traits: Traits, client_id: &str) -> Profile {
        Profile {
            fingerprint: fingerprint(&traits),
            traits,
            client_id: client_text(client_id),
            hosts: BTreeSet::new(),
            foreign_topics: BTreeSet::new(),
            members: 0,
            relatives: 0,
            joined_ms: None,
            last_joined_ms: None,
            heard_ms: None,
        }
    }

    /// Adds a member that is younger than the others.
    fn add(&mut self, member: MemberSummary) {
        if self.members == 0 {
            self.joined_ms = member.joined_ms;
        }
        self.members += 1;
        self.last_joined_ms = member.joined_ms;
        self.heard_ms = self.heard_ms.max(member.heard_ms);
        self.hosts.insert(member.client_host);

        if let Some(topics) = &self.traits.topics {
            let assigned =
                member.assignment.into_iter().take(TOPICS_MAX).filter(|(_, partitions)| !partitions.is_empty());
            self.foreign_topics.extend(assigned.map(|(topic, _)| topic).filter(|topic| !topics.contains(topic)));
        }
    }

    pub fn side(&self) -> Side {
        let listed = |text: &String| client_text(text.trim_start_matches('/'));
        Side {
            name: self.traits.name.as_deref().map(client_text),
            client_id: self.client_id.clone(),
            principal: self.traits.principal.as_deref().map(client_text),
            library: self.traits.library.as_deref().map(client_text),
            hosts: self.hosts.iter().take(LISTED_MAX).map(listed).collect(),
            topics: self.traits.topics.iter().flatten().take(LISTED_MAX).map(listed).collect(),
            members: self.members,
            joined_ms: self.joined_ms,
        }
    }

    /// Whether a member has sent a request since the newer profile joined.
    /// A killed member stays in its group until its session ends.
    pub fn has_outlived_join_of(&self, newer: &Profile) -> bool {
        self.heard_ms >= newer.last_joined_ms
    }

    /// Returns the strongest sign that a newer profile belongs to another application.
    pub fn difference(&self, newer: &Profile) -> Option<Difference> {
        let ours = &self.traits;
        let theirs = &newer.traits;
        let shares_host = !self.hosts.is_disjoint(&newer.hosts);
        let has_other_topics = self.has_other_topics(newer);
        // A name that appears only on a single, separate host can be the name of that host.
        let names_count = shares_host || self.hosts.len() > 1 || newer.hosts.len() > 1;
        let names_differ = names_count && differ(&ours.name, &theirs.name);

        if differ(&ours.is_copy, &theirs.is_copy) {
            return Some(Difference::Clear(CollisionKind::ConnectTask));
        }
        if names_differ && shares_host && ours.topics.is_some() && ours.topics == theirs.topics {
            return Some(Difference::Clear(CollisionKind::Names));
        }

        // The listeners of a Spring application have their own topics and names.
        let can_be_listeners = shares_host && has_other_topics != Some(false);
        let signs = [
            (self.holds_topic_of(newer) || newer.holds_topic_of(self), CollisionKind::ForeignAssignment),
            (!can_be_listeners && differ(&ours.principal, &theirs.principal), CollisionKind::Principals),
            (!can_be_listeners && differ(&ours.library, &theirs.library), CollisionKind::Libraries),
            (!can_be_listeners && names_differ, CollisionKind::Names),
            (!can_be_listeners && has_other_topics == Some(true), CollisionKind::Topics),
        ];
        signs.into_iter().find_map(|(holds, kind)| holds.then_some(Difference::Lasting(kind)))
    }

    /// Whether the profiles have no topic in common, and their names do not explain that.
    pub fn deserves_note(&self, newer: &Profile) -> bool {
        let are_named = self.traits.name.is_some() && newer.traits.name.is_some();
        self.has_other_topics(newer) == Some(true) && (!are_named || self.hosts.is_disjoint(&newer.hosts))
    }

    /// Whether the profiles have no topic in common. `None` if that is unknown.
    fn has_other_topics(&self, other: &Profile) -> Option<bool> {
        let ours = self.traits.topics.as_ref()?;
        let theirs = other.traits.topics.as_ref()?;
        Some(!ours.is_empty() && !theirs.is_empty() && ours.is_disjoint(theirs))
    }

    fn holds_topic_of(&self, other: &Profile) -> bool {
        other.traits.topics.as_ref().is_some_and(|topics| !topics.is_disjoint(&self.foreign_topics))
    }
}

fn differ<T: PartialEq>(ours: &Option<T>, theirs: &Option<T>) -> bool {
    ours.is_some() && theirs.is_some() && ours != theirs
}
