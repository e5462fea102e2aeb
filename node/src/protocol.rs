//! HTTP conventions shared by all ports: problem documents, JSON bodies and content negotiation.

pub(crate) mod accept;
pub(crate) mod json;
pub(crate) mod legacy_client;
pub mod problem;
pub(crate) mod trace_id;
