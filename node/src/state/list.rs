//! A list: how its elements are kept, so that adding to a long one costs what adding to a short one costs.
//!
//! Elements lie together in chunks of up to 1 KiB: the last chunk in the record's header, those before it in rows of their own. So a short
//! list is one row, as any small record is, and a change at either end of a long one touches the header and at most one other row. Elements
//! are kept as JSON strings with commas between them, because that is how they go out.
//!
//! In: a header's list, a way to read its rows, what to do. Out: the list as it is then, and the rows that differ. Absent: limits and quotas
//! (`operation::checks`), and where rows are written (`draft`).

use std::{borrow::Cow, collections::BTreeMap, fmt};

use bytes::Bytes;
use kvfleet_api::tenant::{TenantLimits, bounds};
use serde::{
    Deserialize, Deserializer,
    de::{Error, SeqAccess, Visitor},
};
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::codec::numbered::{message, numbers};
use crate::storage::StoreError;

/// A chunk has one element, or up to so many bytes.
const CHUNK_BYTES: usize = 1 << 10;
/// The place of the first row: there is as much room before it as after it.
const START_INDEX: u64 = 1 << 63;
/// The longest list that any tenant may have, in elements.
pub(crate) const MAX_ELEMENTS: usize = bounds::LIST_LENGTH_MAX as usize;
/// The longest text of a list that is written at once: less than a command may have.
const MAX_TEXT_BYTES: u64 = 12 << 20;

/// One of the two ends of a list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ListEnd {
    /// Where the first element is.
    Head,
    /// Where the last one is.
    #[default]
    Tail,
}

numbers!("end of a list", ListEnd { 1 = Head, 2 = Tail });

/// What a record's header has of a list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct List {
    /// How many elements there are.
    pub count: u64,
    /// What they are charged: their bytes, and an empty one as one, because it takes room too.
    pub bytes: u64,
    /// The bytes of their JSON strings.
    text_len: u64,
    /// The last elements.
    tail: Bytes,
    /// Those before them, if they need rows.
    rows: Option<RowRange>,
}

message!(List { 1 = count, 2 = bytes, 3 = text_len, 4 = tail, 5 = rows });

/// Rows of a list: one for each place from the first on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowRange {
    /// The revision at which the list came to have rows: no other one has it.
    pub(super) id: u64,
    /// The place of the first.
    pub(super) first: u64,
    /// The place behind the last.
    pub(super) end: u64,
    /// The sum of their hashes.
    sum: u128,
}

message!(RowRange { 1 = id, 2 = first, 3 = end, 4 = sum });

impl List {
    /// How long it is as a JSON array.
    pub(super) fn json_len(&self) -> u64 {
        2 + self.text_len + self.count.saturating_sub(1)
    }

    /// Counts one more element, but not its text.
    pub(super) fn count_element(&mut self, element: &str) {
        self.count += 1;
        self.bytes += element_charge(element);
    }

    /// Its rows, where it has some.
    pub(super) fn rows(&self) -> Option<RowRange> {
        self.rows
    }

    /// The JSON array, of the texts of its rows in their order; or why they are not those that were written.
    pub(super) fn assemble(
        &self,
        rows: impl Iterator<Item = Result<(u64, Bytes), StoreError>>,
    ) -> Result<Result<Bytes, String>, StoreError> {
        let mut json = Vec::with_capacity(usize::try_from(self.json_len()).unwrap_or_default());
        json.push(b'[');
        let (mut sum, mut next) = (0_u128, self.rows.map_or(0, |rows| rows.first));
        for row in rows {
            let (index, text) = row?;
            if index != next {
                break;
            }
            sum = sum.wrapping_add(hash(index, &text));
            next += 1;
            append_chunk(&mut json, &text);
        }
        if let Some(rows) = self.rows
            && (next, sum) != (rows.end, rows.sum)
        {
            return Ok(Err("the elements of a list are not those that were written".to_owned()));
        }
        append_chunk(&mut json, &self.tail);
        json.push(b']');
        Ok(Ok(Bytes::from(json)))
    }

