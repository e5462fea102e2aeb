//! Divides items and children among nodes.

use std::ops::Range;

use super::item::{Item, quote};
use super::layout::{Layout, separator};
use super::leaf::Leaf;
use super::node::{Child, NO_SEPARATOR, Node};
use crate::error::Error;

/// The place in the whole tree at which an item was added. A queue or a log grows at one end, so it leaves full pages behind.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Growth {
    Start,
    Middle,
    End,
}

/// Moves the later parts of an overfull node to new siblings.
pub(super) fn split(node: &mut Node, growth: Growth, layout: Layout, capacity: usize) -> Result<Vec<Child>, Error> {
    let weight = node.weight();
    match node {
        Node::Leaf(leaf) if weight > capacity && leaf.len() > 1 => {
            let first_capacity = match growth {
                Growth::Start => 0,
                Growth::Middle => capacity.min(weight / 2),
                Growth::End => capacity,
            };
            let items: Vec<_> = leaf.items(0..leaf.len()).collect();
            let mut parts = leaves(&items, layout, first_capacity, capacity)?;
            *leaf = Leaf::of(leaf.items(0..parts.remove(0).count));
            Ok(parts)
        }
        // With long separators, a smaller node would split at every insertion and make the tree tall.
        Node::Inner { height, children } if weight > capacity && children.len() >= 4 => {
            let kept = match growth {
                Growth::Start => 1,
                Growth::Middle => children.len() / 2,
                Growth::End => children.len() - 1,
            };
            Ok(vec![parent(*height, children.split_off(kept))])
        }
        _ => Ok(Vec::new()),
    }
}

/// Builds a tree of full nodes from items that are in order.
pub(super) fn build(items: &[Item<&[u8]>], layout: Layout, capacity: usize) -> Result<Child, Error> {
    let mut level = leaves(items, layout, capacity, capacity)?;
    let mut height = 0;
    while level.len() > 1 {
        height += 1;
        let groups = pack(level.iter().map(|child| child.weight().min(capacity / 2)), capacity, capacity);
        let mut children = level.into_iter();
        level = Vec::from_iter(
            groups
                .iter()
                .map(|group| parent(height, children.by_ref().take(group.len()).collect())),
        );
    }
    Ok(level.pop().unwrap_or_else(empty))
}

pub(super) fn empty() -> Child {
    Child::new(NO_SEPARATOR, Node::Leaf(Leaf::default()))
}

/// The new node takes over the separator of its first child.
pub(super) fn parent(height: u8, mut children: Vec<Child>) -> Child {
    let separator = children
        .first_mut()
        .map(|first| std::mem::replace(&mut first.separator, NO_SEPARATOR));
    Child::new(separator.unwrap_or(NO_SEPARATOR), Node::Inner { height, children })
}

fn leaves(items: &[Item<&[u8]>], layout: Layout, first_capacity: usize, capacity: usize) -> Result<Vec<Child>, Error> {
    let leaf = |range: Range<usize>| {
        let separator = match items.get(range.start.saturating_sub(1)..=range.start) {
            Some([before, first]) if layout != Layout::List => quote(separator(&layout.key(before)?, &layout.key(first)?)).into(),
            _ => NO_SEPARATOR,
        };
        let items = items.get(range).unwrap_or_default();
        Ok(Child::new(separator, Node::Leaf(Leaf::of(items.iter().copied()))))
    };
    pack(items.iter().map(Item::weight), first_capacity, capacity)
        .into_iter()
        .map(leaf)
        .collect()
}

/// Fills groups in order. A weight above the capacity gets a group of its own.
fn pack(weights: impl Iterator<Item = usize>, first_capacity: usize, capacity: usize) -> Vec<Range<usize>> {
    let mut groups = Vec::<Range<usize>>::new();
    let mut free = first_capacity;
    for (index, weight) in weights.enumerate() {
        match groups.last_mut() {
            Some(group) if weight <= free => group.end += 1,
            previous => {
                free = previous.map_or(free, |_| capacity);
                groups.push(index..index + 1);
            }
        }
        free = free.saturating_sub(weight);
    }
    groups
}
