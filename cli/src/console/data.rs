//! The data behind the pages. A read returns the cached state at once, and keeps it current for as long as it is repeated.

mod cache;
mod keys;
mod metrics;
mod objects;
mod tenant;

pub use self::{
    cache::{Data, Target},
    keys::Activity,
    metrics::History,
    objects::Objects,
};
