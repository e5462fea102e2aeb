//! Inserts and removes items. After a failure the tree is inconsistent, and must be dropped.
//!
//! The state machine runs this code for REST pushes and pops. A change of the pages that it makes for a list needs a feature level.

use std::ops::{Deref, Range};

use super::item::{Item, quote};
use super::layout::separator;
use super::leaf::Leaf;
use super::node::{Child, NO_SEPARATOR, Node, child_by_key, child_by_rank, miscounted, search_leaf};
use super::pages::Pages;
use super::source::PageSource;
use super::split::{Growth, empty, parent, split};
use crate::error::Error;

/// A longer separator is shortened when an item next to it is removed. It could otherwise keep megabytes that no quota counts.
const MAX_STALE_SEPARATOR_BYTES: usize = 64;

#[derive(Clone, Copy)]
pub(super) enum Place<'k> {
    Before(usize),
    InsteadOf(usize),
    /// Replaces the item that has the key, if there is one.
    AtKey(&'k [u8]),
}

pub(super) struct Editor<'t, S> {
    pub(super) pages: &'t Pages<S>,
    pub(super) freed: &'t mut Vec<u64>,
    /// The change of the total weight of the items.
    pub(super) added_weight: &'t mut i64,
}

struct Inserted {
    replaced: Option<Item>,
    growth: Growth,
    /// The nodes that were split off.
    siblings: Vec<Child>,
}

/// Whether a node is at the start and at the end of its level.
#[derive(Clone, Copy)]
struct Edges {
    is_first: bool,
    is_last: bool,
}

