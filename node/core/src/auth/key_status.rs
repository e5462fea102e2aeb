//! The flag that tells verified credentials that their key has been removed.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

/// Shared by all credentials that one key has verified, so that removing the key also ends their open streams.
#[derive(Clone, Debug, Default)]
pub struct KeyStatus(Arc<AtomicBool>);

impl KeyStatus {
    pub(super) fn set_removed(&self) {
        self.0.store(true, Ordering::Release);
    }

    pub(super) fn is_removed(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}
