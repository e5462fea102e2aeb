//! What runs around the operator: the control plane, the proxy before it, and what starts and kills the process.

pub mod control_plane;
pub mod crash_points;
pub mod faults;
pub mod operator;
pub mod proxy;
pub mod webhook;
