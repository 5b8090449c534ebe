//! Corrects one flipped bit in a small file that has a checksum: [`correct`].

/// Flips the bit that makes `bytes` intact, and returns whether there was one. The time grows with
/// the square of the length.
pub fn correct(bytes: &mut [u8], is_intact: impl Fn(&[u8]) -> bool) -> bool {
    if is_intact(bytes) {
        return false;
    }
    for bit in 0..bytes.len() * 8 {
        bytes[bit / 8] ^= 1 << (bit % 8);
        if is_intact(bytes) {
            return true;
        }
        bytes[bit / 8] ^= 1 << (bit % 8);
    }
    false
}
