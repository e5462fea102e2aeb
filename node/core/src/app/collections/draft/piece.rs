//! Computes the writes that add some elements to a draft.

use std::ops::Range;

use bytes::Bytes;
use kvfleet_api::Code;
use kvfleet_collections::{
    Error, Type,
    collection::{Changes, Collection},
};

use crate::{
    app::collections::{omission::tree_failure, shape},
    limits::scheduler,
    protocol::problem::Failure,
    raft::ReadPoint,
    state::{Condition, Header, PageWrite, Paged, PutPaged, TenantId, Ttl, Write},
};

/// As long as the longest `--retry-timeout` of `kubectl kv import`.
pub(super) const DRAFT_TTL_MS: u64 = 300_000;
/// The pages of one write, unless it adds only one element.
pub(super) const MAX_WRITE_BYTES: usize = 4 << 20;
/// A parameter of the draft's media type, because the tenant may allow no metadata.
const PROGRESS_PARAMETER: &str = ";next=";

/// A position in an upload. A part is one line, and is written in pieces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Progress {
    pub part: u64,
    pub piece: u64,
}

#[derive(Clone)]
pub struct Piece {
    pub value_type: Type,
    pub json: Bytes,
    pub start: Progress,
    /// The start of the next piece.
    pub end: Progress,
}

pub(super) struct PiecePlan {
    pub(super) key: String,
    pub(super) hidden_key: String,
    pub(super) tenant: TenantId,
    pub(super) max_value_size: u64,
    pub(super) piece: Piece,
    pub(super) point: ReadPoint,
    /// The draft at `point`. `None` starts a new one.
    pub(super) header: Option<Header>,
}

/// Returns the start of the next piece, or `None` if the draft has another type.
pub(super) fn progress_of(draft: &Header, value_type: Type) -> Option<Progress> {
    let (media, progress) = draft.content_type.as_deref()?.split_once(PROGRESS_PARAMETER)?;
    if Type::of(draft.kind, Some(media)) != value_type {
        return None;
    }
    let (part, piece) = progress.split_once('.')?;
    Some(Progress {
        part: part.parse().ok()?,
        piece: piece.parse().ok()?,
    })
}

pub fn malformed_collection() -> Failure {
    let detail = "the value is not the list, hash, set, sorted set or stream that `kind` and `content_type` name; correct one of them";
    Failure::new(Code::InvalidBody, detail).pointer("/value")
}

impl PiecePlan {
    /// Returns the write of the piece's elements from `start` on, and the first one that it lacks. Blocks.
    pub(super) fn write_from(self, start: usize) -> Result<(PutPaged, Option<usize>), Failure> {
        let failed = |error| tree_failure(&self.key, error);
        let elements = shape::decode(self.piece.value_type, &self.piece.json).ok_or_else(malformed_collection)?;
        if elements.has_string_above(self.max_value_size).map_err(failed)? {
            let limit = self.max_value_size;
            let detail = format!("an element may have at most {limit} bytes; raise the Tenant's spec.limits.maxValueSize");
            return Err(Failure::new(Code::ValueTooLarge, detail).limit(limit));
        }
        let (changes, end) = self.changes(&elements, start..elements.positions()).map_err(failed)?;
        let rest = (end < elements.positions()).then_some(end);
        let Progress { part, piece } = if rest.is_some() { self.piece.start } else { self.piece.end };
        let (kind, media) = self.piece.value_type.record_type();
        let media = media.as_deref().unwrap_or("application/json");
        let id = self.header.as_ref().and_then(Header::paged).map_or(0, |paged| paged.id);
        let put = PutPaged {
            key: self.hidden_key,
            kind,
            content_type: Some(format!("{media}{PROGRESS_PARAMETER}{part}.{piece}")),
            metadata: Vec::new(),
            ttl: Ttl::At(self.point.now_ms + DRAFT_TTL_MS),
            condition: self.header.map_or(Condition::None, |header| Condition::Revision(header.revision)),
            paged: Paged::new(id, changes.summary),
            pages: changes
                .pages
                .into_iter()
                .map(|(number, value)| PageWrite { number, value })
                .collect(),
            growth: elements.bytes(),
        };
        Ok((put, rest))
    }

    /// Adds as many elements as one write can hold, and returns the position after them.
    fn changes(&self, elements: &Collection, mut positions: Range<usize>) -> Result<(Changes, usize), Error> {
        let Some(header) = &self.header else {
            return Ok((elements.changes()?, positions.end));
        };
        loop {
            let mut draft = self.point.view.collection(self.tenant, header)?;
            for position in positions.clone() {
                scheduler::checkpoint();
                draft.append(elements, position..position + 1)?;
            }
            let changes = draft.changes()?;
            let bytes: usize = changes.pages.iter().flat_map(|(_, page)| page).map(Bytes::len).sum();
            // A retry adds the whole piece again, which would duplicate the elements of a list. A list changes only its last pages.
            let is_divisible = positions.len() > 1 && self.piece.value_type != Type::List;
            if !is_divisible || (changes.pages.len() <= Write::MAX_PAGES && bytes <= MAX_WRITE_BYTES) {
                return Ok((changes, positions.end));
            }
            positions.end = positions.start.midpoint(positions.end);
        }
    }
}
