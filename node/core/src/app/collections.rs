//! The use cases of Redis commands and of collections that are too large for one log entry or one response.

pub(super) mod draft;
pub(super) mod long_write;
pub(super) mod omission;
pub(super) mod page_debt;
pub(super) mod redis;
pub(super) mod shape;
pub(super) mod staged_pages;
