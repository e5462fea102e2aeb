//! The list of keyspaces, with the name, code and engine options of each.
//!
//! Opening, batches, dumps and snapshots all iterate over this list, so a new keyspace needs one line here and no new format.

#[derive(Clone, Copy)]
pub(super) struct KeyspaceOptions {
    /// Size at which the memtable is flushed.
    pub(super) memtable_bytes: u64,
    /// Size in bytes from which values are stored in blob files, so that compactions do not copy them. `None` keeps all values in the tree.
    pub(super) blob_threshold: Option<u32>,
    /// Whether recently read or written rows are kept in the row cache.
    pub(super) cached: bool,
    /// Whether writes look up absent keys, so that the last level needs filters too.
    pub(super) filtered: bool,
}

impl KeyspaceOptions {
    /// Whether rows may be much larger than their keys.
    pub(super) fn has_large_rows(self) -> bool {
        self.cached || self.blob_threshold.is_some()
    }
}

/// Larger memtables use more memory, and smaller ones stall writes more often. A small volume lowers the limits.
const DEFAULTS: KeyspaceOptions = KeyspaceOptions {
    memtable_bytes: 8 << 20,
    blob_threshold: None,
    cached: false,
    filtered: false,
};

macro_rules! keyspaces {
    ($($(#[$about:meta])* $keyspace:ident, $code:literal, $name:literal, $options:expr;)*) => {
        /// A named, ordered set of rows.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Keyspace {
            $($(#[$about])* $keyspace,)*
        }

        impl Keyspace {
            /// All keyspaces, in the order used by dumps and snapshots.
            pub const ALL: [Keyspace; [$($code),*].len()] = [$(Keyspace::$keyspace),*];

            /// The name on disk.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Keyspace::$keyspace => $name,)*
                }
            }

            /// Identifier in snapshots and digests. Codes are never reused, and a new keyspace gets a higher code.
            pub const fn code(self) -> u8 {
                match self {
                    $(Keyspace::$keyspace => $code,)*
                }
            }

            pub(super) const fn options(self) -> KeyspaceOptions {
                match self {
                    $(Keyspace::$keyspace => $options,)*
                }
            }
        }

        /// Sum of the memtable limits of all keyspaces.
        pub(super) const MEMTABLE_BYTES: u64 = 0 $(+ $options.memtable_bytes)*;
    };
}

keyspaces! {
    /// Singleton rows such as the applied log id, the revision and the clock. Written in every batch.
    Meta, 0, "meta", DEFAULTS;
    /// Tenant configurations, and tombstones of deleted tenants. Rarely written.
    Tenants, 1, "tenants", KeyspaceOptions { memtable_bytes: 3 << 20, ..DEFAULTS };
    /// Counters per tenant.
    Usage, 2, "usage", KeyspaceOptions { memtable_bytes: 6 << 20, ..DEFAULTS };
    /// Records, except for their large values. Receives most of the writes.
    Records, 3, "records", KeyspaceOptions { memtable_bytes: 16 << 20, cached: true, filtered: true, ..DEFAULTS };
    /// Index of expiring records, ordered by expiry time.
    Ttl, 4, "ttl", DEFAULTS;
    /// Large values, keyed like their records. All are stored as blobs.
    Values, 5, "values", KeyspaceOptions { blob_threshold: Some(1), cached: true, ..DEFAULTS };
    /// Elements of long lists, about 1 KiB per row, and markers of deleted lists whose elements still exist.
    Elements, 6, "elements", KeyspaceOptions { blob_threshold: Some(2 << 10), ..DEFAULTS };
    /// Idempotent requests with their responses and expiry times.
    Requests, 7, "requests", KeyspaceOptions { memtable_bytes: 4 << 20, blob_threshold: Some(4 << 10), filtered: true, ..DEFAULTS };
    /// Tombstones of records that had a client timestamp. Empty in most stores.
    Tombstones, 8, "tombstones", KeyspaceOptions { memtable_bytes: 2 << 20, filtered: true, ..DEFAULTS };
    /// Tokens, users with their sessions, and audit trails. Empty below feature level 5.
    Accounts, 9, "accounts", KeyspaceOptions { memtable_bytes: 1 << 20, ..DEFAULTS };
}

impl Keyspace {
    /// Returns `None` for a code that a newer release has added.
    pub fn from_code(code: u8) -> Option<Self> {
        Keyspace::ALL.into_iter().find(|keyspace| keyspace.code() == code)
    }
}

/// One value for each keyspace.
pub struct PerKeyspace<T>(Vec<T>);

impl<T> PerKeyspace<T> {
    pub fn new(make: impl FnMut(Keyspace) -> T) -> Self {
        PerKeyspace(Keyspace::ALL.into_iter().map(make).collect())
    }

    /// Creates the values in keyspace order, and stops at the first error.
    pub fn try_new<E>(make: impl FnMut(Keyspace) -> Result<T, E>) -> Result<Self, E> {
        Keyspace::ALL.into_iter().map(make).collect::<Result<_, _>>().map(PerKeyspace)
    }

    pub fn get(&self, keyspace: Keyspace) -> &T {
        self.0.get(keyspace as usize).expect("there is one for each keyspace")
    }

    pub fn get_mut(&mut self, keyspace: Keyspace) -> &mut T {
        self.0.get_mut(keyspace as usize).expect("there is one for each keyspace")
    }
}

impl<T: Default> Default for PerKeyspace<T> {
    fn default() -> Self {
        PerKeyspace::new(|_| T::default())
    }
}

impl<T> IntoIterator for PerKeyspace<T> {
    type Item = (Keyspace, T);
    type IntoIter = std::iter::Zip<std::array::IntoIter<Keyspace, { Keyspace::ALL.len() }>, std::vec::IntoIter<T>>;

    fn into_iter(self) -> Self::IntoIter {
        Keyspace::ALL.into_iter().zip(self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The names are stored on disk, and the codes in snapshots and digests.
    #[test]
    fn names_and_codes_are_stable_and_ascending() {
        let list: Vec<_> = Keyspace::ALL.map(|keyspace| (keyspace.code(), keyspace.name())).into();
        let golden = [
            (0, "meta"),
            (1, "tenants"),
            (2, "usage"),
            (3, "records"),
            (4, "ttl"),
            (5, "values"),
            (6, "elements"),
            (7, "requests"),
            (8, "tombstones"),
            (9, "accounts"),
        ];
        assert_eq!(list, golden);
        assert!(list.is_sorted_by_key(|(code, _)| *code));
        for (index, keyspace) in Keyspace::ALL.into_iter().enumerate() {
            assert_eq!(keyspace as usize, index);
            assert_eq!(Keyspace::from_code(keyspace.code()), Some(keyspace));
        }
        assert_eq!(Keyspace::from_code(10), None);
    }
}
