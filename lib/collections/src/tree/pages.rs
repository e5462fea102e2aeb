//! Reads the stored nodes of a tree, and keeps the recently used ones.

use std::collections::HashMap;
use std::ops::Deref;
use std::sync::Arc;

use kvfleet_sync::locked::Locked;

use super::layout::Layout;
use super::node::{Child, Node, child_by_rank, miscounted};
use super::source::{PageSource, damaged};
use crate::error::Error;

/// The cache is emptied above this size, so a long search holds no more.
const CACHE_BYTES: usize = 256 << 10;
/// The weight of a full node. With its brackets, a page then has at most 1 KiB, which fits in one row.
const PAGE_WEIGHT: usize = 1_016;

pub(super) struct Pages<S> {
    pub(super) layout: Layout,
    pub(super) capacity: usize,
    /// `None` if the whole tree is in memory.
    pub(super) source: Option<S>,
    cache: Locked<Cache>,
}

#[derive(Default)]
struct Cache {
    nodes: HashMap<u64, Arc<Node>>,
    bytes: usize,
    /// The memory that the source has accounted for.
    held_bytes: usize,
}

impl<S: Deref<Target: PageSource>> Pages<S> {
    pub(super) fn new(layout: Layout, source: Option<S>) -> Self {
        Pages {
            layout,
            capacity: PAGE_WEIGHT,
            source,
            cache: Locked::default(),
        }
    }

    pub(super) fn node(&self, child: &Child) -> Result<Arc<Node>, Error> {
        let node = match &child.node {
            Some(node) => return Ok(Arc::clone(node)),
            None => self.read(child.page.ok_or_else(miscounted)?)?,
        };
        let is_valid = node.height() < child.parent_height && node.count() == child.count;
        is_valid.then_some(node).ok_or_else(miscounted)
    }

    pub(super) fn read(&self, number: u64) -> Result<Arc<Node>, Error> {
        let mut cache = self.cache.lock();
        if let Some(node) = cache.nodes.get(&number) {
            return Ok(Arc::clone(node));
        }
        let page = self.source.as_ref().map_or(Ok(None), |source| source.read(number))?;
        let page = page.ok_or_else(|| damaged(format_args!("page {number} is missing")))?;
        let node = Arc::new(Node::decode(&page, self.layout).ok_or_else(|| damaged(format_args!("page {number} is malformed")))?);
        if cache.bytes > CACHE_BYTES {
            cache.nodes.clear();
            cache.bytes = 0;
        }
        cache.bytes += node.memory();
        cache.nodes.insert(number, Arc::clone(&node));
        self.hold(cache.bytes.saturating_sub(cache.held_bytes))?;
        cache.held_bytes = cache.held_bytes.max(cache.bytes);
        Ok(node)
    }

    /// Returns the leaf that has a rank, and the rank of its first item.
    pub(super) fn leaf_at(&self, subtree: &Child, rank: usize) -> Result<(usize, Arc<Node>), Error> {
        let mut node = self.node(subtree)?;
        let mut within = rank;
        while let Node::Inner { children, .. } = &*node {
            let (index, rest) = child_by_rank(children, within);
            within = rest;
            node = self.node(children.get(index).ok_or_else(miscounted)?)?;
        }
        Ok((rank - within, node))
    }

    /// Moves a node into the tree, where it stays until the tree is dropped.
    pub(super) fn node_mut<'c>(&self, child: &'c mut Child) -> Result<&'c mut Node, Error> {
        if child.node.is_none() {
            let node = self.node(child)?;
            self.hold(node.memory())?;
            let mut cache = self.cache.lock();
            cache.bytes -= child
                .page
                .and_then(|page| cache.nodes.remove(&page))
                .map_or(0, |node| node.memory());
            child.node = Some(node);
        }
        child.node.as_mut().map(Arc::make_mut).ok_or_else(miscounted)
    }

    pub(super) fn mark_changed(&self, child: &mut Child) -> Result<(), Error> {
        match &self.source {
            Some(source) if !std::mem::replace(&mut child.is_changed, true) => source.count_change(),
            _ => Ok(()),
        }
    }

    pub(super) fn hold(&self, bytes: usize) -> Result<(), Error> {
        self.source.as_ref().map_or(Ok(()), |source| source.hold(bytes))
    }
}
