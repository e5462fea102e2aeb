//! The storage layout of lists, in which the cost of a push or pop is independent of the list's length.
//!
//! Elements are grouped into chunks of up to 1 KiB. The last chunk is in the record's header, and earlier chunks have their own rows. A
//! short list is therefore one row, like any small record, and a change at either end of a long list touches the header and at most one
//! other row. Elements are stored as comma-separated JSON strings, the form in which responses return them.
//!
//! `operation::checks` enforces limits and quotas, and `batch` writes the rows.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvfleet_api::record::list::element_charge;
pub(crate) use kvfleet_api::record::list::{charge, for_each, text_limit};
use serde::Deserialize;
use xxhash_rust::xxh3::xxh3_128_with_seed;

use crate::{
    state::codec::numbered::{message, numbers},
    storage::StoreError,
};

/// Maximum size of a chunk, unless it has only one element.
const CHUNK_BYTES: usize = 1 << 10;
/// Row indexes start in the middle of the range, so that a list can grow in both directions.
const START_INDEX: u64 = 1 << 63;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ListEnd {
    Head,
    #[default]
    Tail,
}

numbers!("list end", ListEnd { 1 = Head, 2 = Tail });

/// The part of a list that is stored in the record's header.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct List {
    pub count: u64,
    /// Bytes charged to the quota.
    pub bytes: u64,
    /// Total size of the elements as JSON strings.
    text_len: u64,
    /// The last chunk.
    tail: Bytes,
    /// The earlier chunks, if any.
    rows: Option<RowRange>,
}

message!(List { 1 = count, 2 = bytes, 3 = text_len, 4 = tail, 5 = rows });

/// The element rows of a list, one per index in `first..end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowRange {
    /// The revision at which the list first got rows, which identifies it uniquely.
    pub(crate) id: u64,
    pub(crate) first: u64,
    pub(crate) end: u64,
    /// The sum of the row hashes.
    sum: u128,
}

message!(RowRange { 1 = id, 2 = first, 3 = end, 4 = sum });

impl List {
    /// Returns the size of the list as a JSON array.
    pub(crate) fn json_len(&self) -> u64 {
        2 + self.text_len + self.count.saturating_sub(1)
    }

    /// Adds an element to `count` and `bytes`, but not to `text_len`.
    pub(crate) fn count_element(&mut self, element: &str) {
        self.count += 1;
        self.bytes += element_charge(element);
    }

    pub(crate) fn rows(&self) -> Option<RowRange> {
        self.rows
    }

    /// Builds the JSON array from the list's rows, given in order. The inner error means that the rows fail verification.
    pub(crate) fn assemble(
        &self,
        rows: impl Iterator<Item = Result<(u64, Bytes), StoreError>>,
    ) -> Result<Result<Bytes, String>, StoreError> {
        let mut json = Vec::with_capacity(usize::try_from(self.json_len()).unwrap_or_default());
        json.push(b'[');
        let mut sum = 0_u128;
        let mut next = self.rows.map_or(0, |rows| rows.first);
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
            return Ok(Err("the element rows of a list do not match its header".to_owned()));
        }
        append_chunk(&mut json, &self.tail);
        json.push(b']');
        Ok(Ok(Bytes::from(json)))
    }

    /// Returns the JSON array of a list without rows, or empty bytes if the list has rows.
    pub(crate) fn inline_json(&self) -> Bytes {
        match self.rows {
            None => [b"[", self.tail.as_ref(), b"]"].concat().into(),
            Some(_) => Bytes::new(),
        }
    }
}

type ReadRow<'r> = dyn FnMut(u64) -> Result<Bytes, StoreError> + 'r;

/// Pushes and pops elements, collecting the modified rows in memory.
pub(crate) struct ListEditor<'r> {
    list: List,
    read: &'r mut ReadRow<'r>,
    /// The original content of the rows that were read.
    old: BTreeMap<u64, Bytes>,
    /// Modified rows. `None` marks a deletion.
    new: BTreeMap<u64, Option<Bytes>>,
}

/// An edited list and its modified rows.
pub(crate) struct ListEdit {
    pub(crate) list: List,
    /// The list id in the row keys.
    pub(crate) id: u64,
    pub(crate) rows: BTreeMap<u64, Option<Bytes>>,
}

impl<'r> ListEditor<'r> {
    /// `revision` is the revision of the change. It becomes the list id if the list has no rows yet.
    pub(crate) fn new(mut list: List, revision: u64, read: &'r mut ReadRow<'r>) -> Self {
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

    pub(crate) fn finish(mut self) -> ListEdit {
        let mut rows = self.rows();
        let row_hash = |index: u64, row: Option<&Bytes>| row.map_or(0, |row| hash(index, row));
        for (index, row) in &self.new {
            let old = row_hash(*index, self.old.get(index));
            let new = row_hash(*index, row.as_ref());
            rows.sum = rows.sum.wrapping_sub(old).wrapping_add(new);
        }
        self.list.rows = Some(rows).filter(|rows| rows.first < rows.end);
        ListEdit {
            list: self.list,
            id: rows.id,
            rows: self.new,
        }
    }

    pub(crate) fn push(&mut self, end: ListEnd, element: &str) -> Result<(), StoreError> {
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

    /// Pushes the elements of a JSON array in order. Returns `false` if it is not an array of strings.
    pub(crate) fn push_all(&mut self, end: ListEnd, json: &[u8]) -> Result<bool, StoreError> {
        let mut pushed = Ok(());
        let parsed = for_each(json, |element| {
            if pushed.is_ok() {
                pushed = self.push(end, element);
            }
        });
        pushed.map(|()| parsed.is_ok())
    }

    /// Removes an element and returns it as a JSON string, or `None` if the list is empty.
    pub(crate) fn pop(&mut self, end: ListEnd) -> Result<Option<Bytes>, StoreError> {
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

    /// Moves an oversized element to its own row, so that it is not rewritten with every header.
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

/// Appends a chunk to a partial JSON array, with a comma if needed.
fn append_chunk(json: &mut Vec<u8>, chunk: &[u8]) {
    if json.len() > 1 && !chunk.is_empty() {
        json.push(b',');
    }
    json.extend_from_slice(chunk);
}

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

/// Splits a chunk into its first element and the rest.
fn split_first(chunk: &Bytes) -> (Bytes, Bytes) {
    let end = string_end(chunk, 0);
    (chunk.slice(..end), chunk.slice((end + 1).min(chunk.len())..))
}

/// Splits a chunk into the rest and its last element.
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

/// Returns the offset just past the JSON string that starts at `begin`.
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

/// Seeds the hash with the index, so that reordered rows are detected.
fn hash(index: u64, text: &[u8]) -> u128 {
    xxh3_128_with_seed(text, index)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A list with its rows, and a reference model.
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
            let mut read = |index: u64| Ok(rows.get(&(id, index)).expect("the row exists").clone());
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
        let seed = kvfleet_harness::cases::seed().unwrap_or_else(|| fastrand::u64(..));
        println!("KVFLEET_SEED={seed}");
        let mut rng = fastrand::Rng::with_seed(seed);
        for _ in 0..5 {
            let mut fixture = TestList::default();
            // Grow the list, then shrink it until it is empty.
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
        assert!(!assemble(&swapped), "row order is verified");
    }
}
