//! A counted B+tree of JSON items. It reads stored pages on demand, and keeps its changes in memory.
//!
//! `docs/internals/paged-collections.md` shows a search and a page split.

mod edit;
pub(crate) mod flat;
mod item;
mod layout;
mod leaf;
mod node;
mod pages;
mod source;
mod split;

use std::ops::{Deref, Range};
use std::sync::Arc;

use bytes::Bytes;

use self::edit::{Editor, Place};
pub use self::item::{Item, quote, unquote};
pub use self::layout::{Layout, id_key, score_key, score_order, separator};
use self::node::{Child, Node, child_by_key, miscounted, search_leaf};
use self::pages::Pages;
pub use self::source::{PageSource, SharedSource, damaged};
use crate::error::Error;

/// A page number with its new content, or `None` to delete it.
pub type PageChange = (u64, Option<Bytes>);

/// Ranks count from 0. A clone shares the nodes. After a failed change, the tree must be dropped.
#[derive(Clone)]
pub struct Tree<S = SharedSource> {
    pages: Arc<Pages<S>>,
    root: Child,
    freed: Arc<Vec<u64>>,
    /// Counts an empty tree as 1, because its JSON has a bracket instead of a last comma.
    added_weight: i64,
}

impl<S: Deref<Target: PageSource>> Tree<S> {
    pub(crate) fn new(layout: Layout) -> Self {
        Tree::of(Pages::new(layout, None), split::empty())
    }

    /// The items must be in order, and have different keys.
    pub(crate) fn build(layout: Layout, items: &[Item]) -> Result<Self, Error> {
        let mut tree = Tree::new(layout);
        tree.root = split::build(&Vec::from_iter(items.iter().map(Item::borrowed)), layout, tree.pages.capacity)?;
        tree.added_weight += items.iter().map(Item::weight).sum::<usize>() as i64;
        Ok(tree)
    }

    /// Reads the root only if `count` is not known.
    pub(crate) fn open(layout: Layout, source: S, root_page: u64, count: Option<usize>) -> Result<Self, Error> {
        let pages = Pages::new(layout, Some(source));
        let count = count.map_or_else(|| pages.read(root_page).map(|root| root.count()), Ok)?;
        Ok(Tree::of(pages, Child::stored(root_page, count)))
    }

    fn of(pages: Pages<S>, root: Child) -> Self {
        Tree {
            pages: Arc::new(pages),
            freed: Arc::default(),
            added_weight: -i64::from(root.count == 0),
            root,
        }
    }

    pub fn len(&self) -> usize {
        self.root.count
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the number of items below a key, and the item that has it. Not for lists.
    pub fn search(&self, key: &[u8]) -> Result<(usize, Option<Item>), Error> {
        let mut node = self.pages.node(&self.root)?;
        let mut rank = 0;
        loop {
            match &*node {
                Node::Leaf(leaf) => return search_leaf(leaf, self.pages.layout, key).map(|(index, found)| (rank + index, found)),
                Node::Inner { children, .. } => {
                    let (before, rest) = children.split_at(child_by_key(children, key)?);
                    rank += before.iter().map(|child| child.count).sum::<usize>();
                    node = self.pages.node(rest.first().ok_or_else(miscounted)?)?;
                }
            }
        }
    }

    pub fn find(&self, key: &[u8]) -> Result<Option<Item>, Error> {
        self.search(key).map(|(_, found)| found)
    }

    /// Returns the number of items below a key.
    pub fn rank(&self, key: &[u8]) -> Result<usize, Error> {
        self.search(key).map(|(rank, _)| rank)
    }

    /// Returns the number of items up to and including a key.
    pub fn rank_after(&self, key: &[u8]) -> Result<usize, Error> {
        self.search(key).map(|(rank, found)| rank + usize::from(found.is_some()))
    }

    pub fn get(&self, rank: usize) -> Result<Option<Item>, Error> {
        self.range(rank..rank.saturating_add(1)).next().transpose()
    }

    /// Iterates over those of the ranks that exist. An item keeps its page in memory.
    pub fn range(&self, ranks: Range<usize>) -> impl DoubleEndedIterator<Item = Result<Item, Error>> + ExactSizeIterator + '_ {
        let mut current = None::<(usize, Arc<Node>)>;
        (ranks.start..ranks.end.min(self.len())).map(move |rank| {
            let (start, node) = match &current {
                Some(found @ (start, node)) if (*start..start + node.count()).contains(&rank) => found,
                _ => current.insert(self.pages.leaf_at(&self.root, rank)?),
            };
            node.item(rank - start)
        })
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Result<Item, Error>> + ExactSizeIterator + '_ {
        self.range(0..self.len())
    }

