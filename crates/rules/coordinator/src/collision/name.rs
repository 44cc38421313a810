//! Finds the name of an application in a client id.

const SEPARATORS: [char; 7] = ['-', '_', '.', ':', '@', '/', ' '];
/// Words that tell the deployments of an application apart.
const STAGES: [&str; 3] = ["blue", "green", "canary"];
/// The names in the default ids of client libraries.
const DEFAULTS: [&str; 8] =
    ["rdkafka", "sarama", "kgo", "kafkajs", "kafka-python", "aiokafka", "ruby-kafka", "consumer"];
/// The characters of Kubernetes' generated names. They contain no vowel.
const POD_ALPHABET: &str = "bcdfghjklmnpqrstvwxz2456789";
const POD_SUFFIX_BYTES: usize = 5;
/// The rest of a longer client id is ignored.
const ID_BYTES_MAX: usize = 255;

/// Returns a client id without the parts that tell its instances apart: numbers, UUIDs, pod suffixes, `blue`, `green`
/// and `canary`. `billing-7d9f8b6c4-xkqzp` and `billing-green-2` both give `billing`.
/// The result is empty for a random id.
pub fn application_name(client_id: &str) -> String {
    let mut name = String::new();
    let mut follows_hash = false;
    let mut word_count = 0;
    for part in client_id[..client_id.floor_char_boundary(ID_BYTES_MAX)].split_inclusive(SEPARATORS) {
        let word = part.trim_end_matches(SEPARATORS);
        let letters = word.trim_end_matches(|letter: char| letter.is_ascii_digit());
        let is_suffix = follows_hash && (word.len() == POD_SUFFIX_BYTES || is_hex(word));
        follows_hash = is_suffix || is_hash(word);

        // `v2` and the last word of `report-job-a` count instances, but `app-a` and `app-b` have no other name.
        let is_counter = letters.is_empty() || (letters.len() == 1 && (letters != word || word_count >= 2));
        let is_stage = STAGES.iter().any(|stage| letters.eq_ignore_ascii_case(stage));
        if !follows_hash && !is_counter && !is_stage && !has_digit(letters) {
            name.extend([letters, &part[word.len()..]]);
            word_count += 1;
        }
    }
    name.trim_end_matches(SEPARATORS).to_owned()
}

/// Like [`application_name`], but `None` if the application has not chosen its client id.
pub(super) fn explicit_name(client_id: &str, group_id: &str) -> Option<String> {
    let is_of_java = client_id.strip_prefix("consumer-").is_some_and(|rest| rest.starts_with(group_id));
    // A worker of Kafka Connect adds its host name and its port.
    let is_of_worker = client_id.starts_with("connect-") && client_id.contains(':');
    if is_of_java || is_of_worker {
        return None;
    }

    let name = application_name(client_id);
    let is_default = DEFAULTS.iter().any(|known| name.eq_ignore_ascii_case(known));
    if name.is_empty() || is_default { None } else { Some(name) }
}

/// Whether the id belongs to a sink task of Kafka Connect: `connector-consumer-CONNECTOR-TASK`.
pub(super) fn is_connect_task(client_id: &str) -> bool {
    let task = client_id.strip_prefix("connector-consumer-").and_then(|rest| rest.rsplit_once('-'));
    task.is_some_and(|(_, number)| number.parse::<u32>().is_ok())
}

fn is_hash(word: &str) -> bool {
    let is_mixed = has_digit(word.trim_end_matches(|letter: char| letter.is_ascii_digit()));
    let is_of_pod = word.len() <= 2 * POD_SUFFIX_BYTES && word.chars().all(|letter| POD_ALPHABET.contains(letter));
    word.len() >= POD_SUFFIX_BYTES && (is_mixed || is_of_pod || (is_hex(word) && (word.len() >= 8 || has_digit(word))))
}

fn is_hex(word: &str) -> bool {
    word.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn has_digit(word: &str) -> bool {
    word.bytes().any(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instances_of_an_application_have_the_same_name() {
        let numbered = ["billing", "billing-17", "billing2", "billing-v2", "billing-10.0.0.7", "Blue-billing_canary-3"];
        let generated = ["billing-7d9f8b6c4-abcde", "billing-cdfbd-mwvtz", "billing-x7k2p", "billing@3f2a9c1b77d0"];
        for id in numbered.into_iter().chain(generated).chain(["billing-fadebeef-abcd-4def-beef-abcdefabcdef"]) {
            assert_eq!(application_name(id), "billing", "{id}");
        }
        assert_eq!(["report-job-a", "주문-1"].map(application_name), ["report-job", "주문"]);
    }

    #[test]
    fn the_whole_id_is_the_name() {
        for id in ["shop-billing", "shop-audit", "app-a", "app-b"] {
            assert_eq!(application_name(id), id);
        }
        assert_eq!(application_name("shop-1-audit"), "shop-audit");
    }

    #[test]
    fn default_and_random_ids_have_no_name() {
        let defaults = ["rdkafka", "Sarama", "kgo", "kafkajs", "kafka-python-2.0.2", "consumer-shop-1", "consumer-7"];
        for id in defaults.into_iter().chain(["connect-worker-a:8083", "3f2a9c1b77d0", "", "c1", "-"]) {
            assert_eq!(explicit_name(id, "shop"), None, "{id}");
        }
        assert_eq!(explicit_name("consumer-audit-1", "shop").unwrap(), "consumer-audit");
    }
}
