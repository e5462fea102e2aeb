//! Runs the real `kvbackup` against real `kvnode` processes. `KVNODE_BIN` names the `kvnode`; by default it is the one beside `kvbackup`.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

mod agent;
mod commands;
mod copy;
mod drill;
mod harness;
mod histories;
mod interop_s3;
mod members;
mod restore;
