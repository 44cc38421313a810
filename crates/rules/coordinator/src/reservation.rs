//! Reserved group names, and `yeoul.group.auto.create.enable`. Both reject a request before it changes its group.

use std::fmt;
use std::net::IpAddr;

use authorizer::Hosts;
use config::keys::group::*;
use diagnostics::Side;

use crate::collision::{fingerprint, side_of};
use crate::context::Context;
use crate::notice::client_text;
use crate::{Caller, LiveGroups, Notice, Request};

/// A partition logs this many different rejections in a minute.
const LOGGED_MAX: usize = 8;
const MINUTE_MS: i64 = 60_000;

/// The settings of a reserved group. A client must match each list that is not empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reservation<'a> {
    /// `yeoul.group.owner`.
    pub owner: &'a str,
    /// `yeoul.group.allowed.client.ids`: patterns with `*`, separated by commas.
    pub client_ids: &'a str,
    /// `yeoul.group.allowed.principals`: patterns with `*`, separated by semicolons, because the names in certificates
    /// contain commas.
    pub principals: &'a str,
    /// `yeoul.group.allowed.hosts`: addresses and CIDR ranges, separated by commas.
    pub hosts: &'a str,
}

/// The reason for `GROUP_AUTHORIZATION_FAILED`. It displays as a sentence without control characters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Denial {
    /// The group has this owner, and the client does not match this setting.
    Reserved(String, &'static str),
    /// The group does not exist, and clients may not create it.
    Unknown,
}

/// The rejections that are in the log already.
#[derive(Debug, Default)]
pub(crate) struct LoggedDenials {
    since_ms: i64,
    fingerprints: Vec<u64>,
}

impl<'a> Reservation<'a> {
    /// The names of the settings, in the order of the fields.
    pub const SETTINGS: [&'static str; 4] = [
        YEOUL_GROUP_OWNER.name,
        YEOUL_GROUP_ALLOWED_CLIENT_IDS.name,
        YEOUL_GROUP_ALLOWED_PRINCIPALS.name,
        YEOUL_GROUP_ALLOWED_HOSTS.name,
    ];

    /// Reads the values of [`Reservation::SETTINGS`]. Returns `None` without an owner.
    pub fn new(values: [Option<&'a str>; 4]) -> Option<Reservation<'a>> {
        let [owner, client_ids, principals, hosts] = values.map(|value| value.unwrap_or_default().trim());
        (!owner.is_empty()).then_some(Reservation { owner, client_ids, principals, hosts })
    }

    /// Returns the name of the first setting that a client does not match.
    /// An unknown client id or principal is not checked.
    pub fn mismatch(&self, client_id: Option<&str>, principal: Option<&str>, host: &str) -> Option<&'static str> {
        let address = || host.trim_start_matches('/').parse::<IpAddr>().ok();
        let passes = [
            client_id.is_none_or(|id| allows(self.client_ids, ',', |pattern| matches(pattern, id))),
            principal.is_none_or(|name| allows(self.principals, ';', |pattern| matches(pattern, name))),
            allows(self.hosts, ',', |hosts| address().is_some_and(|address| Hosts::parse(hosts).contains(address))),
        ];
        passes.iter().zip(&Self::SETTINGS[1..]).find_map(|(passes, name)| (!passes).then_some(*name))
    }
}

fn allows(list: &str, separator: char, is_match: impl Fn(&str) -> bool) -> bool {
    list.is_empty() || list.split(separator).map(str::trim).any(is_match)
}

/// Whether a text matches a pattern in which `*` stands for any characters. Takes linear time.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == text };
    let (middle, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    let Some(inner) = text.strip_prefix(start).and_then(|text| text.strip_suffix(end)) else { return false };

    // The earliest occurrence of each part leaves the most text for the next parts.
    let mut unmatched = inner;
    for part in middle.split('*') {
        let Some((_, after)) = unmatched.split_once(part) else { return false };
        unmatched = after;
    }
    true
}

impl fmt::Display for Denial {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Denial::Reserved(owner, setting) => {
                write!(formatter, "the group is reserved for {owner}, and the client does not match {setting}")
            }
            Denial::Unknown => {
                formatter.write_str("the group does not exist, and yeoul.group.auto.create.enable is false")
            }
        }
    }
}

