//! The pods that run `kvbackup`, shared by backups, restores and moves.
//!
//! [`workload::Workload`] describes the pods of one agent or Job. [`pod`], [`job`] and [`network_policy`] build its objects. The
//! pods have no access to the Kubernetes API, so the operator reads their state with [`poll`], [`outcome`] and [`diagnose`].

pub mod bucket;
pub mod diagnose;
pub mod filling;
#[cfg(test)]
pub(crate) mod fixtures;
mod inherit;
pub mod job;
pub mod mover;
pub mod network_policy;
pub mod outcome;
pub mod pod;
pub mod poll;
pub mod repository_ca;
pub mod resources;
#[cfg(test)]
mod tests;
pub mod versions;
pub mod workload;
