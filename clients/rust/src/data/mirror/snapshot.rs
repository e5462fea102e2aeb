//! An immutable state of a mirror. States share their unchanged pages of records, so a change copies one page and the list of pages.

use std::sync::Arc;

use crate::data::scan::Record;

/// A page is split in half when it grows beyond this length.
const PAGE_LENGTH: usize = 256;

/// Records in key order. A page is never empty.
type Page = Arc<Vec<Arc<Record>>>;

/// The records under a prefix at one revision. It never contains a part of a batch or a transaction. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    pub(super) revision: u64,
    pages: Arc<Vec<Page>>,
}

impl Snapshot {
    /// Returns the revision at which the store had exactly these records.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the record with this key, which includes the prefix. Only a collection above 8 MiB lacks its value.
    pub fn get(&self, key: &str) -> Option<&Record> {
        let page = self.pages.get(self.page_index(key))?;
        page.get(search(page, key).ok()?).map(Arc::as_ref)
    }

    /// Returns the records in key order.
    pub fn records(&self) -> impl Iterator<Item = &Record> {
        self.pages.iter().flat_map(|page| page.iter().map(Arc::as_ref))
    }

    pub(super) fn has_same_records(&self, other: &Snapshot) -> bool {
        let pairs = self.pages.iter().zip(other.pages.iter());
        let shared = pairs.take_while(|(own, other)| Arc::ptr_eq(own, other)).count();
        let [own, other] = [self, other].map(|snapshot| snapshot.pages.iter().skip(shared).flat_map(|page| page.iter()));
        own.eq(other)
    }

    pub(super) fn insert(&mut self, record: Record) {
        let index = self.page_index(&record.key);
        let pages = Arc::make_mut(&mut self.pages);
        let Some(page) = pages.get_mut(index).map(Arc::make_mut) else {
            return pages.push(Arc::new(vec![Arc::new(record)]));
        };

        let position = search(page, &record.key).map_or_else(|gap| gap..gap, |found| found..found + 1);
        page.splice(position, [Arc::new(record)]);
        if page.len() > PAGE_LENGTH {
            let upper = page.split_off(PAGE_LENGTH / 2);
            pages.insert(index + 1, Arc::new(upper));
        }
    }

    pub(super) fn remove(&mut self, key: &str) {
        let index = self.page_index(key);
        let pages = Arc::make_mut(&mut self.pages);
        let Some(page) = pages.get_mut(index).map(Arc::make_mut) else {
            return;
        };

        if let Ok(position) = search(page, key) {
            page.remove(position);
        }
        if page.is_empty() {
            pages.remove(index);
        }
    }

    /// Returns the index of the last page that starts at or before `key`, or else 0.
    fn page_index(&self, key: &str) -> usize {
        let starts_before = |page: &Page| page.first().is_some_and(|first| first.key.as_str() <= key);
        self.pages.partition_point(starts_before).saturating_sub(1)
    }
}

fn search(page: &[Arc<Record>], key: &str) -> Result<usize, usize> {
    page.binary_search_by(|record| record.key.as_str().cmp(key))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn snapshots_match_a_map_and_never_change() {
        let template = r#"{"key":"","kind":"string","revision":0,"create_revision":0,"created_at":"","updated_at":""}"#;
        let template: Record = serde_json::from_str(template).unwrap();
        let mut draft = Snapshot::default();
        let mut model = BTreeMap::new();
        let mut earlier = Vec::new();
        // Two passes insert and replace 1,009 keys in a scattered order. The third removes them all.
        for revision in 0..3 * 1_009 {
            let key = (revision * 389 % 1_009).to_string();
            let before = draft.clone();
            if revision < 2 * 1_009 {
                let mut record = template.clone();
                record.key.clone_from(&key);
                record.revision = revision;
                model.insert(key.clone(), record.clone());
                draft.insert(record);
            } else {
                model.remove(&key);
                draft.remove(&key);
            }
            assert_eq!(draft.get(&key), model.get(&key));
            assert!(!draft.has_same_records(&before));
            if revision % 100 == 0 {
                earlier.push((draft.clone(), model.clone()));
            }
        }

        assert!(draft.has_same_records(&Snapshot::default()));
        for (snapshot, model) in earlier {
            assert!(snapshot.records().eq(model.values()));
        }
    }
}