    /// The JSON array of a list that has no rows; of another one nothing.
    pub(super) fn inline_json(&self) -> Bytes {
        match self.rows {
            None => [b"[", self.tail.as_ref(), b"]"].concat().into(),
            Some(_) => Bytes::new(),
        }
    }
}

/// How long the text of a list may be: quotes, commas and escapes come to its elements.
pub(crate) fn text_limit(limits: &TenantLimits) -> u64 {
    limits.max_value_size.saturating_mul(2).clamp(64 << 10, MAX_TEXT_BYTES)
}

/// What a list of this JSON array is charged; none when it is no array of strings.
pub(super) fn charge(json: &[u8]) -> Option<u64> {
    let mut bytes = 0;
    for_each(json, |element| bytes += element_charge(element)).ok()?;
    Some(bytes)
}

fn element_charge(element: &str) -> u64 {
    element.len().max(1) as u64
}

/// Hands over the strings of a JSON array, one at a time.
///
/// # Errors
/// When it is no such array, or has more elements than any list may have. Some may have been handed over then.
pub(crate) fn for_each(json: &[u8], visit: impl FnMut(&str)) -> Result<(), serde_json::Error> {
    struct Strings<F>(F);

    impl<'de, F: FnMut(&str)> Visitor<'de> for Strings<F> {
        type Value = ();

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str("an array of strings")
        }

        fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<(), A::Error> {
            #[derive(Deserialize)]
            struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

            let mut count = 0;
            while let Some(Text(element)) = items.next_element()? {
                count += 1;
                if count > MAX_ELEMENTS {
                    return Err(A::Error::custom(format_args!("a list has at most {MAX_ELEMENTS} elements")));
                }
                (self.0)(&element);
            }
            Ok(())
        }
    }

    let mut deserializer = serde_json::Deserializer::from_slice(json);
    deserializer.deserialize_seq(Strings(visit))?;
    deserializer.end()
}

/// Reads the row at a place.
type ReadRow<'r> = dyn FnMut(u64) -> Result<Bytes, StoreError> + 'r;

/// A list that is being changed: elements are added, or they are taken off.
pub(super) struct ListEditor<'r> {
    list: List,
    read: &'r mut ReadRow<'r>,
    /// Rows as they were when they were first looked at.
    old: BTreeMap<u64, Bytes>,
    /// Rows that differ; none = it is to go.
    new: BTreeMap<u64, Option<Bytes>>,
}

/// A list that was changed, and which of its rows differ.
pub(super) struct ListEdit {
    pub(super) list: List,
    /// What its rows are called.
    pub(super) id: u64,
    pub(super) rows: BTreeMap<u64, Option<Bytes>>,
}

impl<'r> ListEditor<'r> {
    /// `revision` is that of the change: if the list comes to have rows, they are called by it.
    pub(super) fn new(mut list: List, revision: u64, read: &'r mut ReadRow<'r>) -> Self {
        list.rows.get_or_insert(RowRange {
            id: revision,
            first: START_INDEX,
            end: START_INDEX,
            sum: 0,
        });
        ListEditor {
            list,
            read,
            old: BTreeMap::new(),
            new: BTreeMap::new(),
        }
    }

    pub(super) fn finish(mut self) -> ListEdit {
        let mut rows = self.rows();
        let row_hash = |index: u64, row: Option<&Bytes>| row.map_or(0, |row| hash(index, row));
        for (index, row) in &self.new {
            let (old, new) = (row_hash(*index, self.old.get(index)), row_hash(*index, row.as_ref()));
            rows.sum = rows.sum.wrapping_sub(old).wrapping_add(new);
        }
        self.list.rows = Some(rows).filter(|rows| rows.first < rows.end);
        ListEdit {
            list: self.list,
            id: rows.id,
            rows: self.new,
        }
    }

