//! The interface between the data commands and a tenant's records.

use bytes::Bytes;

use crate::collection::Collection;
use crate::event::Class;
use crate::pubsub::TopicKind;
use crate::value::{Type, Value};
pub use kvfleet_collections::Error;

/// The attributes of a key that are known without reading its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyInfo {
    pub value_type: Type,
    /// Unix milliseconds.
    pub expires_at_ms: Option<u64>,
}

/// The stored size of a key.
#[derive(Clone, Copy)]
pub struct Footprint {
    /// A collection counts as its JSON text.
    pub value_bytes: u64,
    /// The name and the metadata.
    pub other_bytes: u64,
}

/// The expiry of a key whose value is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// None, unless the tenant has a default TTL.
    Default,
    /// That of the existing key, or else the default. The record's metadata is kept too.
    Keep,
    /// Unix milliseconds. A time that is not in the future deletes the key.
    At(u64),
}

/// The scopes that a command needs for its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    None,
    Read,
    /// The reply reveals no content.
    Write,
    /// Both read and write.
    Modify,
}

/// The selected database, as one command sees it. Every method authorises its keys.
pub trait Keyspace {
    /// The time for expiries in Unix milliseconds, which stands still during a transaction or script.
    fn now_ms(&self) -> u64;

    /// Reads the running clock in Unix microseconds. Each reading is later than the previous one.
    fn read_clock_us(&mut self) -> u64;

    fn random(&mut self) -> u64;

    /// Sets the scopes that the command's following accesses need, instead of those in the table.
    fn require(&mut self, access: Access);

    fn database(&self) -> u8;

    /// Changes the database. The command must select its own again before it ends.
    fn select(&mut self, database: u8);

    fn info(&mut self, key: &[u8]) -> Result<Option<KeyInfo>, Error>;

    /// Does not read the value.
    fn footprint(&mut self, key: &[u8]) -> Result<Option<Footprint>, Error>;

    /// Fails with `WRONGTYPE` if the record is malformed.
    fn get(&mut self, key: &[u8]) -> Result<Option<&Value>, Error>;

    /// Asks to keep the string of a key that the command has read in memory, for later rounds.
    fn cache(&mut self, key: &[u8]);

    /// Marks an existing collection as changed, so call it only for a change. A collection that is left empty is deleted,
    /// unless it is a stream.
    fn modify(&mut self, key: &[u8]) -> Result<Option<&mut Value>, Error>;

    /// Replaces a key of any type. Reads it only for [`Expiry::Keep`].
    fn set(&mut self, key: &[u8], value: Value, expiry: Expiry) -> Result<(), Error>;

    /// Changes the expiry of an existing key. A time that is not in the future deletes it.
    fn expire(&mut self, key: &[u8], at_ms: Option<u64>) -> Result<(), Error>;

    /// Returns whether the key existed.
    fn delete(&mut self, key: &[u8]) -> Result<bool, Error>;

    /// Moves an existing key, with its expiry, to a different one.
    fn rename(&mut self, from: &[u8], database: u8, to: &[u8]) -> Result<(), Error>;

    /// Copies an existing key, with its expiry and metadata. `value` must equal its value, and depend on no stored page.
    fn copy(&mut self, from: &[u8], database: u8, to: &[u8], value: Value) -> Result<(), Error>;

    fn random_key(&mut self) -> Result<Option<Bytes>, Error>;

    /// Returns the next cursor, or 0 at the end, and about `count` keys that match the glob `pattern`. Without a count it returns all.
    fn scan(&mut self, cursor: u64, pattern: &[u8], count: Option<usize>) -> Result<(u64, Vec<(Bytes, Type)>), Error>;

    /// Whether a scan returns the collection in one reply, and a removal takes one write, even if the collection is paged.
    fn is_handled_whole(&self, collection: &Collection) -> bool;

    /// Returns the position that a cursor of [`Keyspace::open_cursor`] stands for.
    fn resume_cursor(&mut self, cursor: u64) -> Result<Bytes, Error>;

    /// Returns a new cursor, which is not 0, for a position in a collection.
    fn open_cursor(&mut self, position: &[u8]) -> Result<u64, Error>;

    /// Fails unless a collection may get an element of this size.
    fn check_element(&mut self, bytes: usize) -> Result<(), Error>;

    /// Accounts for working memory, or for data that a command copies from one key to another.
    fn hold(&mut self, bytes: usize) -> Result<(), Error>;

    /// The unused part of the storage quota, without the changes that are not committed yet.
    fn free_bytes(&mut self) -> Result<u64, Error>;

    /// Asks for another run of the command after its changes are committed. Integer replies are added up.
    /// Returns false in a transaction or script, which must be atomic.
    fn continue_later(&mut self) -> bool;

    /// Counts the keys.
    fn size(&mut self) -> Result<u64, Error>;

    /// Sends a message once the changes are committed, and returns the number of its recipients.
    fn publish(&mut self, kind: TopicKind, channel: &Bytes, message: &Bytes) -> Result<usize, Error>;

    /// Returns the names that have a subscriber and match the glob `pattern`, without those that the credential may not see.
    fn topics(&mut self, kind: TopicKind, pattern: &[u8]) -> Result<Vec<Bytes>, Error>;

    /// Counts the subscribers of exactly this name.
    fn subscribers(&mut self, kind: TopicKind, name: &Bytes) -> Result<usize, Error>;

    /// Sends a keyspace notification once the changes are committed, if the tenant has enabled its class.
    fn notify(&mut self, class: Class, event: &'static str, key: &[u8]) -> Result<(), Error>;

    /// Accounts for a loop over `elements` elements, before it runs. Fails if the command has run for too long.
    fn spend(&mut self, elements: usize) -> Result<(), Error>;
}
