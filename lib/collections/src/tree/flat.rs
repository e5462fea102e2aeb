//! Converts between items and the JSON of a flat record.

use bytes::Bytes;

use super::item::Item;
use super::layout::Layout;
use super::leaf::members;
use crate::error::Error;

/// Returns the items of an array or an object in their stored order, or `None` if it is malformed.
pub(crate) fn parse(json: &Bytes, layout: Layout) -> Option<Vec<Item>> {
    let item = |(name, value): (&[u8], Option<&[u8]>)| {
        if value.is_some_and(|value| value.as_ptr().addr() != name.as_ptr().addr() + name.len() + 1) {
            return Item::from_json(name, value);
        }
        let start = name.as_ptr().addr() - json.as_ptr().addr();
        Item {
            json: json.slice(start..start + name.len() + value.map_or(0, |value| 1 + value.len())),
            name_start: 0,
            name_end: name.len() as u32,
        }
    };
    Some(members(json, layout)?.into_iter().map(item).collect())
}

/// Sorts items by their keys. Of several with the same key, the last one counts.
pub(crate) fn sort(items: &[Item], layout: Layout) -> Result<Vec<Item>, Error> {
    if layout == Layout::List {
        return Ok(items.to_vec());
    }
    let mut keyed = items
        .iter()
        .map(|item| Ok((layout.key(item)?, item)))
        .collect::<Result<Vec<_>, Error>>()?;
    keyed.sort_by(|(left, _), (right, _)| left.cmp(right));
    let merged = keyed.chunk_by(|(left, _), (right, _)| left == right).filter_map(|group| {
        let ((_, last), earlier) = group.split_last()?;
        let aliases = earlier.iter().filter(|(_, item)| item.name_json() != last.name_json());
        let aliases: Vec<_> = aliases.map(|(_, item)| item.json()).collect();
        Some(if aliases.is_empty() {
            Item::clone(last)
        } else {
            last.after_aliases(&aliases)
        })
    });
    Ok(merged.collect())
}