    /// Adds an element.
    pub(super) fn push(&mut self, end: ListEnd, element: &str) -> Result<(), StoreError> {
        let text = Bytes::from(serde_json::Value::from(element).to_string());
        self.list.count_element(element);
        self.list.text_len += text.len() as u64;
        let tail = self.list.tail.clone();
        match end {
            ListEnd::Tail if fits(&tail, &text) => self.set_tail(joined(&tail, &text)),
            ListEnd::Tail => {
                self.add_row(ListEnd::Tail, tail);
                self.set_tail(text);
            }
            ListEnd::Head if self.has_rows() => {
                let first = self.rows().first;
                let row = self.row(first)?;
                if fits(&row, &text) {
                    self.new.insert(first, Some(joined(&text, &row)));
                } else {
                    self.add_row(ListEnd::Head, text);
                }
            }
            ListEnd::Head if fits(&tail, &text) => self.set_tail(joined(&text, &tail)),
            ListEnd::Head => self.add_row(ListEnd::Head, text),
        }
        Ok(())
    }

    /// Adds those of a JSON array, one after the other; false when it is no array of strings.
    pub(super) fn push_all(&mut self, end: ListEnd, json: &[u8]) -> Result<bool, StoreError> {
        let mut pushed = Ok(());
        let parsed = for_each(json, |element| {
            if pushed.is_ok() {
                pushed = self.push(end, element);
            }
        });
        pushed.map(|()| parsed.is_ok())
    }

    /// Takes an element off; none when there is none. It comes as a JSON string.
    pub(super) fn pop(&mut self, end: ListEnd) -> Result<Option<Bytes>, StoreError> {
        let RowRange { first, end: end_index, .. } = self.rows();
        let element = match end {
            ListEnd::Head if self.has_rows() => {
                let (element, rest) = split_first(&self.row(first)?);
                if rest.is_empty() {
                    self.new.insert(first, None);
                    self.rows_mut().first += 1;
                } else {
                    self.new.insert(first, Some(rest));
                }
                element
            }
            ListEnd::Head => {
                let (element, rest) = split_first(&self.list.tail);
                self.list.tail = rest;
                element
            }
            ListEnd::Tail => {
                if self.list.tail.is_empty() && self.has_rows() {
                    self.list.tail = self.row(end_index - 1)?;
                    self.new.insert(end_index - 1, None);
                    self.rows_mut().end -= 1;
                }
                let (rest, element) = split_last(&self.list.tail);
                self.list.tail = rest;
                element
            }
        };
        if element.is_empty() {
            return Ok(None);
        }
        let charge = serde_json::from_slice::<String>(&element).map_or(element.len() as u64, |text| element_charge(&text));
        self.list.count = self.list.count.saturating_sub(1);
        self.list.bytes = self.list.bytes.saturating_sub(charge);
        self.list.text_len = self.list.text_len.saturating_sub(element.len() as u64);
        Ok(Some(element))
    }

    /// A long element is not written again with each header.
    fn set_tail(&mut self, tail: Bytes) {
        if tail.len() > CHUNK_BYTES {
            self.add_row(ListEnd::Tail, tail);
            self.list.tail = Bytes::new();
        } else {
            self.list.tail = tail;
        }
    }

    fn add_row(&mut self, end: ListEnd, text: Bytes) {
        let rows = self.rows_mut();
        let index = match end {
            ListEnd::Head => {
                rows.first -= 1;
                rows.first
            }
            ListEnd::Tail => {
                rows.end += 1;
                rows.end - 1
            }
        };
        self.new.insert(index, Some(text));
    }

    fn row(&mut self, index: u64) -> Result<Bytes, StoreError> {
        if let Some(Some(row)) = self.new.get(&index) {
            return Ok(row.clone());
        }
        let row = (self.read)(index)?;
        self.old.insert(index, row.clone());
        Ok(row)
    }

    fn has_rows(&self) -> bool {
        let RowRange { first, end, .. } = self.rows();
        first < end
    }

    fn rows(&self) -> RowRange {
        self.list.rows.unwrap_or(NO_ROWS)
    }

