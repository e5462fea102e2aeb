//! Plans the [`Action`]s for the volumes and nodes of a formed group.
//!
//! The rules have different positions in the plan: writes come early and waits come late, so that a volume that cannot grow blocks nothing
//! else. After a volume is lost, the pod returns blank and [`super::membership`] replaces the member.

mod action;
pub mod classes;
pub mod drain;
pub mod growth;
pub mod loss;

pub use self::action::Action;

#[cfg(test)]
mod tests;
