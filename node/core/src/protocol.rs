//! HTTP conventions shared by all ports: problem documents, JSON bodies, record envelopes, times and content negotiation.

pub(crate) mod accept;
pub(crate) mod header_value;
pub(crate) mod item;
pub mod json;
pub mod problem;
pub(crate) mod sink;
pub(crate) mod time;
pub mod trace_id;
