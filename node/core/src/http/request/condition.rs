//! Conditional requests: parses `If-Match`, `If-None-Match` and `KV-If-Revision`, and evaluates them for reads. The state machine evaluates
//! them for writes.

use axum::http::{HeaderMap, HeaderName, header};
use kvfleet_api::header as kv;
use tokio::time::Instant;

use super::{headers, reject};
use crate::{
    app::{Action, App, Principal},
    protocol::problem::Failure,
    state::Condition,
};

/// A revision that no record has. It stands for weak entity tags and for well-formed ones that the server never issues.
const NO_REVISION: u64 = u64::MAX;

/// The conditions of a write. The state machine checks one revision, so lists of entity tags must be resolved first.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::http) struct WriteConditions {
    pub(super) single: Condition,
    /// The revisions of an `If-Match` with several strong tags; otherwise empty.
    one_of: Vec<u64>,
    /// The revisions in `If-None-Match`.
    none_of: Vec<u64>,
}

impl WriteConditions {
    /// Returns the condition for the state machine. Only a list of tags costs a read of the record's revision.
    pub(in crate::http) async fn resolve(
        &self,
        app: &App,
        principal: &Principal,
        action: &Action<'_>,
        key: &str,
        deadline: Instant,
    ) -> Result<Condition, Failure> {
        if self.one_of.is_empty() && self.none_of.is_empty() {
            return Ok(self.single);
        }
        let (current, latest) = Box::pin(app.revision_before_write(principal, action, key, deadline)).await?;
        Ok(self.reduce(current, latest))
    }

    /// Returns the revision, if the only condition is that the record has it.
    pub(in crate::http) fn revision(&self) -> Option<u64> {
        match self.single {
            Condition::Revision(revision) if self.one_of.is_empty() && self.none_of.is_empty() => Some(revision),
            _ => None,
        }
    }

    /// Reduces the lists to one condition, given the record's revision (0 if it is absent) and the shard's `latest` one.
    fn reduce(&self, current: u64, latest: u64) -> Condition {
        let holds = match self.single {
            Condition::None => true,
            Condition::Present => current != 0,
            Condition::Absent => current == 0,
            Condition::Revision(expected) => current == expected,
            // No header has this condition.
            Condition::CreateRevision(_) => false,
        };
        if !holds || self.none_of.contains(&current) || !(self.one_of.is_empty() || self.one_of.contains(&current)) {
            // The state machine refuses this, unless it recognizes the request by its `Idempotency-Key`.
            Condition::Revision(NO_REVISION)
        } else if self.one_of.is_empty() && self.none_of.iter().all(|excluded| *excluded <= latest) {
            // Revisions are never reused, so no later write can give the record an excluded one.
            self.single
        } else if current == 0 {
            Condition::Absent
        } else {
            Condition::Revision(current)
        }
    }
}

/// Parses the conditions of a write. Equal single conditions are merged; conflicting ones are rejected.
pub(in crate::http) fn for_write(headers: &HeaderMap) -> Result<WriteConditions, Failure> {
    let mut one_of = Vec::new();
    let mut none_of = Vec::new();
    let mut merged = Condition::None;
    let mut add = |name: &str, condition: Condition| {
        if merged != Condition::None && merged != condition {
            let detail = "contradicts another condition of this request; send only one";
            return Err(reject::parameter(name, detail));
        }
        merged = condition;
        Ok(())
    };

    match parse(headers, &header::IF_MATCH, "If-Match")? {
        None => {}
        Some(Tags::Any) => add("If-Match", Condition::Present)?,
        Some(Tags::Listed(tags)) => {
            let revisions = || tags.iter().filter_map(Tag::strong_revision);
            match revisions().nth(1) {
                None => add("If-Match", Condition::Revision(revisions().next().unwrap_or(NO_REVISION)))?,
                Some(_) => one_of.extend(revisions()),
            }
        }
    }

    match parse(headers, &header::IF_NONE_MATCH, "If-None-Match")? {
        None => {}
        Some(Tags::Any) => add("If-None-Match", Condition::Absent)?,
        Some(Tags::Listed(tags)) => none_of.extend(tags.iter().filter_map(|tag| tag.revision).filter(|revision| *revision != 0)),
    }

    if let Some(text) = headers::text(headers, &const { HeaderName::from_static(kv::IF_REVISION) })? {
        let detail = "must be a revision in decimal digits; 0 = the record must be absent";
        let revision: u64 = text.parse().map_err(|_| reject::parameter("KV-If-Revision", detail))?;
        let condition = match revision {
            0 => Condition::Absent,
            _ => Condition::Revision(revision),
        };
        add("KV-If-Revision", condition)?;
    }

    Ok(WriteConditions {
        single: merged,
        one_of,
        none_of,
    })
}

