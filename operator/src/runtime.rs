//! Infrastructure shared by all controllers: caches, work queue, retries, events, metrics and leader election.
//!
//! Each kind has a [`controller::Reconciler`]. An object is reconciled when it changes or its timer expires, with its in-memory state and a
//! common retry policy. The only kind-specific logic here maps a change to the objects that it affects.
//!
//! ```text
//! caches ── keys of changed objects ──> triggers ──> controller ──> Reconciler::reconcile ──> apply, events
//!                                                    └ object_state, retry, watchdog
//! ```

pub mod admin_clients;
pub mod api_client;
pub mod apply;
pub mod caches;
pub mod call_limiter;
pub mod context;
pub mod controller;
pub mod fair_queue;
pub mod http_client;
pub mod issuers;
pub mod key;
pub mod key_delivery;
pub mod lease;
pub mod limit_ranges;
pub mod metrics;
pub mod role_binding;
pub mod secret_watch;
#[cfg(test)]
pub(crate) mod tests;
pub mod watchdog;

pub use kvfleet_sync::locked;
