//! Random ids for W3C Trace Context.

use std::{
    hash::{BuildHasher, RandomState},
    sync::{
        LazyLock,
        atomic::{AtomicU64, Ordering},
    },
};

/// Generates a W3C Trace Context trace id: 32 hexadecimal digits.
pub fn new_trace_id() -> String {
    let mut id = String::with_capacity(32);
    push_random_hex(&mut id);
    push_random_hex(&mut id);
    id
}

/// Appends a new random id as 16 hexadecimal digits.
pub fn push_random_hex(text: &mut String) {
    let digits = random_id();
    let digit = |shift: u32| char::from_digit((digits >> shift & 0xf) as u32, 16).unwrap_or('0');
    text.extend((0..64).step_by(4).rev().map(digit));
}

/// Returns a counter hashed with a random per-process key. This avoids a system call for randomness in every request.
pub fn random_id() -> u64 {
    static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    static NEXT: AtomicU64 = AtomicU64::new(0);
    KEY.hash_one(NEXT.fetch_add(1, Ordering::Relaxed))
}
