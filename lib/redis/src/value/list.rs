//! A list that tracks the changes at its ends, so that they can be stored without rewriting it.

use std::collections::VecDeque;

use bytes::Bytes;

use super::json;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    Head,
    Tail,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct List {
    elements: VecDeque<Bytes>,
    /// The changes at the head and at the tail. `None` if the list must be written whole.
    changes: Option<[EndChange; 2]>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct EndChange {
    /// Stored elements that were removed.
    popped: usize,
    /// New elements that are still in the list.
    pushed: usize,
}

/// The net change of a list. Apply the pops first. The pushes are JSON arrays, in the order of a REST push.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListEdits {
    pub pop_head: usize,
    pub pop_tail: usize,
    pub push_head: Option<Bytes>,
    pub push_tail: Option<Bytes>,
}

impl List {
    pub(crate) const fn new() -> List {
        List {
            elements: VecDeque::new(),
            changes: None,
        }
    }

    pub(super) fn stored(elements: VecDeque<Bytes>) -> List {
        List {
            elements,
            changes: Some(Default::default()),
        }
    }

    /// Returns the change since decoding or the last call, or `None` if the list is new or more than its ends changed.
    pub fn take_edits(&mut self) -> Option<ListEdits> {
        let [head, tail] = self.changes.replace(Default::default())?;
        Some(ListEdits {
            pop_head: head.popped,
            pop_tail: tail.popped,
            push_head: (head.pushed > 0).then(|| json::encode_array(self.elements.range(..head.pushed).rev())),
            push_tail: (tail.pushed > 0).then(|| json::encode_array(self.elements.range(self.len() - tail.pushed..))),
        })
    }

    pub(crate) fn len(&self) -> usize {
        self.elements.len()
    }

    pub(crate) fn elements(&self) -> &VecDeque<Bytes> {
        &self.elements
    }

    /// Allows any change, after which the list is written whole.
    pub(crate) fn rewrite(&mut self) -> &mut VecDeque<Bytes> {
        self.changes = None;
        &mut self.elements
    }

    pub(crate) fn push(&mut self, end: End, element: Bytes) {
        match end {
            End::Head => self.elements.push_front(element),
            End::Tail => self.elements.push_back(element),
        }
        if let Some((near, _)) = self.changes_from(end) {
            near.pushed += 1;
        }
    }

    pub(crate) fn pop(&mut self, end: End) -> Option<Bytes> {
        let length = self.len();
        let element = match end {
            End::Head => self.elements.pop_front(),
            End::Tail => self.elements.pop_back(),
        }?;
        match self.changes_from(end) {
            Some((near, _)) if near.pushed > 0 => near.pushed -= 1,
            Some((_, far)) if far.pushed == length => far.pushed -= 1,
            Some((near, _)) => near.popped += 1,
            None => {}
        }
        Some(element)
    }

    /// The changes at `end` and at the opposite end.
    fn changes_from(&mut self, end: End) -> Option<(&mut EndChange, &mut EndChange)> {
        let [head, tail] = self.changes.as_mut()?;
        Some(if end == End::Head { (head, tail) } else { (tail, head) })
    }
}

impl FromIterator<Bytes> for List {
    fn from_iter<I: IntoIterator<Item = Bytes>>(elements: I) -> List {
        List {
            elements: elements.into_iter().collect(),
            changes: None,
        }
    }
}
