//! A list, hash, set, sorted set or stream. A flat record is decoded into trees in memory, so each command has one implementation.

mod flat;
mod removal;

use std::ops::{Deref, Range};

use kvfleet_api::{Code, Problem, tenant::bounds};

use crate::error::Error;
use crate::tree::{Item, Layout, PageChange, PageSource, SharedSource, Tree, damaged};
use crate::value_type::Type;

/// The largest page: a leaf with the largest element that a flat record can have.
pub const MAX_PAGE_BYTES: usize = bounds::VALUE_SIZE_MAX as usize + 64;
/// The most elements in one step of a long removal.
/// Each member of a sorted set may have its own leaf in both trees, and its own inner page in one.
pub const STEP_ELEMENTS: u64 = 2_500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Head,
    Tail,
}

/// The part of a paged collection that its key's record holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    pub count: u64,
    /// The size of the flat JSON.
    pub bytes: u64,
    pub next_page: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changes {
    pub summary: Summary,
    /// Whether the pages are a whole new collection, which needs a new id.
    pub is_new: bool,
    /// In ascending order.
    pub pages: Vec<PageChange>,
}

/// A clone shares the nodes. After a failed change, the collection must be dropped.
#[derive(Clone)]
pub struct Collection<S = SharedSource> {
    value_type: Type,
    /// By position, by name, or by entry id.
    pub elements: Tree<S>,
    /// The members of a sorted set by score, or the state of a stream by name. Empty for other types.
    pub index: Tree<S>,
    /// `None` if the whole collection is in memory.
    stored: Option<Summary>,
}

/// The layouts of the elements, and of the index if the type has one.
fn layouts(value_type: Type) -> (Layout, Option<Layout>) {
    match value_type {
        Type::String | Type::List => (Layout::List, None),
        Type::Set => (Layout::Set, None),
        Type::Hash => (Layout::Names, None),
        Type::SortedSet => (Layout::Names, Some(Layout::Scores)),
        Type::Stream => (Layout::Ids, Some(Layout::Names)),
    }
}

impl<S: Clone + Deref<Target: PageSource>> Collection<S> {
    pub fn new(value_type: Type) -> Self {
        let (elements, index) = layouts(value_type);
        Collection {
            value_type,
            elements: Tree::new(elements),
            index: Tree::new(index.unwrap_or(Layout::Names)),
            stored: None,
        }
    }

    /// Opens a paged collection. Reads one page of a stream, and none of the other types.
    pub fn open(value_type: Type, summary: Summary, source: S) -> Result<Self, Error> {
        if value_type == Type::String || summary.count > summary.bytes || summary.bytes >= 1 << 62 || summary.next_page < 2 {
            return Err(damaged("its record does not describe a collection"));
        }
        let (elements, index) = layouts(value_type);
        let count = Some(summary.count as usize);
        let index_count = if value_type == Type::SortedSet { count } else { None };
        let index = index.map(|layout| Tree::open(layout, source.clone(), 1, index_count));
        Ok(Collection {
            value_type,
            index: index.transpose()?.unwrap_or_else(|| Tree::new(Layout::Names)),
            elements: Tree::open(elements, source, 0, count)?,
            stored: Some(summary),
        })
    }

    pub fn value_type(&self) -> Type {
        self.value_type
    }

    pub fn len(&self) -> usize {
        self.elements.len()
    }

    pub fn is_empty(&self) -> bool {
        self.elements.is_empty()
    }

    /// Whether the collection depends on stored pages.
    pub fn is_paged(&self) -> bool {
        self.stored.is_some()
    }

    /// The number of items in the flat JSON: the elements, followed by the state of a stream.
    pub fn positions(&self) -> usize {
        self.len() + self.state().map_or(0, Tree::len)
    }

    /// The size of the flat JSON.
    pub fn bytes(&self) -> u64 {
        let base = self.stored.map_or(empty_bytes(self.value_type), |stored| stored.bytes);
        base.saturating_add_signed(self.elements.added_bytes() + self.state().map_or(0, Tree::added_bytes))
    }

    fn state(&self) -> Option<&Tree<S>> {
        (self.value_type == Type::Stream).then_some(&self.index)
    }

