//! Remembers the last accepted token of a connection, so that its next request needs no hash and no cache lookup.

use std::sync::{Arc, Weak};

use super::credential::Credential;
use crate::locked::Locked;

/// A longer `Authorization` value is not kept, which bounds the memory of a connection.
const MAX_HEADER_BYTES: usize = 2 << 10;

/// An `Authorization` value and its credential. The reference is weak, so the token cache still bounds the memory of credentials.
#[derive(Default)]
pub struct LastToken(Locked<(Vec<u8>, Weak<Credential>)>);

impl LastToken {
    /// Returns the credential if `header` is the remembered value. It may have expired, or lost its key.
    pub(super) fn get(&self, header: &[u8]) -> Option<Arc<Credential>> {
        let (known, credential) = &*self.0.lock();
        constant_time_eq(known, header).then(|| credential.upgrade())?
    }

    pub(super) fn set(&self, header: &[u8], credential: &Arc<Credential>) {
        if header.len() <= MAX_HEADER_BYTES {
            *self.0.lock() = (header.to_vec(), Arc::downgrade(credential));
        }
    }
}

/// The callers behind a proxy share a connection, so the time must not reveal how much of another's token matches.
fn constant_time_eq(one: &[u8], other: &[u8]) -> bool {
    let difference = one.iter().zip(other).fold(0, |bits, (one, other)| bits | (one ^ other));
    // `black_box` makes the compiler compute every bit, instead of stopping at the first difference.
    one.len() == other.len() && std::hint::black_box(difference) == 0
}
