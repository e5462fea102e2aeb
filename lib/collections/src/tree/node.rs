//! The nodes of a tree, and their pages. `docs/internals/formats.md` has the format.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::value::RawValue;

use super::item::{Item, unquote};
use super::layout::Layout;
use super::leaf::Leaf;
use super::source::damaged;
use crate::error::Error;

/// Bounds the recursion over damaged pages.
const MAX_HEIGHT: u8 = 64;
/// The estimated bytes of a child in its page, without the separator.
const CHILD_BYTES: usize = 18;
/// The separator of a first child, and of every child in a list.
pub(super) const NO_SEPARATOR: Bytes = Bytes::from_static(b"\"\"");

#[derive(Clone, Debug)]
pub(super) enum Node {
    Leaf(Leaf),
    Inner { height: u8, children: Vec<Child> },
}

/// A reference to a subtree.
#[derive(Clone, Debug)]
pub(super) struct Child {
    /// A JSON string. It is above the keys of the earlier children, and not above any key of this one.
    pub(super) separator: Bytes,
    /// `None` if the node has never been stored.
    pub(super) page: Option<u64>,
    pub(super) count: usize,
    /// Set if the subtree has a change.
    pub(super) node: Option<Arc<Node>>,
    /// Whether the node itself differs from its page.
    pub(super) is_changed: bool,
    /// The node must be lower than this.
    pub(super) parent_height: u8,
}

impl Child {
    pub(super) fn new(separator: Bytes, node: Node) -> Child {
        Child {
            separator,
            page: None,
            count: node.count(),
            node: Some(Arc::new(node)),
            is_changed: true,
            parent_height: MAX_HEIGHT,
        }
    }

    pub(super) fn stored(page: u64, count: usize) -> Child {
        Child {
            separator: NO_SEPARATOR,
            page: Some(page),
            count,
            node: None,
            is_changed: false,
            parent_height: MAX_HEIGHT,
        }
    }

    pub(super) fn weight(&self) -> usize {
        self.separator.len() + CHILD_BYTES
    }
}

impl Node {
    pub(super) fn height(&self) -> u8 {
        match self {
            Node::Leaf(_) => 0,
            Node::Inner { height, .. } => *height,
        }
    }

    pub(super) fn count(&self) -> usize {
        match self {
            Node::Leaf(leaf) => leaf.len(),
            Node::Inner { children, .. } => children.iter().map(|child| child.count).sum(),
        }
    }

    /// Returns an item of a leaf.
    pub(super) fn item(&self, index: usize) -> Result<Item, Error> {
        match self {
            Node::Leaf(leaf) => leaf.get(index).ok_or_else(miscounted),
            Node::Inner { .. } => Err(miscounted()),
        }
    }

    /// The size by which a node is split and merged.
    pub(super) fn weight(&self) -> usize {
        match self {
            Node::Leaf(leaf) => leaf.weight(),
            Node::Inner { children, .. } => children.iter().map(Child::weight).sum(),
        }
    }

    pub(super) fn memory(&self) -> usize {
        let content = match self {
            Node::Leaf(leaf) => leaf.memory(),
            Node::Inner { children, .. } => self.weight() + size_of_val(children.as_slice()),
        };
        2 * size_of::<Node>() + content
    }

    pub(super) fn decode(page: &Bytes, layout: Layout) -> Option<Node> {
        if let Some(piece) = page.strip_prefix(b"[0,") {
            return Leaf::decode(&page.slice_ref(piece.strip_suffix(b"]")?), layout).map(Node::Leaf);
        }
        let (height, children): (u8, Vec<(&RawValue, u64, usize)>) = serde_json::from_str(str::from_utf8(page).ok()?).ok()?;
        // Pages 0 and 1 are roots, and no sum of counts may overflow.
        let is_valid = |(_, number, count): &(_, u64, usize)| *number > 1 && (1..1 << 40).contains(count);
        if height == 0 || children.is_empty() || !children.iter().all(is_valid) {
            return None;
        }
        let children = children.into_iter().map(|(separator, number, count)| Child {
            separator: page.slice_ref(separator.get().as_bytes()),
            parent_height: height,
            ..Child::stored(number, count)
        });
        let children = children.collect();
        Some(Node::Inner { height, children })
    }

    /// `pages` has the page number of each child.
    pub(super) fn encode(&self, layout: Layout, pages: &[u64]) -> Bytes {
        let (height, children) = match (self, layout.brackets()) {
            (Node::Leaf(leaf), [open, close]) => return [&[b'[', b'0', b',', open], leaf.text.as_ref(), &[close, b']']].concat().into(),
            (Node::Inner { height, children }, _) => (height, children),
        };
        let mut out = Vec::with_capacity(self.weight() + 8);
        let mut digits = itoa::Buffer::new();
        out.push(b'[');
        out.extend_from_slice(digits.format(*height).as_bytes());
        for (index, (child, page)) in children.iter().zip(pages).enumerate() {
            out.extend_from_slice(if index == 0 { b",[[" } else { b"],[" });
            out.extend_from_slice(&child.separator);
            for number in [*page, child.count as u64] {
                out.push(b',');
                out.extend_from_slice(digits.format(number).as_bytes());
            }
        }
        out.extend_from_slice(b"]]]");
        out.into()
    }
}

/// Returns the index of the child that has a rank, or else of the last one, and the rank within it.
pub(super) fn child_by_rank(children: &[Child], mut rank: usize) -> (usize, usize) {
    for (index, child) in children.iter().enumerate() {
        if rank < child.count || index + 1 == children.len() {
            return (index, rank);
        }
        rank -= child.count;
    }
    (0, rank)
}

pub(super) fn child_by_key(children: &[Child], key: &[u8]) -> Result<usize, Error> {
    partition_point(children.len().saturating_sub(1), |index| {
        Ok(*unquote(&children.get(index + 1).ok_or_else(miscounted)?.separator)? <= *key)
    })
}

/// Returns the number of items below a key, and the item that has it.
pub(super) fn search_leaf(leaf: &Leaf, layout: Layout, key: &[u8]) -> Result<(usize, Option<Item>), Error> {
    let mut is_found = false;
    let index = partition_point(leaf.len(), |index| {
        let order = (*layout.key(&leaf.peek(index).ok_or_else(miscounted)?)?).cmp(key);
        is_found |= order.is_eq();
        Ok(order.is_lt())
    })?;
    Ok((index, is_found.then(|| leaf.get(index)).flatten()))
}

/// Returns the first index below `length` for which `is_before` is false, or else `length`.
fn partition_point(length: usize, mut is_before: impl FnMut(usize) -> Result<bool, Error>) -> Result<usize, Error> {
    let mut range = 0..length;
    while !range.is_empty() {
        let middle = range.start.midpoint(range.end);
        range = if is_before(middle)? {
            middle + 1..range.end
        } else {
            range.start..middle
        };
    }
    Ok(range.start)
}

pub(super) fn miscounted() -> Error {
    damaged("its pages do not have the recorded number of elements")
}
