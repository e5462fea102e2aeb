//! Building blocks of responses: bodies and headers for records, pages, changes and problems. The handlers are in `resource`.

pub(super) mod body;
pub(super) mod change;
pub(super) mod compression;
pub(super) mod headers;
pub(super) mod page;
pub(super) mod problem;
pub(super) mod rate;
pub(super) mod spare_headers;
