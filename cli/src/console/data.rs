//! The data behind the pages. A read returns the cached state at once, and keeps it current for as long as it is repeated.

mod cache;
mod keys;
mod log;
mod metrics;
mod objects;
mod tenant;

pub use self::{
    cache::{Data, Origin, Target},
    keys::Activity,
    log::{LogLine, MAX_LOG_LINES},
    metrics::History,
    objects::Objects,
};
