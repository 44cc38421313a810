//! Tells the applications of a group apart by their client ids.
//!
//! A false alarm is worse than a missed alarm, so client ids that start with the same word count as a single application.

use std::collections::BTreeMap;

use crate::{Application, Member};

const SEPARATORS: [char; 6] = ['-', '_', '.', ':', '@', ' '];

/// Returns a client id without the parts that number its instances: `report-job` for `report-job-a`, `report-job-17` and `report-job2`.
/// Returns an empty name for an id that looks random from its start.
pub fn application_name(client_id: &str) -> &str {
    let (mut start, mut end) = (0, 0);
    for word in client_id.split(SEPARATORS) {
        let letters = word.trim_end_matches(|letter: char| letter.is_ascii_digit());
        let is_hex = word.len() >= 8 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
        if letters.len() < 2 || is_hex || letters.contains(|letter: char| letter.is_ascii_digit()) {
            break;
        }
        end = start + letters.len();
        start += word.len() + 1;
        if letters.len() < word.len() {
            break;
        }
    }
    &client_id[..end]
}

/// Returns the applications of a group's members, oldest first. Members without a name belong to no application.
pub(crate) fn applications(members: &[Member]) -> Vec<Application> {
    let mut by_first_word = BTreeMap::<&str, Application>::new();
    for (member, index) in members.iter().zip(0..) {
        let name = application_name(&member.client_id);
        let Some(first_word) = name.split(SEPARATORS).next().filter(|word| !word.is_empty()) else { continue };
        let new = || Application { name: name.to_owned(), joined_ms: member.joined_ms, members: Vec::new() };
        let application = by_first_word.entry(first_word).or_insert_with(new);
        application.name.truncate(common_words_len(&application.name, name));
        // An unknown time is older than all known times, because that member joined at an earlier coordinator.
        application.joined_ms = application.joined_ms.min(member.joined_ms);
        application.members.push(index);
    }
    let mut applications: Vec<_> = by_first_word.into_values().collect();
    applications.sort_by_key(|application| application.joined_ms);
    applications
}

fn common_words_len(a: &str, b: &str) -> usize {
    let common = a.split(SEPARATORS).zip(b.split(SEPARATORS)).take_while(|(a, b)| a == b);
    common.map(|(word, _)| word.len() + 1).sum::<usize>().saturating_sub(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(client_ids: &[&str]) -> Vec<String> {
        let member = |id: &&str| Member { client_id: (*id).to_owned(), ..Member::default() };
        let members: Vec<_> = client_ids.iter().map(member).collect();
        applications(&members).into_iter().map(|application| application.name).collect()
    }

    #[test]
    fn instances_of_an_application_have_the_same_name() {
        assert_eq!(names(&["report-job-a", "report-job-17", "report-job2"]), ["report-job"]);
        assert_eq!(names(&["consumer-orders-1", "consumer-orders-2"]), ["consumer-orders"]);
        assert_eq!(names(&["billing-7d9f8b6c4-xkqzp", "billing-cdfbd-mwvtz"]), ["billing"]);
        assert_eq!(names(&["shop-fadebeef-1c2d-StreamThread-1-consumer"]), ["shop"]);
        assert_eq!(names(&["주문-1", "주문-2"]), ["주문"]);
    }

    #[test]
    fn random_and_empty_client_ids_name_no_application() {
        assert!(names(&["3f2a9c1b77d0", "ab345678", "", "c1", "-"]).is_empty());
    }

    #[test]
    fn different_first_words_are_different_applications() {
        assert_eq!(
            names(&["invoice-export-1", "report-job-a", "rdkafka"]),
            ["invoice-export", "rdkafka", "report-job"]
        );
    }
}
