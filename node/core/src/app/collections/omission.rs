//! The errors for a paged collection that was read without its value.

use kvfleet_api::Code;
use kvfleet_collections::{Error, Type, tree::damaged};

use crate::{
    protocol::problem::Failure,
    state::{Header, MAX_JOINED_BYTES, Omission, PageSink, Record},
};

/// Fails if the record is too large or too damaged to have its value.
pub fn require_value(key: &str, record: &Record) -> Result<(), Failure> {
    match record.omission().zip(record.paged()) {
        None => Ok(()),
        Some((Omission::Damaged, _)) => Err(tree_failure(key, damaged("a page is missing or malformed"))),
        Some((Omission::TooLarge, paged)) => {
            let detail = format!(
                "this {} has {} elements in {} bytes, and one request can read {MAX_JOINED_BYTES}; use the Redis port, or export the key",
                Type::of(record.kind, record.content_type.as_deref()).name(),
                paged.count,
                paged.bytes,
            );
            Err(Failure::new(Code::CollectionTooLarge, detail).limit(MAX_JOINED_BYTES))
        }
    }
}

/// Names the key, because a scan or an export covers many.
pub(in crate::app) fn tree_failure(key: &str, error: Error) -> Failure {
    let Failure(mut problem) = match error {
        Error::Aborted(problem) => Failure(problem),
        Error::Reply(text) => Failure::new(Code::Internal, text),
    };
    problem.detail = format!("key {key:?}: {}", problem.detail);
    Failure(problem)
}

/// A page that ends before a damaged collection. The read that starts with that collection then fails.
pub(in crate::app) struct IntactPage<P> {
    pub(in crate::app) page: P,
    pub(in crate::app) damage: Option<Failure>,
}

impl<P: PageSink> PageSink for IntactPage<P> {
    fn needs_values(&self) -> bool {
        self.page.needs_values()
    }

    fn may_fit(&self, header: &Header) -> bool {
        self.page.may_fit(header)
    }

    fn add(&mut self, key: &str, record: &Record) -> bool {
        if record.omission() == Some(Omission::Damaged) && self.needs_values() {
            self.damage = require_value(key, record).err();
            return false;
        }
        self.page.add(key, record)
    }

    fn add_prefix(&mut self, prefix: &str) -> bool {
        self.page.add_prefix(prefix)
    }
}
