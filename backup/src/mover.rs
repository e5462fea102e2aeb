//! `kvbackup move`: moves tenants between shards, with the steps of [`kvfleet_api::moves`].
//!
//! The mover stores nothing. Each `attempt` reads the state of a move from its two shards, and fills a `stage` of its own, so it may follow
//! a kill at any point or run beside another mover. [`manual`] does all steps of one move, and [`pending`] serves the operator.

mod attempt;
mod blocked;
pub mod keep;
pub mod manual;
pub mod pending;
mod recovery_point;
mod stage;
mod steps;