    /// The tree that gives the ranks of commands.
    pub fn ranked(&self) -> &Tree<S> {
        if self.value_type == Type::SortedSet {
            &self.index
        } else {
            &self.elements
        }
    }

    /// Adds an element to a list.
    pub fn push(&mut self, end: End, item: &Item) -> Result<(), Error> {
        self.elements.insert(if end == End::Head { 0 } else { self.len() }, item)
    }

    /// Removes up to `count` elements of a list, and returns them from the end inwards. The pages keep their id.
    pub fn pop(&mut self, end: End, count: usize) -> Result<Vec<Item>, Error> {
        let ranks = self.ranks_at(end, count);
        let mut items = self.elements.range(ranks.clone()).collect::<Result<Vec<_>, _>>()?;
        if end == End::Tail {
            items.reverse();
        }
        self.elements.remove_range(ranks).map(|()| items)
    }

    /// The ranks of up to `count` elements at one end.
    pub fn ranks_at(&self, end: End, count: usize) -> Range<usize> {
        match end {
            End::Head => 0..count.min(self.len()),
            End::Tail => self.len().saturating_sub(count)..self.len(),
        }
    }

    /// Adds an element, at the tail of a list. Returns the element with the same name that it has replaced.
    pub fn put(&mut self, item: &Item) -> Result<Option<Item>, Error> {
        if self.value_type == Type::List {
            return self.push(End::Tail, item).map(|()| None);
        }
        let old = self.elements.put(item)?;
        if self.value_type == Type::SortedSet {
            old.iter().try_for_each(|old| self.unindex(old))?;
            self.index.put(item)?;
        }
        Ok(old)
    }

    /// Removes an element of a hash, set or sorted set.
    pub fn remove(&mut self, name: &[u8]) -> Result<Option<Item>, Error> {
        let old = self.elements.remove(name)?;
        if self.value_type == Type::SortedSet {
            old.iter().try_for_each(|old| self.unindex(old))?;
        }
        Ok(old)
    }

    fn unindex(&mut self, member: &Item) -> Result<(), Error> {
        let removed = self.index.remove(&Layout::Scores.key(member)?)?;
        removed
            .map(drop)
            .ok_or_else(|| damaged("a member is missing from the order by score"))
    }

    /// Adds some of the [`positions`](Self::positions) of a collection of the same type.
    pub fn append(&mut self, other: &Self, positions: Range<usize>) -> Result<(), Error> {
        other
            .elements
            .range(positions.clone())
            .try_for_each(|item| self.put(&item?).map(drop))?;
        let Some(state) = other.state() else { return Ok(()) };
        let ranks = positions.start.saturating_sub(other.len())..positions.end.saturating_sub(other.len());
        state.range(ranks).try_for_each(|item| self.index.put(&item?).map(drop))
    }

    /// Returns the pages that store the collection's changes. Fails if one exceeds [`MAX_PAGE_BYTES`].
    pub fn changes(&self) -> Result<Changes, Error> {
        let mut next_page = self.stored.map_or(2, |stored| stored.next_page);
        let mut pages = Vec::new();
        self.elements.write_pages(0, &mut next_page, &mut pages);
        if let (_, Some(_)) = layouts(self.value_type) {
            self.index.write_pages(1, &mut next_page, &mut pages);
        }
        if pages.iter().flat_map(|(_, page)| page).any(|page| page.len() > MAX_PAGE_BYTES) {
            let detail = format!(
                "an element may have at most {} bytes after escaping, which makes random binary data about 2.4 times as large; \
                 shorten it, or store it as a string",
                bounds::VALUE_SIZE_MAX
            );
            return Err(Problem::new(Code::ValueTooLarge, detail, "").into());
        }
        pages.sort_unstable_by_key(|(number, _)| *number);
        let summary = Summary {
            count: self.len() as u64,
            bytes: self.bytes(),
            next_page,
        };
        let is_new = self.stored.is_none();
        Ok(Changes { summary, is_new, pages })
    }
}

/// Returns the size of the flat JSON of an empty collection.
fn empty_bytes(value_type: Type) -> u64 {
    let json = if value_type == Type::Stream {
        r#"{"entries":{},"state":{}}"#
    } else {
        "[]"
    };
    json.len() as u64
}

#[cfg(test)]
mod tests;
