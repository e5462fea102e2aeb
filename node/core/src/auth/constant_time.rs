//! Compares secrets in a time that does not reveal how much of them matches.

pub(super) fn eq(one: &[u8], other: &[u8]) -> bool {
    let difference = one.iter().zip(other).fold(0, |bits, (one, other)| bits | (one ^ other));
    // `black_box` makes the compiler compute every bit, instead of stopping at the first difference.
    one.len() == other.len() && std::hint::black_box(difference) == 0
}
