//! Measures what each tenant's requests cost on this member, and keeps its slow requests and hot keys (docs/internals/adr/0073).
//!
//! A `request` adds up its own cost, and passes it to its `tenant`'s meter when it ends. The module `activity` collects the meters of the
//! `table` at intervals.

pub mod cpu;
pub mod hot_keys;
pub mod key;
pub mod request;
pub mod slow_log;
pub mod table;
pub mod tally;
pub mod tenant;
