//! What answers are made of. In: records, pages, problems. Out: bodies and headers. Absent: which call answers what (`resource`).

pub(super) mod body;
pub(super) mod change;
pub(super) mod compression;
pub(super) mod headers;
pub(super) mod item;
pub(super) mod page;
pub(super) mod problem;
pub(super) mod rate;
