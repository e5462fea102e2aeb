//! Collects the elements of one collection from many replies, and passes them to the sink in parts.

use kvfleet_redis::{tree::Item, value::Type};
use redis::{Cmd, FromRedisValue};

use super::key::{CHANGED, Key};
use crate::{
    connect::redis::Session,
    error::{Error, Result},
    import::{record::Expiry, sink::Sink},
};

/// The size at which the elements are passed on.
const BUFFER_BYTES: usize = 1 << 20;

/// The reason why a key was not read to its end.
pub enum Stop {
    /// Only this key is refused, with this cause and remedy.
    Refused(&'static str),
    Failed(Error),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Stop::Failed(error)
    }
}

pub type Step<T = ()> = std::result::Result<T, Stop>;

/// Sends a command about a key that may have been deleted or replaced.
pub fn query<T: FromRedisValue>(session: &mut Session<'_>, command: &Cmd) -> Step<T> {
    let reply = session.pipeline([command.clone()])?.pop();
    session.convert(reply)?.ok_or(Stop::Refused(CHANGED))
}

pub struct ElementBuffer<'a> {
    key: &'a Key,
    kind: Type,
    sink: &'a mut Sink,
    elements: Vec<Item>,
    state: Vec<Item>,
    bytes: usize,
    parts: u64,
}

impl<'a> ElementBuffer<'a> {
    pub fn new(key: &'a Key, kind: Type, sink: &'a mut Sink) -> Self {
        ElementBuffer {
            key,
            kind,
            sink,
            elements: Vec::new(),
            state: Vec::new(),
            bytes: 0,
            parts: 0,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.parts == 0 && self.bytes == 0
    }

    /// Takes the elements of one reply.
    pub fn add(&mut self, items: Vec<Item>) -> Result<()> {
        items
            .into_iter()
            .try_for_each(|item| self.reserve(&item).map(|()| self.elements.push(item)))
    }

    pub fn add_state(&mut self, items: impl IntoIterator<Item = Item>) -> Result<()> {
        items
            .into_iter()
            .try_for_each(|item| self.reserve(&item).map(|()| self.state.push(item)))
    }

    /// A collection that never filled the buffer becomes an ordinary record.
    pub fn finish(mut self, expiry: Expiry) -> Result<()> {
        if self.parts > 0 {
            self.flush()?;
        }
        let record = self.key.record(self.kind, &self.elements, &self.state, expiry)?;
        match self.parts {
            0 => self.sink.distinct(self.key.position, &record),
            parts => self.sink.complete(self.key.position, &record, parts),
        }
    }

    fn reserve(&mut self, item: &Item) -> Result<()> {
        if self.bytes >= BUFFER_BYTES {
            self.flush()?;
        }
        self.bytes += item.json().len();
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        let part = self.key.record(self.kind, &self.elements, &self.state, Expiry::Unset)?;
        self.sink.part(self.key.position, &part, self.parts)?;
        self.elements.clear();
        self.state.clear();
        self.bytes = 0;
        self.parts += 1;
        Ok(())
    }
}
