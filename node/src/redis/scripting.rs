//! The scripts that a tenant has loaded, and the one that is running. `executor::eval` runs them.

pub(super) mod running_script;
pub(super) mod scripts;
