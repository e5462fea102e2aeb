//! Paging of the lists of tokens, users and audit entries. A cursor is the sort key of the last entry of a page.

use axum::response::Response;
use kvfleet_api::Code;
use serde::Serialize;

use crate::{
    http::{
        request::{query::Query, reject},
        resource::scan::bounded,
        response::body,
    },
    protocol::problem::Failure,
};

const DEFAULT_LIMIT: u64 = 100;
const MAX_LIMIT: u64 = 1_000;

pub(super) struct Page<C> {
    pub(super) after: Option<C>,
    limit: usize,
}

#[derive(Serialize)]
struct Listing<J> {
    items: Vec<J>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cursor: Option<String>,
}

impl<C> Page<C> {
    /// Takes `cursor` and `limit` from the query.
    pub(super) fn parse(query: &mut Query, parse_cursor: impl FnOnce(&str) -> Option<C>) -> Result<Self, Failure> {
        let invalid = || reject::field(Code::InvalidCursor, "cursor", "send the `cursor` of the previous page unchanged");
        let after = query.take("cursor")?.map(|text| parse_cursor(&text).ok_or_else(invalid));
        Ok(Page {
            after: after.transpose()?,
            limit: usize::try_from(bounded(query, "limit", DEFAULT_LIMIT, MAX_LIMIT)?).unwrap_or(1),
        })
    }

    /// The number of entries to read: one more than the page holds, to know whether another page follows.
    pub(super) fn read_limit(&self) -> usize {
        self.limit + 1
    }

    pub(super) fn respond<T, J: Serialize>(
        &self,
        mut entries: Vec<T>,
        cursor: impl FnOnce(&T) -> String,
        describe: impl Fn(T) -> J,
    ) -> Result<Response, Failure> {
        let has_more = entries.len() > self.limit;
        entries.truncate(self.limit);
        body::json(&Listing {
            cursor: entries.last().filter(|_| has_more).map(cursor),
            items: entries.into_iter().map(describe).collect(),
        })
    }
}