/// Tests whether `If-Match` can never hold because all its tags are weak.
pub(in crate::http) fn has_only_weak_tags(headers: &HeaderMap) -> bool {
    matches!(parse(headers, &header::IF_MATCH, "If-Match"), Ok(Some(Tags::Listed(tags))) if tags.iter().all(|tag| tag.weak))
}

/// The result of a read's conditions for an existing record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::http) enum ReadVerdict {
    /// 200.
    Send,
    /// 304: the client already has this revision.
    NotModified,
    /// 412: `If-Match` does not match.
    Failed,
}

pub(in crate::http) struct ReadConditions {
    if_match: Option<Tags>,
    if_none_match: Option<Tags>,
}

impl ReadConditions {
    pub(in crate::http) fn parse(headers: &HeaderMap) -> Result<Self, Failure> {
        Ok(ReadConditions {
            if_match: parse(headers, &header::IF_MATCH, "If-Match")?,
            if_none_match: parse(headers, &header::IF_NONE_MATCH, "If-None-Match")?,
        })
    }

    /// Evaluates the conditions in the order of RFC 9110, 13.2.2.
    pub(in crate::http) fn evaluate(&self, revision: u64) -> ReadVerdict {
        let strong = |tag: &Tag| tag.strong_revision() == Some(revision);
        let weak = |tag: &Tag| tag.revision == Some(revision);
        match &self.if_match {
            Some(Tags::Listed(tags)) if !tags.iter().any(strong) => return ReadVerdict::Failed,
            _ => {}
        }
        match &self.if_none_match {
            Some(Tags::Any) => ReadVerdict::NotModified,
            Some(Tags::Listed(tags)) if tags.iter().any(weak) => ReadVerdict::NotModified,
            _ => ReadVerdict::Send,
        }
    }

    /// Tests whether the conditions require the record to exist.
    pub(in crate::http) fn needs_record(&self) -> bool {
        self.if_match.is_some()
    }
}

enum Tags {
    Any,
    Listed(Vec<Tag>),
}

struct Tag {
    weak: bool,
    /// `None` for a tag that the server never issues.
    revision: Option<u64>,
}

impl Tag {
    /// A weak tag never satisfies a strong comparison.
    fn strong_revision(&self) -> Option<u64> {
        // No record has revision 0: in a condition it would mean "absent", which an entity tag never does.
        self.revision.filter(|revision| !self.weak && *revision != 0)
    }
}

/// Parses the tags of an optional header. `label` is the header's name in error messages.
fn parse(headers: &HeaderMap, name: &HeaderName, label: &str) -> Result<Option<Tags>, Failure> {
    let reject = || reject::parameter(label, "must be `*` or a quoted entity tag, like the ETag of a response");
    let mut lines = headers
        .get_all(name)
        .into_iter()
        .map(|line| String::from_utf8_lossy(line.as_bytes()));
    let Some(mut text) = lines.next() else { return Ok(None) };
    // Several lines are one list (RFC 9110, 5.3).
    for line in lines {
        text.to_mut().extend([",", &*line]);
    }
    parse_tags(text.trim()).map(Some).ok_or_else(reject)
}

