//! Remembers the last accepted token of a connection, so that its next request needs no hash and no cache lookup.

use std::sync::{Arc, Weak};

use constant_time_eq::constant_time_eq;

use super::credential::Credential;
use crate::locked::Locked;

/// A longer `Authorization` value is not kept, which bounds the memory of a connection.
const MAX_HEADER_BYTES: usize = 2 << 10;

#[derive(Default)]
pub struct LastToken(Locked<Entry>);

#[derive(Default)]
struct Entry {
    /// The `Authorization` value.
    header: Vec<u8>,
    /// Weak, so that the token cache still bounds the memory of credentials.
    credential: Weak<Credential>,
    /// Keeps the credential of a password alive, which is small and not in that cache.
    _password: Option<Arc<Credential>>,
}

impl LastToken {
    /// Returns the credential if `header` is the remembered value. It may have expired, or lost its key.
    pub(super) fn get(&self, header: &[u8]) -> Option<Arc<Credential>> {
        let known = self.0.lock();
        // The callers behind a proxy share a connection.
        constant_time_eq(&known.header, header).then(|| known.credential.upgrade())?
    }

    pub(super) fn set(&self, header: &[u8], credential: &Arc<Credential>) {
        if header.len() <= MAX_HEADER_BYTES {
            *self.0.lock() = Entry {
                header: header.to_vec(),
                credential: Arc::downgrade(credential),
                _password: credential.password().map(|_| Arc::clone(credential)),
            };
        }
    }
}
