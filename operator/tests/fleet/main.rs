//! The operator's program, with the chart's rights, against a real control plane; pods and members are played (docs/proof.md).
//!
//! [`rig`] is what runs around the operator, [`world`] is what is played. A [`run`] is one namespace in which a test acts, and [`expected`]
//! and [`fixed_point`] judge it. Each test starts a control plane of its own, because the operator watches all namespaces.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test may panic")]

mod admission;
mod adoption;
mod authorities;
mod crashes;
mod edits;
mod expected;
mod fixed_point;
mod fleet;
mod hand_edits;
mod leftovers;
mod life;
mod nodes;
mod objects;
mod perturbed;
mod preview;
mod release_0_1;
mod resizing;
mod restarts;
mod rig;
mod run;
mod scale;
mod sizes;
mod stale;
mod stored_values;
mod tenants;
mod world;
