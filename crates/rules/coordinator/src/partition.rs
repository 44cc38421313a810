//! The assignment of groups to partitions of `__consumer_offsets`.

/// Returns the partition whose leader coordinates the group.
/// `partitions` is the partition count of `__consumer_offsets`.
///
/// The partition is the absolute value of Java's string hash (over UTF-16 units) modulo the count. The minimum integer,
/// which has no absolute value, counts as 0.
pub fn group_partition(group_id: &str, partitions: i32) -> i32 {
    java_hash(group_id).checked_abs().unwrap_or(0) % partitions.max(1)
}

pub(crate) fn java_hash(text: &str) -> i32 {
    text.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_equals_javas() {
        // "hello".hashCode() = 99162322, "polygenelubricants".hashCode() = Integer.MIN_VALUE, "\u{1F600}".hashCode() =
        // 1772899
        assert_eq!(group_partition("hello", i32::MAX), 99_162_322);
        assert_eq!(group_partition("polygenelubricants", 50), 0);
        assert_eq!(group_partition("\u{1F600}", i32::MAX), 1_772_899);
        assert_eq!(group_partition("", 50), 0);
    }
}
