//! Repairs a single flipped bit.
//!
//! Each flipped bit changes the CRC-32C of a message in a different way. In messages of up to 256 MiB, no other bit and
//! no pair of bits causes the same change (the minimum distance of the code is 4). So the difference between the stored
//! and the computed checksum identifies the bit.

/// The polynomial of CRC-32C, in reversed bit order like the checksum.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// The position of a flipped bit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FlippedBit {
    /// The checksum is damaged; the message is correct.
    InChecksum,
    /// Byte index in the message, and a mask for the bit.
    InMessage { index: usize, mask: u8 },
}

/// Returns the flipped bit in a message of `message_bytes`, or `None` if more than one bit is flipped.
pub(crate) fn flipped_bit(message_bytes: usize, stored: u32, computed: u32) -> Option<FlippedBit> {
    let difference = stored ^ computed;
    if difference.is_power_of_two() {
        return Some(FlippedBit::InChecksum);
    }

    // How the last bit of the message changes the checksum; then the bit before it, and so on.
    let mut effect = POLYNOMIAL;
    for bit in (0..message_bytes * 8).rev() {
        if effect == difference {
            return Some(FlippedBit::InMessage { index: bit / 8, mask: 1 << (bit % 8) });
        }
        effect = (effect >> 1) ^ if effect & 1 == 1 { POLYNOMIAL } else { 0 };
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_identifies_a_flipped_bit() {
        let message: Vec<u8> = (0..300_u32).map(|at| (at * 7) as u8).collect();
        let stored = crc32c::crc32c(&message);
        for bit in 0..message.len() * 8 {
            let mut flipped = message.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let found = flipped_bit(message.len(), stored, crc32c::crc32c(&flipped));
            assert_eq!(found, Some(FlippedBit::InMessage { index: bit / 8, mask: 1 << (bit % 8) }));
        }
        for bit in 0..32 {
            let found = flipped_bit(message.len(), stored ^ (1 << bit), stored);
            assert_eq!(found, Some(FlippedBit::InChecksum));
        }
    }

    #[test]
    fn two_flipped_bits_are_never_mistaken_for_one() {
        let message = vec![5; 200];
        let stored = crc32c::crc32c(&message);
        for first in (0..1_600).step_by(7) {
            for second in (first + 1..1_600).step_by(131) {
                let mut flipped = message.clone();
                flipped[first / 8] ^= 1 << (first % 8);
                flipped[second / 8] ^= 1 << (second % 8);
                assert_eq!(flipped_bit(message.len(), stored, crc32c::crc32c(&flipped)), None);
            }
        }
    }
}
