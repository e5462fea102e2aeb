//! Finds the largest folders and keys of a tenant, for `du` and the console. A size is what a record counts against the storage quota.

mod listing;
mod scan;
mod tally;

pub use self::{
    listing::{KeyPage, ListedKey},
    scan::{SizeReport, SizeScan, share},
    tally::Entry,
};