impl<S: Deref<Target: PageSource>> Editor<'_, S> {
    /// Returns the replaced item.
    pub(super) fn insert(&mut self, root: &mut Child, place: Place, item: &Item) -> Result<Option<Item>, Error> {
        let edges = Edges {
            is_first: true,
            is_last: true,
        };
        let Inserted {
            replaced, mut siblings, ..
        } = self.insert_below(root, place, item, edges)?;
        if !siblings.is_empty() {
            let height = self.pages.node(root)?.height() + 1;
            siblings.insert(
                0,
                Child {
                    page: None,
                    ..root.clone()
                },
            );
            *root = Child {
                page: root.page,
                ..parent(height, siblings)
            };
        }
        *self.added_weight += item.weight() as i64 - replaced.as_ref().map_or(0, Item::weight) as i64;
        Ok(replaced)
    }

    fn insert_below(&mut self, child: &mut Child, place: Place, item: &Item, edges: Edges) -> Result<Inserted, Error> {
        let node = self.pages.node_mut(child)?;
        let (replaced, growth) = match node {
            Node::Leaf(leaf) => {
                let (index, replaced) = match place {
                    Place::Before(rank) => (rank.min(leaf.len()), None),
                    Place::InsteadOf(rank) => (rank, Some(leaf.get(rank).ok_or_else(miscounted)?)),
                    Place::AtKey(key) => search_leaf(leaf, self.pages.layout, key)?,
                };
                let growth = match index {
                    0 if edges.is_first && replaced.is_none() => Growth::Start,
                    _ if edges.is_last && index == leaf.len() => Growth::End,
                    _ => Growth::Middle,
                };
                leaf.splice(index..index + usize::from(replaced.is_some()), Some(item));
                (replaced, growth)
            }
            Node::Inner { children, .. } => {
                let mut place = place;
                let index = match &mut place {
                    Place::AtKey(key) => child_by_key(children, key)?,
                    Place::Before(rank) | Place::InsteadOf(rank) => {
                        let (index, within) = child_by_rank(children, *rank);
                        *rank = within;
                        index
                    }
                };
                let edges = Edges {
                    is_first: edges.is_first && index == 0,
                    is_last: edges.is_last && index + 1 == children.len(),
                };
                let below = self.insert_below(children.get_mut(index).ok_or_else(miscounted)?, place, item, edges)?;
                if below.replaced.is_some() && below.siblings.is_empty() {
                    return Ok(below);
                }
                children.splice(index + 1..index + 1, below.siblings);
                (below.replaced, below.growth)
            }
        };
        let mut siblings = split(node, growth, self.pages.layout, self.pages.capacity)?;
        let is_leaf = node.height() == 0;
        child.count = node.count();
        // If the item has got a new leaf at one end of the tree, the old leaf keeps its page, unless it was the root.
        let may_keep_page = is_leaf && child.page.is_some_and(|page| page > 1);
        match (growth, siblings.as_mut_slice()) {
            (Growth::End, [new]) if may_keep_page && new.count == 1 => {}
            (Growth::Start, [old]) if may_keep_page => {
                std::mem::swap(&mut child.page, &mut old.page);
                std::mem::swap(&mut child.is_changed, &mut old.is_changed);
            }
            _ => self.pages.mark_changed(child)?,
        }
        Ok(Inserted {
            replaced,
            growth,
            siblings,
        })
    }

    /// The ranks must exist, and not be empty.
    pub(super) fn remove(&mut self, root: &mut Child, ranks: Range<usize>) -> Result<(), Error> {
        self.remove_below(root, ranks)?;
        while let Node::Inner { children, .. } = self.pages.node_mut(root)?
            && children.len() <= 1
        {
            let only = children.pop().unwrap_or_else(empty);
            root.node = Some(self.pages.node(&only)?);
            self.free_page(only)?;
        }
        Ok(())
    }

    fn remove_below(&mut self, child: &mut Child, ranks: Range<usize>) -> Result<(), Error> {
        match self.pages.node_mut(child)? {
            Node::Leaf(leaf) => {
                *self.added_weight -= leaf.items(ranks.clone()).map(|item| item.weight() as i64).sum::<i64>();
                leaf.splice(ranks.clone(), None);
            }
            Node::Inner { children, .. } => {
                let (first, mut start) = child_by_rank(children, ranks.start);
                let mut index = first;
                let mut remaining = ranks.len();
                while remaining > 0 {
                    let below = children.get_mut(index).ok_or_else(miscounted)?;
                    let count = remaining.min(below.count - start);
                    if count == below.count {
                        self.free_subtree(children.remove(index))?;
                    } else {
                        self.remove_below(below, start..start + count)?;
                        index += 1;
                    }
                    remaining -= count;
                    start = 0;
                }
                children.iter_mut().take(1).for_each(|first| first.separator = NO_SEPARATOR);
                self.shorten_separator(children, ranks.start)?;
                (first..index).rev().try_for_each(|shrunk| self.merge_if_small(children, shrunk))?;
            }
        }
        child.count -= ranks.len();
        self.pages.mark_changed(child)
    }

    /// Updates a long separator just before the item with this rank, if there is one.
    fn shorten_separator(&self, children: &mut [Child], rank: usize) -> Result<(), Error> {
        if let (index @ 1.., 0) = child_by_rank(children, rank)
            && let Some([left, right]) = children.get_mut(index - 1..=index)
            && right.separator.len() > MAX_STALE_SEPARATOR_BYTES
        {
            let key = |child: &Child, rank: usize| {
                let (start, node) = self.pages.leaf_at(child, rank)?;
                self.pages.layout.key(&node.item(rank - start)?).map(|key| key.into_owned())
            };
            right.separator = quote(separator(&key(left, left.count - 1)?, &key(right, 0)?)).into();
        }
        Ok(())
    }

    /// Merges a node that is less than a quarter full with a neighbour that has space for it.
    fn merge_if_small(&mut self, children: &mut Vec<Child>, index: usize) -> Result<(), Error> {
        let weight = |child: &Child| self.pages.node(child).map(|node| node.weight());
        if weight(children.get(index).ok_or_else(miscounted)?)? >= self.pages.capacity / 4 {
            return Ok(());
        }
        for first in (index.saturating_sub(1)..=index).rev() {
            let Some([left, right]) = children.get_mut(first..first + 2) else {
                continue;
            };
            if weight(left)? + right.separator.len() + weight(right)? > self.pages.capacity {
                continue;
            }
            match (self.pages.node_mut(left)?, &*self.pages.node(right)?) {
                (Node::Leaf(leaf), Node::Leaf(next)) => *leaf = Leaf::of(leaf.items(0..leaf.len()).chain(next.items(0..next.len()))),
                (Node::Inner { children, .. }, Node::Inner { children: next, .. }) => {
                    let mut next = next.clone();
                    next.iter_mut().take(1).for_each(|first| first.separator = right.separator.clone());
                    children.append(&mut next);
                }
                _ => return Err(miscounted()),
            }
            left.count += right.count;
            self.pages.mark_changed(left)?;
            return self.free_page(children.remove(first + 1));
        }
        Ok(())
    }

    fn free_subtree(&mut self, child: Child) -> Result<(), Error> {
        match &*self.pages.node(&child)? {
            Node::Leaf(leaf) => *self.added_weight -= leaf.weight() as i64,
            Node::Inner { children, .. } => children.iter().try_for_each(|below| self.free_subtree(below.clone()))?,
        }
        self.free_page(child)
    }

    fn free_page(&mut self, mut child: Child) -> Result<(), Error> {
        self.freed.extend(child.page);
        self.pages.mark_changed(&mut child)
    }
}
