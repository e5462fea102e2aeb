//! XTRIM, and the trimming options of XADD.

use bytes::Bytes;

use super::ids::{parse_id, unlimited_if_zero};
use crate::collection::Collection;
use crate::command::arguments::{is, split};
use crate::command::collection::{read, remove_in_steps, update};
use crate::event::Class;
use crate::keyspace::{Error, Keyspace};
use crate::number::parse_integer;
use crate::reply::Reply;
use crate::stream::{Metadata, StreamId};
use crate::value::Type;

/// `~` removes whole blocks, so that most XADDs change only the newest pages. A block of large entries has fewer of them.
const BLOCK_ENTRIES: u64 = 100;
const BLOCK_BYTES: u64 = 64 << 10;
const DEFAULT_LIMIT: usize = 10_000;

#[derive(Clone, Copy)]
enum Threshold {
    MaxLength(usize),
    MinId(StreamId),
}

#[derive(Default)]
pub(super) struct Trim {
    threshold: Option<Threshold>,
    is_approximate: bool,
    limit: Option<usize>,
    /// Whether `~` may take several writes.
    may_continue: bool,
}

impl Trim {
    /// Parses the options that `words` starts with, and returns the other words.
    pub(super) fn parse<'a>(&mut self, mut words: &'a [Bytes]) -> Result<&'a [Bytes], Error> {
        loop {
            words = match words {
                [name, limit, rest @ ..] if is(name, "LIMIT") => {
                    self.limit = Some(parse_length(limit, "LIMIT")?);
                    rest
                }
                [name, ..] if !is(name, "MAXLEN") && !is(name, "MINID") => return Ok(words),
                [name, sign, value, rest @ ..] if is(sign, "~") || is(sign, "=") => {
                    self.is_approximate = is(sign, "~");
                    self.set_threshold(name, value).map(|()| rest)?
                }
                [name, value, rest @ ..] => self.set_threshold(name, value).map(|()| rest)?,
                _ => return Ok(words),
            };
        }
    }

    fn set_threshold(&mut self, name: &[u8], value: &[u8]) -> Result<(), Error> {
        self.threshold = Some(match self.threshold {
            Some(_) => {
                return Err(Error::new(
                    "syntax error, MAXLEN and MINID options at the same time are not compatible",
                ));
            }
            None if is(name, "MAXLEN") => Threshold::MaxLength(parse_length(value, "MAXLEN")?),
            None => Threshold::MinId(parse_id(value)?),
        });
        Ok(())
    }

    pub(super) fn validate(&self) -> Result<(), Error> {
        let missing = match self.limit {
            Some(1..) if self.threshold.is_none() => "specifying a trimming strategy",
            Some(_) if !self.is_approximate => "the special ~ option",
            _ => return Ok(()),
        };
        Err(Error::new(format_args!("syntax error, LIMIT cannot be used without {missing}")))
    }

    /// Returns the number of oldest entries to remove.
    pub(super) fn count(&self, stream: &Collection) -> Result<usize, Error> {
        let excess = match self.threshold {
            None => 0,
            Some(Threshold::MaxLength(length)) => stream.len().saturating_sub(length),
            Some(Threshold::MinId(id)) => stream.elements.rank(&id.key())?,
        };
        if !self.is_approximate {
            return Ok(excess);
        }
        let step = if self.may_continue { usize::MAX } else { stream.removal_step() };
        let count = excess.min(self.limit.map_or(DEFAULT_LIMIT, unlimited_if_zero)).min(step);
        let item_bytes = stream.bytes() / stream.positions().max(1) as u64;
        let block = (BLOCK_BYTES / item_bytes.max(1)).clamp(1, BLOCK_ENTRIES) as usize;
        Ok(if count == stream.len() { count } else { count - count % block })
    }
}

fn parse_length(word: &[u8], option: &str) -> Result<usize, Error> {
    usize::try_from(parse_integer(word)?).map_err(|_| Error::new(format_args!("The {option} argument must be >= 0.")))
}

pub fn xtrim(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key], options) = split(arguments)?;
    let mut trim = Trim::default();
    if !trim.parse(options)?.is_empty() {
        return Err(Error::syntax());
    }
    if trim.threshold.is_none() && trim.limit == Some(0) {
        return Err(Error::new("syntax error, XTRIM must be called with a trimming strategy"));
    }
    trim.validate()?;
    trim.may_continue = trim.limit == Some(0);
    let count = trim.count(read(db, key, Type::Stream)?)?;
    if count == 0 {
        return Ok(Reply::Integer(0));
    }
    // If REST has written the entries, they may be the only record of the last id.
    update(db, key, Type::Stream, |stream| Metadata::load(stream)?.save(stream))?;
    let removed = remove_in_steps(db, key, Type::Stream, 0..count)?;
    db.notify(Class::Stream, "xtrim", key)?;
    Ok(Reply::count(removed))
}
