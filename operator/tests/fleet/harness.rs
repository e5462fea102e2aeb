//! Infrastructure around the operator under test: the control plane, a fault-injecting proxy, a webhook and process control.

pub mod control_plane;
pub mod crash_points;
pub mod faults;
pub mod operator;
pub mod proxy;
pub mod webhook;
