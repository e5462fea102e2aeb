//! Checks the CRDs, and that the chart and the docs agree with this crate.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test may panic")]

mod chart_names;
mod definitions;
mod documented_commands;
