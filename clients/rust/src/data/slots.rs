//! Idempotency keys that a client reuses. A member stores only the latest request of a key, so the storage for a client's retries depends
//! on its concurrency, and not on its number of writes.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use kvfleet_sync::locked::Locked;
use ring::rand::{SecureRandom, SystemRandom};

/// The free slots, each with its key and its last sequence number.
#[derive(Debug, Default)]
pub(super) struct Slots(Locked<Vec<(String, u64)>>);

/// The identity of one write. Dropping it frees the slot: the next write's higher number makes the member refuse a late copy of this one.
pub(super) struct Slot<'a> {
    slots: &'a Slots,
    pub(super) key: String,
    pub(super) sequence: u64,
}

impl Slots {
    pub(super) fn take(&self) -> Slot<'_> {
        let (key, last) = self.0.lock().pop().unwrap_or_else(|| (random_key(), 0));
        Slot {
            slots: self,
            key,
            sequence: last + 1,
        }
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        self.slots.0.lock().push((std::mem::take(&mut self.key), self.sequence));
    }
}

/// Generates 128 random bits as text.
pub(super) fn random_key() -> String {
    let mut bytes = [0; 16];
    // Fails only if the system has no random source, which would also break TLS. The server would reject the empty key.
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map(|()| URL_SAFE_NO_PAD.encode(bytes)).unwrap_or_default()
}