    /// Appends the items from `rank` on as a JSON array or object, until `out` has reached `max_bytes`. It ends at the end of a leaf, and
    /// takes a leaf beyond the limit only as its first. Returns the next rank.
    pub(crate) fn write_json(&self, mut rank: usize, max_bytes: usize, out: &mut Vec<u8>) -> Result<usize, Error> {
        let [open, close] = self.pages.layout.brackets();
        let first = rank;
        out.push(open);
        while rank < self.len() {
            let (start, node) = self.pages.leaf_at(&self.root, rank)?;
            let Node::Leaf(leaf) = &*node else { return Err(miscounted()) };
            if rank > first && out.len() + leaf.weight() >= max_bytes {
                break;
            }
            let skipped: usize = leaf.items(0..rank - start).map(|item| item.weight()).sum();
            out.extend((rank > first).then_some(b','));
            out.extend_from_slice(leaf.text.get(skipped..).ok_or_else(miscounted)?);
            rank = start + leaf.len();
        }
        out.push(close);
        Ok(rank)
    }

    /// Adds an item, or replaces and returns the one with its key. Not for lists.
    pub fn put(&mut self, item: &Item) -> Result<Option<Item>, Error> {
        let key = self.pages.layout.key(item)?;
        self.edit(|editor, root| editor.insert(root, Place::AtKey(&key), item))
    }

    /// Inserts an item into a list, before the one that has `rank`.
    pub fn insert(&mut self, rank: usize, item: &Item) -> Result<(), Error> {
        self.edit(|editor, root| editor.insert(root, Place::Before(rank), item)).map(drop)
    }

    /// Replaces an existing item of a list.
    pub fn replace(&mut self, rank: usize, item: &Item) -> Result<(), Error> {
        self.edit(|editor, root| editor.insert(root, Place::InsteadOf(rank), item))
            .map(drop)
    }

    pub fn remove(&mut self, key: &[u8]) -> Result<Option<Item>, Error> {
        let (rank, found) = self.search(key)?;
        self.remove_range(rank..rank + usize::from(found.is_some()))?;
        Ok(found)
    }

    /// Removes those of the ranks that exist. Reads and changes each of their pages.
    pub fn remove_range(&mut self, ranks: Range<usize>) -> Result<(), Error> {
        match ranks.start..ranks.end.min(self.len()) {
            ranks if ranks.is_empty() => Ok(()),
            ranks => self.edit(|editor, root| editor.remove(root, ranks)),
        }
    }

    fn edit<T>(&mut self, change: impl FnOnce(&mut Editor<S>, &mut Child) -> T) -> T {
        let mut editor = Editor {
            pages: &self.pages,
            freed: Arc::make_mut(&mut self.freed),
            added_weight: &mut self.added_weight,
        };
        change(&mut editor, &mut self.root)
    }

    /// The change of the size of the JSON since the tree was opened, or over an empty tree if it is new.
    pub(crate) fn added_bytes(&self) -> i64 {
        self.added_weight + i64::from(self.is_empty())
    }

    pub(crate) fn hold(&self, bytes: usize) -> Result<(), Error> {
        self.pages.hold(bytes)
    }

    /// Lists the pages to write and to delete. New pages get their numbers from `next_page`.
    pub(crate) fn write_pages(&self, root_page: u64, next_page: &mut u64, out: &mut Vec<PageChange>) {
        out.extend(self.freed.iter().map(|number| (*number, None)));
        self.write_subtree(&self.root, root_page, next_page, out);
    }

    fn write_subtree(&self, child: &Child, page: u64, next_page: &mut u64, out: &mut Vec<PageChange>) {
        let Some(node) = &child.node else { return };
        let mut numbers = Vec::new();
        if let Node::Inner { children, .. } = &**node {
            numbers.reserve(children.len());
            for below in children {
                let number = below
                    .page
                    .unwrap_or_else(|| std::mem::replace(next_page, next_page.saturating_add(1)));
                self.write_subtree(below, number, next_page, out);
                numbers.push(number);
            }
        }
        out.extend(child.is_changed.then(|| (page, Some(node.encode(self.pages.layout, &numbers)))));
    }

    #[cfg(test)]
    pub(crate) fn set_capacity(&mut self, capacity: usize) {
        Arc::get_mut(&mut self.pages).unwrap().capacity = capacity;
    }
}
