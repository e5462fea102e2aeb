//! Merges pending rows into a range of stored rows.

use std::cmp::Ordering;

use bytes::Bytes;

use super::{
    error::StoreError,
    store::{Direction, Row, Rows},
};

/// Merges two iterators that are sorted in `direction`. A pending row replaces the stored one, or hides it if it has no value.
pub(crate) fn merge_rows<P>(pending: P, stored: Rows, direction: Direction) -> impl Iterator<Item = Result<Row, StoreError>>
where
    P: Iterator<Item = (Bytes, Option<Bytes>)>,
{
    let mut pending = pending.peekable();
    let mut stored = stored.fuse().peekable();
    std::iter::from_fn(move || {
        loop {
            let Some((key, _)) = pending.peek() else { return stored.next() };
            let order = match (stored.peek(), direction) {
                (None, _) => Ordering::Greater,
                (Some(Err(_)), _) => Ordering::Less,
                (Some(Ok((stored, _))), Direction::Ascending) => stored.cmp(key),
                (Some(Ok((stored, _))), Direction::Descending) => key.cmp(stored),
            };
            match order {
                Ordering::Less => return stored.next(),
                Ordering::Equal => drop(stored.next()),
                Ordering::Greater => {}
            }
            if let Some((key, Some(value))) = pending.next() {
                return Some(Ok((key, value)));
            }
        }
    })
}