    fn rows_mut(&mut self) -> &mut RowRange {
        self.list.rows.get_or_insert(NO_ROWS)
    }
}

const NO_ROWS: RowRange = RowRange {
    id: 0,
    first: START_INDEX,
    end: START_INDEX,
    sum: 0,
};

/// Writes a chunk behind the bracket or the chunk that stands there.
fn append_chunk(json: &mut Vec<u8>, chunk: &[u8]) {
    if json.len() > 1 && !chunk.is_empty() {
        json.push(b',');
    }
    json.extend_from_slice(chunk);
}

/// Whether an element may stand in this chunk.
fn fits(chunk: &Bytes, element: &Bytes) -> bool {
    chunk.is_empty() || chunk.len() + 1 + element.len() <= CHUNK_BYTES
}

fn joined(one: &Bytes, other: &Bytes) -> Bytes {
    match (one.is_empty(), other.is_empty()) {
        (true, _) => other.clone(),
        (_, true) => one.clone(),
        _ => [one.as_ref(), b",", other].concat().into(),
    }
}

/// The first element of a chunk, and the others.
fn split_first(chunk: &Bytes) -> (Bytes, Bytes) {
    let end = string_end(chunk, 0);
    (chunk.slice(..end), chunk.slice((end + 1).min(chunk.len())..))
}

/// The last element of a chunk behind the others.
fn split_last(chunk: &Bytes) -> (Bytes, Bytes) {
    let mut begin = 0;
    loop {
        let end = string_end(chunk, begin);
        if end >= chunk.len() {
            return (chunk.slice(..begin.saturating_sub(1)), chunk.slice(begin..));
        }
        begin = end + 1;
    }
}

/// Where the JSON string ends that begins there.
fn string_end(chunk: &[u8], begin: usize) -> usize {
    let mut is_escaped = false;
    for (index, byte) in chunk.iter().enumerate().skip(begin + 1) {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => return index + 1,
            _ => {}
        }
    }
    chunk.len()
}

