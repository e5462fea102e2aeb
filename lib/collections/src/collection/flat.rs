//! The JSON of a whole collection, which a flat record stores and REST reads.

use std::ops::Deref;

use bytes::Bytes;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::{Collection, layouts};
use crate::error::Error;
use crate::tree::{Item, Layout, PageSource, Tree, damaged, flat};
use crate::value_type::Type;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FlatStream<'a> {
    #[serde(borrow)]
    entries: &'a RawValue,
    state: &'a RawValue,
}

impl<S: Clone + Deref<Target: PageSource>> Collection<S> {
    /// Returns `None` if the JSON does not have the structure that the type requires.
    pub fn decode(value_type: Type, json: &Bytes) -> Option<Self> {
        let (layout, _) = layouts(value_type);
        if value_type == Type::Stream {
            let stream: FlatStream = serde_json::from_slice(json).ok()?;
            let parse = |object: &RawValue| flat::parse(&json.slice_ref(object.get().as_bytes()), layout);
            return Self::build(value_type, &parse(stream.entries)?, &parse(stream.state)?).ok();
        }
        let items = flat::parse(json, layout)?;
        // Sorting checks the other names and the scores.
        let is_valid = match value_type {
            Type::String => false,
            Type::List => items.iter().all(|item| item.name().is_ok()),
            Type::Hash => items.iter().all(|item| item.text().is_ok()),
            Type::Set | Type::SortedSet | Type::Stream => true,
        };
        is_valid.then(|| Self::build(value_type, &items, &[]).ok())?
    }

    /// Builds a collection in memory from items in any order. Only a stream has `state`.
    pub fn build(value_type: Type, elements: &[Item], state: &[Item]) -> Result<Self, Error> {
        let (layout, index_layout) = layouts(value_type);
        let elements = flat::sort(elements, layout)?;
        let index_layout = index_layout.unwrap_or(Layout::Names);
        let index = flat::sort(if value_type == Type::SortedSet { &elements } else { state }, index_layout)?;
        Ok(Collection {
            value_type,
            elements: Tree::build(layout, &elements)?,
            index: Tree::build(index_layout, &index)?,
            stored: None,
        })
    }

    /// Whether an element, a name or a field's value has more than `max_bytes`. Reads the whole collection.
    pub fn has_string_above(&self, max_bytes: u64) -> Result<bool, Error> {
        let is_above = |json: &[u8]| crate::tree::unquote(json).map_or(json.len(), |bytes| bytes.len()) as u64 > max_bytes;
        for item in self.elements.iter() {
            let item = item?;
            if item.json().len() as u64 <= max_bytes {
                continue;
            }
            let is_value_above = match serde_json::from_slice::<Vec<&RawValue>>(item.value_json()) {
                Ok(words) => words.iter().any(|word| is_above(word.get().as_bytes())),
                Err(_) => is_above(item.value_json()),
            };
            if is_value_above || is_above(item.name_json()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the flat JSON. The caller must check [`bytes`](Self::bytes) first.
    pub fn encode(&self) -> Result<Bytes, Error> {
        match self.part(0, self.bytes() as usize)? {
            (json, None) if json.len() as u64 == self.bytes() => Ok(json),
            _ => Err(damaged("its pages do not have the recorded size")),
        }
    }

    /// Returns a flat value with the items from one of the [`positions`](Self::positions) on, and the next position unless it is the end.
    /// It has about `max_bytes`, and at least one leaf.
    pub fn part(&self, position: usize, max_bytes: usize) -> Result<(Bytes, Option<usize>), Error> {
        let mut out = Vec::with_capacity(max_bytes.min(self.bytes() as usize));
        if self.value_type == Type::Stream {
            out.extend_from_slice(br#"{"entries":"#);
        }
        let mut next = self.elements.write_json(position, max_bytes, &mut out)?;
        if let Some(state) = self.state() {
            out.extend_from_slice(br#","state":"#);
            if position >= self.len() || (next == self.len() && self.bytes() as usize <= max_bytes) {
                next = self.len() + state.write_json(next - self.len(), max_bytes, &mut out)?;
            } else {
                out.extend_from_slice(b"{}");
            }
            out.push(b'}');
        }
        Ok((out.into(), (next < self.positions()).then_some(next)))
    }
}
