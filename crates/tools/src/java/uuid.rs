//! Random UUIDs like those of Kafka's `Uuid.randomUuid`.

use host::Random;
use protocol::Uuid;

/// Returns a random UUID that does not start with a hyphen, because the command line would treat it as a flag.
pub fn random_uuid(random: &dyn Random) -> Uuid {
    loop {
        let mut bytes = [0; 16];
        random.fill(&mut bytes);
        let uuid = Uuid::from_random(bytes);
        if !uuid.to_string().starts_with('-') {
            return uuid;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU8, Ordering};

    use super::*;

    /// Fills the bytes with 0xfb, which base64 encodes as "-...", then with the next number.
    struct Counted(AtomicU8);

    impl Random for Counted {
        fn fill(&self, bytes: &mut [u8]) {
            bytes.fill(self.0.fetch_add(1, Ordering::Relaxed));
        }
    }

    #[test]
    fn a_uuid_does_not_start_with_a_hyphen() {
        let random = Counted(AtomicU8::new(0xfb));
        assert_eq!(random_uuid(&random), Uuid::from_random([0xfc; 16]));
    }
}
