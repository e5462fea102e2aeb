//! Adapters between openraft and kvfleet: the log store, the state machine, the type configuration and the encodings.

pub(super) mod encoding;
pub(super) mod log_store;
#[cfg(all(test, tokio_unstable))]
pub(super) mod simulated;
pub(super) mod snapshot;
pub(super) mod state_machine;
pub(super) mod types;
