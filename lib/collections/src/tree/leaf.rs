//! A run of items in one buffer. Items are decoded only when a search or a reply needs them.

use std::ops::Range;

use bytes::Bytes;
use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::item::{ALIAS_SEPARATOR, Item};
use super::layout::Layout;

#[derive(Clone, Debug, Default)]
pub(super) struct Leaf {
    /// The items, separated by commas.
    pub(super) text: Bytes,
    /// The start and the end of each item in `text`.
    spans: Vec<Item<[u32; 2]>>,
}

impl Leaf {
    pub(super) fn of<'a>(items: impl Iterator<Item = Item<&'a [u8]>> + Clone) -> Leaf {
        let (count, bytes) = items
            .clone()
            .fold((0, 0), |(count, bytes), item| (count + 1, bytes + item.weight()));
        let mut text = Vec::with_capacity(bytes);
        let mut spans = Vec::with_capacity(count);
        for item in items {
            spans.push(item.with_json([text.len() as u32, (text.len() + item.json.len()) as u32]));
            text.extend_from_slice(item.json);
            text.push(b',');
        }
        text.pop();
        Leaf { text: text.into(), spans }
    }

    /// Returns `None` unless `json` is an array or an object as a leaf writes it.
    pub(super) fn decode(json: &Bytes, layout: Layout) -> Option<Leaf> {
        let members = members(json, layout)?;
        let text = json.slice_ref(json.get(1..json.len() - 1)?);
        let offset = |part: &[u8]| (part.as_ptr().addr() - text.as_ptr().addr()) as u32;
        let mut spans = Vec::<Item<[u32; 2]>>::with_capacity(members.len());
        let mut end = 0;
        for (name, value) in members {
            let name_end = offset(name) + name.len() as u32;
            let [start, _] = match text.get(end as usize..offset(name) as usize)? {
                b"" | b"," => [offset(name), 0],
                ALIAS_SEPARATOR => spans.pop()?.json,
                _ => return None,
            };
            end = name_end + value.map_or(0, |value| 1 + value.len() as u32);
            spans.push(Item {
                json: [start, end],
                name_start: offset(name) - start,
                name_end: name_end - start,
            });
        }
        (end as usize == text.len()).then_some(Leaf { text, spans })
    }

    pub(super) fn len(&self) -> usize {
        self.spans.len()
    }

    /// The sum of the weights of the items.
    pub(super) fn weight(&self) -> usize {
        self.text.len() + self.len().min(1)
    }

    pub(super) fn memory(&self) -> usize {
        self.text.len() + size_of_val(self.spans.as_slice())
    }

    pub(super) fn items(&self, range: Range<usize>) -> impl Iterator<Item = Item<&[u8]>> + Clone {
        self.spans.get(range).unwrap_or_default().iter().map(|span| {
            let [start, end] = span.json;
            Item {
                json: self.text.get(start as usize..end as usize).unwrap_or_default(),
                name_start: span.name_start,
                name_end: span.name_end,
            }
        })
    }

    pub(super) fn peek(&self, index: usize) -> Option<Item<&[u8]>> {
        self.items(index..index + 1).next()
    }

    pub(super) fn get(&self, index: usize) -> Option<Item> {
        self.peek(index).map(|item| item.with_json(self.text.slice_ref(item.json)))
    }

    /// Replaces a range with at most one item.
    pub(super) fn splice(&mut self, range: Range<usize>, item: Option<&Item>) {
        let start_of = |index| {
            self.spans
                .get(index)
                .map_or(self.weight(), |span: &Item<[u32; 2]>| span.json[0] as usize)
        };
        let range = range.start.min(self.len())..range.end.min(self.len());
        let start = start_of(range.start);
        let end = start_of(range.end);
        let added = item.map_or(0, Item::weight);
        let before = start.checked_sub(1).and_then(|comma| self.text.get(..comma));
        let after = self.text.get(end..).filter(|after| !after.is_empty());
        let mut text = Vec::with_capacity((self.weight() + added + start - end).saturating_sub(1));
        for part in [before, item.map(Item::json), after].into_iter().flatten() {
            text.extend((!text.is_empty()).then_some(b','));
            text.extend_from_slice(part);
        }
        for span in self.spans.iter_mut().skip(range.end) {
            span.json = span.json.map(|offset| (offset as usize + added + start - end) as u32);
        }
        let span = item.map(|item| item.with_json([start as u32, (start + added - 1) as u32]));
        self.spans.splice(range, span);
        self.text = text.into();
    }
}

/// The JSON text of a name and its value. An element of an array has no value.
type Member<'a> = (&'a [u8], Option<&'a [u8]>);

/// Returns `None` unless `json` is the array or the object that the layout needs.
pub(super) fn members(json: &[u8], layout: Layout) -> Option<Vec<Member<'_>>> {
    struct Members;
    impl<'de> Visitor<'de> for Members {
        type Value = Vec<Member<'de>>;

        fn expecting(&self, formatter: &mut std::fmt::Formatter) -> std::fmt::Result {
            formatter.write_str("an array or an object")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Self::Value, A::Error> {
            let mut members = Vec::with_capacity(32);
            while let Some(name) = array.next_element::<&RawValue>()? {
                members.push((name.get().as_bytes(), None));
            }
            Ok(members)
        }

        fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Self::Value, A::Error> {
            let mut members = Vec::with_capacity(32);
            while let Some((name, value)) = object.next_entry::<&RawValue, &RawValue>()? {
                members.push((name.get().as_bytes(), Some(value.get().as_bytes())));
            }
            Ok(members)
        }
    }
    let mut parser = serde_json::Deserializer::from_str(str::from_utf8(json).ok()?);
    let members = match layout.brackets() {
        [b'[', _] => parser.deserialize_seq(Members),
        _ => parser.deserialize_map(Members),
    };
    let members = members.ok()?;
    parser.end().ok()?;
    Some(members)
}
