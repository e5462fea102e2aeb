//! Adds up keys by folder, at every depth, and keeps the largest.
//!
//! Keys arrive in byte order, so the keys of a folder are consecutive, and only the folders of the latest key are open. After `a/b/1`,
//! these are `a/` and `a/b/`. The key `a/c/1` closes `a/b/`, whose totals are then final and are ranked. The result is thus exact, and the
//! memory depends only on the length of a key and of the rankings.

use std::cmp::Reverse;

/// The totals of a folder, or the size of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// The whole key or prefix.
    pub name: String,
    pub bytes: u64,
    pub keys: u64,
}

/// The largest entries by one measure, in descending order. Equal ones are in the order of their names.
#[derive(Clone)]
struct Ranking {
    entries: Vec<(u64, Entry)>,
    limit: usize,
}

impl Ranking {
    fn offer(&mut self, measure: u64, name: &str, bytes: u64, keys: u64) {
        let rank = (Reverse(measure), name);
        let position = self
            .entries
            .partition_point(|(measure, entry)| (Reverse(*measure), entry.name.as_str()) < rank);
        if position < self.limit {
            let name = name.to_owned();
            self.entries.insert(position, (measure, Entry { name, bytes, keys }));
            self.entries.truncate(self.limit);
        }
    }

    fn into_entries(self) -> Vec<Entry> {
        self.entries.into_iter().map(|(_, entry)| entry).collect()
    }
}

/// A folder of the latest key.
#[derive(Clone)]
struct OpenFolder {
    /// The length of its name, which is a prefix of that key.
    length: usize,
    /// The totals of the tally before the folder's first key.
    bytes_before: u64,
    keys_before: u64,
    /// The number of keys in the subfolder that was closed last.
    subfolder_keys: u64,
}

#[derive(Clone)]
pub struct Tally {
    delimiters: Vec<String>,
    /// Named after the prefix of all keys.
    total: Entry,
    latest_key: String,
    /// The outermost comes first.
    open: Vec<OpenFolder>,
    folders_by_bytes: Ranking,
    folders_by_keys: Ranking,
    keys: Ranking,
}

/// The result of a tally. It omits a folder that has only one key or only one subfolder, because that key or subfolder says the same.
pub struct Largest {
    pub total: Entry,
    pub folders_by_bytes: Vec<Entry>,
    pub folders_by_keys: Vec<Entry>,
    pub keys: Vec<Entry>,
}

impl Tally {
    /// Each of the `delimiters` ends the name of a folder, if it follows `prefix`. None may be empty. A ranking has up to `limit` entries.
    pub fn new(prefix: &str, delimiters: Vec<String>, limit: usize) -> Self {
        let entries = Vec::new();
        let ranking = Ranking { entries, limit };
        Tally {
            delimiters,
            total: Entry {
                name: prefix.to_owned(),
                ..Entry::default()
            },
            latest_key: String::new(),
            open: Vec::new(),
            folders_by_bytes: ranking.clone(),
            folders_by_keys: ranking.clone(),
            keys: ranking,
        }
    }

    pub fn total(&self) -> &Entry {
        &self.total
    }

    /// Adds a key that has the prefix, and sorts after all earlier keys.
    pub fn add(&mut self, key: String, bytes: u64) {
        let pairs = key.bytes().zip(self.latest_key.bytes());
        self.close_folders(pairs.take_while(|(new, old)| new == old).count());

        let mut length = self.open.last().map_or(self.total.name.len(), |folder| folder.length);
        while let Some(end) = self.next_folder_end(&key, length) {
            length = end;
            self.open.push(OpenFolder {
                length,
                bytes_before: self.total.bytes,
                keys_before: self.total.keys,
                subfolder_keys: 0,
            });
        }

        self.total.bytes = self.total.bytes.saturating_add(bytes);
        self.total.keys += 1;
        self.keys.offer(bytes, &key, bytes, 1);
        self.latest_key = key;
    }

    pub fn finish(mut self) -> Largest {
        self.close_folders(0);
        Largest {
            total: self.total,
            folders_by_bytes: self.folders_by_bytes.into_entries(),
            folders_by_keys: self.folders_by_keys.into_entries(),
            keys: self.keys.into_entries(),
        }
    }

    /// Returns the position after the first delimiter from `start` on.
    fn next_folder_end(&self, key: &str, start: usize) -> Option<usize> {
        let rest = key.as_bytes().get(start..)?;
        let ends_folder = |end: &usize| {
            let name = rest.get(..*end).unwrap_or_default();
            self.delimiters.iter().any(|delimiter| name.ends_with(delimiter.as_bytes()))
        };
        (1..=rest.len()).find(ends_folder).map(|end| start + end)
    }

    /// Closes and ranks the folders whose names are longer than `length`.
    fn close_folders(&mut self, length: usize) {
        while let Some(folder) = self.open.pop_if(|folder| folder.length > length) {
            let bytes = self.total.bytes - folder.bytes_before;
            let keys = self.total.keys - folder.keys_before;
            if let Some(parent) = self.open.last_mut() {
                parent.subfolder_keys = keys;
            }

            if keys > folder.subfolder_keys.max(1) {
                let name = self.latest_key.get(..folder.length).unwrap_or_default();
                self.folders_by_bytes.offer(bytes, name, bytes, keys);
                self.folders_by_keys.offer(keys, name, bytes, keys);
            }
        }
    }
}