/// Rows that change places are other rows.
fn hash(index: u64, text: &[u8]) -> u128 {
    xxh3_128_with_seed(text, index)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A list with its rows, beside a model of it.
    #[derive(Default)]
    struct TestList {
        list: List,
        rows: BTreeMap<(u64, u64), Bytes>,
        model: std::collections::VecDeque<String>,
        revision: u64,
        max_touched: usize,
    }

    impl TestList {
        fn edit<T>(&mut self, change: impl FnOnce(&mut ListEditor<'_>) -> T) -> T {
            self.revision += 1;
            let id = self.list.rows.map_or(0, |rows| rows.id);
            let rows = &self.rows;
            let mut read = |index: u64| Ok(rows.get(&(id, index)).expect("a row that is there").clone());
            let mut edit = ListEditor::new(self.list.clone(), self.revision, &mut read);
            let result = change(&mut edit);
            let ListEdit { list, id, rows } = edit.finish();
            self.list = list;
            self.max_touched = self.max_touched.max(rows.len());
            for (index, row) in rows {
                match row {
                    Some(row) => self.rows.insert((id, index), row),
                    None => self.rows.remove(&(id, index)),
                };
            }
            result
        }

        fn push(&mut self, end: ListEnd, element: &str) {
            self.edit(|edit| edit.push(end, element)).unwrap();
            match end {
                ListEnd::Head => self.model.push_front(element.to_owned()),
                ListEnd::Tail => self.model.push_back(element.to_owned()),
            }
        }

        fn pop(&mut self, end: ListEnd) {
            let found = self.edit(|edit| edit.pop(end)).unwrap();
            let expected = match end {
                ListEnd::Head => self.model.pop_front(),
                ListEnd::Tail => self.model.pop_back(),
            };
            assert_eq!(found.map(|text| serde_json::from_slice::<String>(&text).unwrap()), expected);
        }

        fn check(&self) {
            let rows = self.rows.iter().map(|((_, index), row)| Ok((*index, row.clone())));
            let json = self.list.assemble(rows).unwrap().unwrap();
            let found: std::collections::VecDeque<String> = serde_json::from_slice(&json).unwrap();
            assert_eq!(found, self.model);
            assert_eq!(json.len() as u64, self.list.json_len(), "{}", String::from_utf8_lossy(&json));
            assert_eq!(self.list.count as usize, self.model.len());
            assert_eq!(Some(self.list.bytes), charge(&json));
            assert_eq!(self.rows.len() as u64, self.list.rows.map_or(0, |rows| rows.end - rows.first));
            assert!(self.list.tail.len() <= CHUNK_BYTES, "the header stays small");
        }
    }

    #[test]
    fn list_matches_model_under_random_pushes_and_pops() {
        let seed = std::env::var("KVFLEET_SEED").map_or_else(|_| fastrand::u64(..), |seed| seed.parse().unwrap());
        println!("KVFLEET_SEED={seed}");
        let mut rng = fastrand::Rng::with_seed(seed);
        for _ in 0..5 {
            let mut fixture = TestList::default();
            // It grows, and then it shrinks until nothing is left.
            for (pushes, steps) in [(70, 300), (30, 400)] {
                for step in 0..steps {
                    let end = if rng.bool() { ListEnd::Head } else { ListEnd::Tail };
                    if rng.u8(..100) < pushes {
                        let length = if rng.u8(..20) == 0 { rng.usize(..3_000) } else { rng.usize(..60) };
                        let element: String = (0..length)
                            .map(|_| rng.choice(['a', '"', '\\', ',', '\u{1}', 'ü']).unwrap())
                            .collect();
                        fixture.push(end, &element);
                    } else {
                        fixture.pop(end);
                    }
                    if step % 8 == 0 {
                        fixture.check();
                    }
                }
            }
            assert!(fixture.max_touched <= 2, "{} rows", fixture.max_touched);
            while !fixture.model.is_empty() {
                fixture.pop(ListEnd::Tail);
            }
            fixture.pop(ListEnd::Tail);
            fixture.pop(ListEnd::Head);
            fixture.check();
            assert_eq!((fixture.rows.len(), fixture.list), (0, List::default()), "nothing is left behind");
        }
    }

    #[test]
    fn missing_or_reordered_rows_are_detected() {
        let mut fixture = TestList::default();
        (0..100).for_each(|number| fixture.push(ListEnd::Tail, &format!("{number:060}")));
        let rows: Vec<_> = fixture.rows.iter().map(|((_, index), row)| (*index, row.clone())).collect();
        let assemble = |rows: &[(u64, Bytes)]| fixture.list.assemble(rows.iter().cloned().map(Ok)).unwrap().is_ok();
        assert!(assemble(&rows));
        assert!(!assemble(rows.get(1..).unwrap()) && !assemble(rows.get(..rows.len() - 1).unwrap()));
        let mut swapped = rows.clone();
        let last = swapped.len() - 1;
        let text = swapped.first().unwrap().1.clone();
        swapped.first_mut().unwrap().1 = std::mem::replace(&mut swapped.get_mut(last).unwrap().1, text);
        assert!(!assemble(&swapped), "the order counts");
    }

    #[test]
    fn only_an_array_of_strings_is_a_list() {
        assert_eq!(charge(br#" ["a", "", "\u0041b"] "#), Some(4));
        assert_eq!(charge(b"[]"), Some(0));
        for other in [&b""[..], b"{}", b"[1]", b"[\"a\", null]", b"[\"a\"] x", b"\"a\"", b"[\"\xff\"]"] {
            assert_eq!(charge(other), None, "{other:?}");
        }
        let long = |elements: usize| format!("[{}]", vec!["\"\""; elements].join(","));
        assert!(charge(long(MAX_ELEMENTS).as_bytes()).is_some() && charge(long(MAX_ELEMENTS + 1).as_bytes()).is_none());
    }
}