/// Parses `*` or a comma-separated list of entity tags (RFC 9110, 8.8.3).
fn parse_tags(text: &str) -> Option<Tags> {
    if text == "*" {
        return Some(Tags::Any);
    }
    let mut tags = Vec::new();
    // A list may have empty elements (RFC 9110, 5.6.1.2).
    const SEPARATORS: [char; 3] = [',', ' ', '\t'];
    let mut rest = text.trim_matches(SEPARATORS);
    loop {
        let (weak, quoted) = rest.strip_prefix("W/").map_or((false, rest), |quoted| (true, quoted));
        let (opaque, after) = quoted.strip_prefix('"')?.split_once('"')?;
        // Only the exact text that the server sends names a revision: `"042"` is a different tag.
        let revision = opaque.parse::<u64>().ok().filter(|revision| revision.to_string() == opaque);
        tags.push(Tag { weak, revision });
        rest = after.trim_start();
        if rest.is_empty() {
            return Some(Tags::Listed(tags));
        }
        rest = rest.strip_prefix(',')?.trim_start_matches(SEPARATORS);
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        let pairs = pairs
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
        pairs.collect()
    }

    #[test]
    fn write_headers_reduce_to_one_condition() {
        for (pairs, expected) in [
            (&[][..], Some(Condition::None)),
            (&[("if-match", "\"42\"")], Some(Condition::Revision(42))),
            (&[("if-match", "*")], Some(Condition::Present)),
            (&[("if-match", "W/\"42\"")], Some(Condition::Revision(NO_REVISION))),
            (&[("if-match", "\"abc\"")], Some(Condition::Revision(NO_REVISION))),
            (&[("if-match", "\"042\"")], Some(Condition::Revision(NO_REVISION))),
            (&[("if-none-match", "*")], Some(Condition::Absent)),
            (&[("kv-if-revision", "0")], Some(Condition::Absent)),
            (&[("kv-if-revision", "7")], Some(Condition::Revision(7))),
            (&[("kv-if-revision", "7"), ("if-match", "\"7\"")], Some(Condition::Revision(7))),
            (&[("kv-if-revision", "0"), ("if-none-match", "*")], Some(Condition::Absent)),
            // For If-Match, revision 0 does not mean absent: it always fails.
            (&[("if-match", "\"0\"")], Some(Condition::Revision(NO_REVISION))),
            (&[("kv-if-revision", "7"), ("if-match", "\"8\"")], None),
            (&[("if-match", "*"), ("if-none-match", "*")], None),
            (&[("if-match", "W/\"1\", \"2\"")], Some(Condition::Revision(2))),
            (&[("if-match", "42")], None),
            (&[("if-match", "")], None),
            (&[("if-match", "\"42")], None),
            (&[("kv-if-revision", "-1")], None),
            (&[("kv-if-revision", "")], None),
        ] {
            let actual = for_write(&headers(pairs)).map(|conditions| conditions.single);
            assert_eq!(actual.ok(), expected, "{pairs:?}");
        }
    }

    #[test]
    fn resolved_list_guards_against_a_concurrent_write() {
        for (header, current, expected) in [
            (("if-match", "\"5\", \"7\""), 7, Condition::Revision(7)),
            (("if-match", "\"5\", \"7\""), 6, Condition::Revision(NO_REVISION)),
            (("if-none-match", "\"5\""), 7, Condition::None),
            (("if-none-match", "\"11\""), 7, Condition::Revision(7)),
            (("if-none-match", "\"11\""), 0, Condition::Absent),
        ] {
            assert_eq!(for_write(&headers(&[header])).unwrap().reduce(current, 10), expected, "{header:?}");
        }
    }

    #[test]
    fn read_conditions_follow_rfc_9110() {
        for (pairs, expected) in [
            (&[][..], ReadVerdict::Send),
            (&[("if-none-match", "\"42\"")], ReadVerdict::NotModified),
            (&[("if-none-match", "W/\"42\"")], ReadVerdict::NotModified),
            (&[("if-none-match", "\"1\", \"42\"")], ReadVerdict::NotModified),
            (&[("if-none-match", "*")], ReadVerdict::NotModified),
            (&[("if-none-match", "\"41\"")], ReadVerdict::Send),
            (&[("if-match", "\"42\"")], ReadVerdict::Send),
            (&[("if-match", "\"1\",\"42\"")], ReadVerdict::Send),
            (&[("if-match", "*")], ReadVerdict::Send),
            (&[("if-match", "W/\"42\"")], ReadVerdict::Failed),
            (&[("if-match", "\"41\"")], ReadVerdict::Failed),
            (&[("if-match", "\"41\""), ("if-none-match", "\"42\"")], ReadVerdict::Failed),
        ] {
            assert_eq!(ReadConditions::parse(&headers(pairs)).unwrap().evaluate(42), expected, "{pairs:?}");
        }
    }
}
