//! The calls of the data port, a file for each. In: a [`Call`](super::request::call::Call) and the tenant in its path. Out: the answer, or why there
//! is none. Each parses strictly, has the caller authenticated and admitted, calls `app` and maps what comes back.
//!
//! A new call is a file here, a path in `route` and a line in `handle`.

pub(super) mod batch;
pub(super) mod changes;
pub(super) mod counter;
pub(super) mod create;
pub(super) mod delete;
pub(super) mod delete_range;
pub(super) mod error_pages;
pub(super) mod export;
pub(super) mod get;
pub(super) mod get_many;
pub(super) mod import;
mod json_write;
pub(super) mod list;
pub(super) mod openapi;
pub(super) mod patch;
pub(super) mod put;
pub(super) mod scan;
pub(super) mod swagger;
pub(super) mod usage;
pub(super) mod whoami;
mod write_response;
