//! Runs the commands of one tenant in rounds, and commits them. Start reading at `task`.

mod backlog;
mod blocked;
mod config;
pub(super) mod cursors;
mod decision;
pub(super) mod draining;
mod eval;
pub(super) mod flush;
mod in_flight;
pub(super) mod info;
pub(super) mod keyspace;
mod notifier;
pub(super) mod overlay;
pub(super) mod reads;
pub(super) mod replication;
mod retry;
mod round;
pub(super) mod shared;
pub(super) mod state;
mod statistics;
pub(super) mod task;
pub(super) mod unit;
