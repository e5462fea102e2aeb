//! Reads one value in replies of bounded size. The caller sends the requests, so it can stream one value or pipeline many.

use kvfleet_redis::{stream::StreamId, value::Type};
use redis::{Cmd, Value};

use super::{
    requests::{Bytes, NO_ARGUMENTS, command},
    server::Session,
    stream::parse_id,
};
use crate::error::Result;

const FIRST_ELEMENTS: usize = 16;
const MAX_ELEMENTS: usize = 2_000;
const PAGE_BYTES: usize = 1 << 20;

#[derive(Default)]
pub struct Page {
    /// A string, or elements. The names of a hash or sorted set alternate with their values. A scan may return an element twice.
    pub words: Vec<Bytes>,
    pub entries: Vec<(StreamId, Vec<Bytes>)>,
    /// Whether a change has moved the elements of a list, so that some were skipped or repeated.
    pub is_shifted: bool,
}

enum Position {
    String,
    /// The number of elements read, and the last one. Ranges overlap by that element, to detect a shift.
    List(usize, Option<Bytes>),
    Scan(&'static str, u64),
    /// The first and the last unread id.
    Stream(StreamId, StreamId),
}

pub struct Pager {
    next: Option<Position>,
    count: usize,
}

impl Pager {
    /// A stream is read up to `last_id`.
    pub fn new(kind: Type, last_id: StreamId) -> Self {
        let first = match kind {
            Type::String => Position::String,
            Type::List => Position::List(0, None),
            Type::Hash => Position::Scan("HSCAN", 0),
            Type::Set => Position::Scan("SSCAN", 0),
            Type::SortedSet => Position::Scan("ZSCAN", 0),
            Type::Stream => Position::Stream(StreamId::MIN, last_id),
        };
        Pager {
            next: Some(first),
            count: FIRST_ELEMENTS,
        }
    }

    /// Returns `None` after the last page.
    pub fn request(&self, key: &[u8]) -> Option<Cmd> {
        Some(match self.next.as_ref()? {
            Position::String => command("GET", key, NO_ARGUMENTS),
            Position::List(read, _) => command("LRANGE", key, (read.saturating_sub(1), read + self.count - 1)),
            Position::Scan(name, cursor) => command(name, key, (cursor, "COUNT", self.count)),
            Position::Stream(first, last) => command("XRANGE", key, (first.to_string(), last.to_string(), "COUNT", self.count)),
        })
    }

    /// Takes the reply to the request. Returns `None` if the key has been deleted or replaced.
    pub fn accept(&mut self, session: &Session<'_>, reply: Value) -> Result<Option<Page>> {
        let mut page = Page::default();
        // Large elements after small ones can exceed the Redis port's limit for a reply. Any other error occurs again.
        if self.count > 1 && matches!(&reply, Value::ServerError(error) if error.code() == "ERR") {
            self.count = 1;
            return Ok(Some(page));
        }
        let has_page = !matches!(reply, Value::Nil | Value::ServerError(_));
        let position = match self.next.take() {
            Some(position) if has_page => position,
            _ => return session.convert::<()>(Some(reply)).map(|_| None),
        };
        let requested = self.count;
        let reply = Some(reply);
        self.next = match position {
            Position::String => {
                page.words.extend(session.convert::<Bytes>(reply)?);
                None
            }
            Position::List(read, last) => {
                let mut words = session.convert::<Vec<Bytes>>(reply)?.into_iter().flatten();
                page.is_shifted = last.is_some() && words.next() != last;
                page.words.extend(words);
                (page.words.len() == requested).then(|| Position::List(read + requested, page.words.last().cloned()))
            }
            Position::Scan(name, _) => {
                let cursor;
                (cursor, page.words) = session.convert(reply)?.unwrap_or_default();
                (cursor != 0).then_some(Position::Scan(name, cursor))
            }
            Position::Stream(_, last) => {
                for (id, words) in session.convert::<Vec<(String, Vec<Bytes>)>>(reply)?.into_iter().flatten() {
                    page.entries.push((parse_id(id)?, words));
                }
                let next = page.entries.get(requested - 1).and_then(|(id, _)| id.successor());
                next.filter(|next| *next <= last).map(|next| Position::Stream(next, last))
            }
        };
        let entries = page.entries.iter().map(|(_, words)| words.iter().map(Vec::len).sum());
        let largest = page.words.iter().map(Vec::len).chain(entries).fold(1, usize::max);
        self.count = (PAGE_BYTES / largest).clamp(1, MAX_ELEMENTS.min(4 * requested));
        Ok(Some(page))
    }
}