impl LiveGroups {
    /// Returns the reason why the sender may not join or commit, and reports it.
    pub(crate) fn denial(&mut self, request: &Request, context: &mut Context) -> Option<Denial> {
        let (caller, client_id) = checked_sender(request)?;
        let group_id = request.group_id()?;

        let own = context.catalog.image.configs.of_group(group_id);
        let values = [
            own.text(YEOUL_GROUP_OWNER),
            own.text(YEOUL_GROUP_ALLOWED_CLIENT_IDS),
            own.text(YEOUL_GROUP_ALLOWED_PRINCIPALS),
            own.text(YEOUL_GROUP_ALLOWED_HOSTS),
        ];
        let denial = match Reservation::new(values) {
            Some(reservation) => {
                let setting = reservation.mismatch(client_id, caller.principal.as_deref(), &caller.client_host)?;
                Denial::Reserved(client_text(reservation.owner), setting)
            }
            None if self.may_use(group_id, context) => return None,
            None => Denial::Unknown,
        };

        if let Some(client) = self.logged_denials.admit(group_id, caller, context.now.uptime_ms) {
            context.decision.send(Notice::Denied(client_text(group_id), client, denial.clone()));
        }
        Some(denial)
    }

    fn may_use(&self, group_id: &str, context: &Context) -> bool {
        let names = &context.settings.names;
        names.creates_groups
            || self.find(group_id).is_some()
            || names.created_groups.iter().any(|pattern| matches(pattern, group_id))
    }
}

/// Returns the sender of a request that needs a check, with the client id that must match.
fn checked_sender(request: &Request) -> Option<(&Caller, Option<&str>)> {
    let caller = match request {
        // A tool may reset the offsets of any group.
        Request::OffsetCommit { caller, request, .. }
            if caller.is_admin && request.generation_id_or_member_epoch < 0 =>
        {
            return None;
        }
        Request::OffsetCommit { caller, .. } => caller,
        // A producer has its own client id. It commits for a member, whose client id has passed the check.
        Request::TxnOffsetCommit { caller, request, .. } if request.generation_id_or_member_epoch >= 0 => {
            return Some((caller, None));
        }
        Request::TxnOffsetCommit { caller, .. } => caller,
        _ => request.member()?.0,
    };
    Some((caller, Some(&caller.client_id)))
}

impl LoggedDenials {
    /// Returns the client if the log should name it. Rejected clients try again and again.
    fn admit(&mut self, group_id: &str, caller: &Caller, uptime_ms: i64) -> Option<Box<Side>> {
        if uptime_ms - self.since_ms >= MINUTE_MS {
            *self = LoggedDenials { since_ms: uptime_ms, fingerprints: Vec::new() };
        }

        let fingerprint = fingerprint((group_id, &caller.client_id, &caller.client_host, &caller.principal));
        if self.fingerprints.len() >= LOGGED_MAX || self.fingerprints.contains(&fingerprint) {
            return None;
        }

        self.fingerprints.push(fingerprint);
        Some(Box::new(side_of(caller, group_id)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_characters() {
        assert!(
            matches("billing-*", "billing-") && matches("*-a-*-b", "x-a-y-b") && matches("*", "") && matches("a", "a")
        );
        assert!(
            !matches("billing-*", "billing") && !matches("a*a", "a") && !matches("*b*a*", "ab") && !matches("a", "ab")
        );
    }

    #[test]
    fn a_client_must_match_an_entry_of_each_list() {
        let values = ["payments", "a-*, b", "User:CN=x,O=y;User:z", "10.1.0.0/16,::1"];
        let reservation = Reservation::new(values.map(Some)).unwrap();
        let mismatch = |id, principal, host| reservation.mismatch(Some(id), Some(principal), host);
        assert_eq!(mismatch("a-1", "User:CN=x,O=y", "/10.1.9.9"), None);
        assert_eq!(mismatch("b", "User:z", "/0:0:0:0:0:0:0:1"), None);
        assert_eq!(mismatch("c", "User:z", "/10.1.9.9"), Some("yeoul.group.allowed.client.ids"));
        assert_eq!(mismatch("b", "User:CN=x", "/10.1.9.9"), Some("yeoul.group.allowed.principals"));
        assert_eq!(mismatch("b", "User:z", "/10.2.0.0"), Some("yeoul.group.allowed.hosts"));
    }
}
