//! Builds the collection that a command stores under a key.

use crate::collection::Collection;
use crate::event::Class;
use crate::keyspace::{Access, Error, Expiry, Keyspace};
use crate::reply::Reply;
use crate::tree::Item;
use crate::value::{Type, Value};

/// The memory of an item in a tree, without its text.
const ITEM_BYTES: usize = 24;

pub(super) struct Stored(Box<Collection>);

impl Stored {
    pub(super) fn new(value_type: Type) -> Self {
        Stored(Box::new(Collection::new(value_type)))
    }

    /// Adds an element, at the tail of a list.
    pub(super) fn add(&mut self, db: &mut dyn Keyspace, item: Item) -> Result<(), Error> {
        db.spend(1)?;
        db.hold(memory(self.0.value_type(), 1, item.weight()))?;
        self.0.put(&item).map(drop)
    }

    /// Replaces the key, or deletes it if there is no element. Replies with the number of elements.
    pub(super) fn finish(self, db: &mut dyn Keyspace, key: &[u8], class: Class, event: &'static str) -> Result<Reply, Error> {
        let count = self.0.len();
        db.require(Access::Write);
        if count > 0 {
            db.set(key, Value::Collection(self.0), Expiry::Default)?;
            db.notify(class, event, key)?;
        } else if db.delete(key)? {
            db.notify(Class::Generic, "del", key)?;
        }
        Ok(Reply::count(count))
    }
}

/// Estimates the memory of new items: each tree holds their text, and so do its encoded pages.
fn memory(value_type: Type, items: usize, bytes: usize) -> usize {
    let trees = if value_type == Type::SortedSet { 2 } else { 1 };
    trees * (2 * bytes + items * ITEM_BYTES)
}

/// Returns an equal value that depends on no stored page.
pub(super) fn detached(db: &mut dyn Keyspace, value: Value) -> Result<Value, Error> {
    let source = match &value {
        Value::String(text) => return db.hold(text.len()).map(|()| value),
        Value::Counter(_) => return Ok(value),
        Value::Collection(source) => source,
    };
    db.hold(memory(source.value_type(), source.positions(), source.bytes() as usize))?;
    if !source.is_paged() {
        return Ok(value);
    }
    let mut copy = Box::new(Collection::new(source.value_type()));
    for start in (0..source.positions()).step_by(64) {
        db.spend(64)?;
        copy.append(source, start..start + 64)?;
    }
    Ok(Value::Collection(copy))
}
