//! What to do about volumes and the nodes under them.
//!
//! In: [`super::evidence::Evidence`] of a group that is formed. Out: an [`Action`], or none. The rules have different places in the plan's
//! order: a write comes early, and waiting comes late, so that a volume that cannot grow holds up nothing else. Absent: the change of
//! members after a loss: the pod comes back blank, and [`super::membership`] goes on from there.

mod action;
pub mod drain;
pub mod growth;
pub mod loss;

pub use self::action::Action;

#[cfg(test)]
#[path = "volumes/tests.rs"]
mod tests;
