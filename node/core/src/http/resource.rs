//! Handlers of the data port, one file per endpoint. Each takes a [`RequestContext`](super::request::context::RequestContext) and the
//! tenant in the path. It parses strictly, has the caller authenticated and admitted, calls `app` and maps the result.
//!
//! A new endpoint needs a file here, a path in `route` and a line in `handle`.

pub(super) mod accounts;
pub(super) mod activity;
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
mod renewal;
pub(super) mod scan;
pub(super) mod swagger;
pub(super) mod usage;
pub(super) mod whoami;
mod write_response;
