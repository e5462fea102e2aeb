//! What a controller of any kind stands on: one wiring for both.
//!
//! In: the API server, the Lease, and a [`controller::Reconciler`] for each kind. Out: each object is looked at when it changes and when it
//! is due, with what is remembered of it, by one policy of retrying. Absent: anything that is so only for KvClusters or only for Tenants,
//! but for which of them a change concerns.
//!
//! ```text
//! caches ── names of what has changed ──> triggers ──> controller ──> Reconciler::reconcile ──> apply, events
//!                                                      └ memory, retry, watchdog
//! ```

pub mod admin_clients;
pub mod adoption;
pub mod api_client;
pub mod applied;
pub mod apply;
pub mod caches;
pub mod context;
pub mod controller;
pub mod events;
pub mod key;
pub mod lease;
pub mod fair_queue;
pub mod locked;
pub mod object_state;
pub mod metrics;
mod nesting;
pub mod quantity;
pub mod retry;
pub mod role_binding;
pub mod secret_changes;
pub mod secret_watch;
pub mod terminating;
#[cfg(test)]
pub(crate) mod tests;
pub mod triggers;
pub mod call_limiter;
pub mod watch;
pub mod watchdog;
