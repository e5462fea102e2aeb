//! Picks a random key. The store has no ranks, so a prefix is extended at random until few keys have it. Keys with a rare prefix are
//! therefore picked more often.

use std::hash::{BuildHasher, RandomState};

use bytes::Bytes;
use kvfleet_node_core::protocol::problem::Failure;
use kvfleet_node_state::{state::ScanRange, storage::StoreError};
use kvfleet_redis::escape::{DATABASES, record_prefix, redis_key};

use super::{
    Overlay,
    scan::{Page, database_of, read_range},
};

const SAMPLE_KEYS: usize = 32;
const MAX_EXTENSIONS: usize = 32;

fn random_below(limit: usize) -> usize {
    RandomState::new().hash_one(()) as usize % limit.max(1)
}

fn pick(page: &Page) -> Option<Bytes> {
    let existing = page.keys.iter().filter(|(_, value_type)| value_type.is_some());
    let keys: Vec<_> = existing.filter_map(|(key, _)| redis_key(key)).collect();
    keys.get(random_below(keys.len())).map(|(_, key)| key.clone())
}

impl Overlay {
    pub(crate) fn random_key(&mut self, database: u8) -> Result<Option<Bytes>, Failure> {
        let mut prefix = record_prefix(database, b"");
        let mut found = None;
        for _ in 0..MAX_EXTENSIONS {
            let page = self.scan(database, &prefix, None, SAMPLE_KEYS)?;
            found = pick(&page).or(found);
            match page.next.map_or(Ok(None), |_| self.extend(database, &prefix))? {
                Some(longer) => prefix = longer,
                None => break,
            }
        }
        let mut after = None;
        while found.is_none() {
            let page = self.scan(database, &record_prefix(database, b""), after.as_deref(), usize::MAX)?;
            found = pick(&page);
            after = match page.next {
                Some(last) if database_of(&last) == database => Some(last),
                Some(last) => Some(format!("{}{}", record_prefix(DATABASES - 1, b""), char::MAX).max(last)),
                None => break,
            };
        }
        Ok(found)
    }

    /// Returns a longer prefix that only some of the keys with `prefix` have.
    fn extend(&self, database: u8, prefix: &str) -> Result<Option<String>, StoreError> {
        let all = ScanRange {
            prefix: Some(prefix.to_owned()),
            ..ScanRange::default()
        };
        // The other databases lie within the range of database 0.
        let all = match (database, prefix) {
            (0, "") => {
                let below = ScanRange {
                    end: Some(record_prefix(1, b"")),
                    ..all.clone()
                };
                let above = ScanRange {
                    start: Some(record_prefix(DATABASES, b"")),
                    ..all
                };
                let (preferred, other) = if random_below(2) == 0 { (below, above) } else { (above, below) };
                if self.first_key(&preferred)?.is_some() { preferred } else { other }
            }
            _ => all,
        };
        let backwards = ScanRange {
            reverse: true,
            ..all.clone()
        };
        let first = self.first_key(&all)?;
        let last = self.first_key(&backwards)?;
        let Some((first, last)) = first.zip(last) else {
            return Ok(None);
        };
        let shared = first.chars().zip(last.chars()).take_while(|(left, right)| left == right).count();
        let Some(highest) = last.chars().nth(shared) else {
            return Ok(Some(last));
        };
        let lowest = match first.chars().nth(shared) {
            Some(lowest) => lowest,
            // The first key has no longer prefix, so it can be picked only here.
            None if random_below(SAMPLE_KEYS) == 0 => return Ok(None),
            None => {
                let second = self.first_key(&ScanRange {
                    start_after: Some(first),
                    ..all.clone()
                })?;
                second.and_then(|key| key.chars().nth(shared)).unwrap_or(highest)
            }
        };
        let chosen = (lowest..=highest).nth(random_below((lowest..=highest).count()));
        let start = Some(last.chars().take(shared).chain(chosen).collect());
        Ok(self
            .first_key(&ScanRange { start, ..all })?
            .map(|key| key.chars().take(shared + 1).collect()))
    }

    fn first_key(&self, range: &ScanRange) -> Result<Option<String>, StoreError> {
        Ok(read_range(&self.view, self.tenant.id, range, 1)?.keys.into_keys().next())
    }
}
