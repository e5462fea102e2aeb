//! HTTP conventions shared by all ports: problem documents, JSON bodies and content negotiation.

pub(crate) mod accept;
pub(crate) mod caller;
pub(crate) mod json;
pub mod problem;
