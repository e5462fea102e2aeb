//! The engine's options for each keyspace, and their upgrade in the stores of earlier releases.
//!
//! fjall stores the options when it creates a keyspace, and has no call that changes them. So [`upgrade`] writes them into fjall's own tree.

use std::{fs::File, path::Path};

use fjall::{
    AbstractTree as _, KeyspaceCreateOptions, KvSeparationOptions,
    config::{BloomConstructionPolicy, FilterPolicy, FilterPolicyEntry, PartitioningPolicy},
};
use lsm_tree::SequenceNumberCounter;

use super::keyspace::Keyspace;

/// Bits per key in level 0, whose tables overlap, and in the other levels. One lookup in 2,000 passes such a filter in vain.
const FILTER_BITS: [f32; 2] = [20.0, 16.0];
/// Below level 0, a table's index and filter have up to 1 MiB each. A read that misses the block cache would load all of that, and the
/// cache rejects a block that is larger than one of its shards. Partitions have 4 KiB.
const PARTITIONED: [bool; 2] = [false, true];

pub(super) fn options(keyspace: Keyspace) -> KeyspaceCreateOptions {
    let options = keyspace.options();
    let separated = |from| KvSeparationOptions::default().separation_threshold(from);
    let base = KeyspaceCreateOptions::default()
        .max_memtable_size(options.memtable_bytes)
        .index_block_partitioning_policy(PartitioningPolicy::new(PARTITIONED))
        .filter_block_partitioning_policy(PartitioningPolicy::new(PARTITIONED))
        .with_kv_separation(options.blob_threshold.map(separated));
    if !options.filtered {
        return base.expect_point_read_hits(true);
    }
    let filters = FILTER_BITS.map(|bits| FilterPolicyEntry::Bloom(BloomConstructionPolicy::BitsPerKey(bits)));
    base.filter_policy(FilterPolicy::new(filters))
}

/// Whether an earlier release has created the keyspace without the filters that it needs.
pub(super) fn is_outdated(keyspace: Keyspace, handle: &fjall::Keyspace) -> bool {
    keyspace.options().filtered && handle.config.expect_point_read_hits
}

/// Atomically gives the keyspaces with these ids the filters of [`options`], for the tables that are written from now on. The database
/// must be closed.
pub(super) fn upgrade(directory: &Path, mut ids: Vec<u64>) -> lsm_tree::Result<()> {
    let lock = File::options().write(true).open(directory.join("lock"))?;
    lock.try_lock().map_err(std::io::Error::from)?;
    let seqno = SequenceNumberCounter::default();
    let tree = lsm_tree::Config::new(directory.join("keyspaces/0"), seqno.clone(), SequenceNumberCounter::default()).open()?;
    // A compaction keeps the row with the higher sequence number.
    seqno.set(tree.get_highest_seqno().map_or(0, |highest| highest + 1));
    let mut ingestion = tree.ingestion()?;
    ids.sort_unstable();
    for id in ids {
        for (name, value) in stored_options() {
            ingestion.write([b"c", &id.to_be_bytes()[..], name.as_bytes()].concat(), value)?;
        }
    }
    ingestion.finish()
}

/// The options of a filtered keyspace in fjall's encoding, sorted by name. A list starts with its length.
fn stored_options() -> Vec<(&'static str, Vec<u8>)> {
    const BLOOM_BY_BITS: [u8; 2] = [1, 0];
    let list = |items: &[Vec<u8>]| [vec![items.len() as u8], items.concat()].concat();
    let partitioned = list(&PARTITIONED.map(|is_partitioned| vec![is_partitioned.into()]));
    let filters = list(&FILTER_BITS.map(|bits| [&BLOOM_BY_BITS[..], &bits.to_le_bytes()].concat()));
    vec![
        ("expect_point_read_hits", vec![0]),
        ("filter_block_partitioning_policy", partitioned.clone()),
        ("filter_policy", filters),
        ("index_block_partitioning_policy", partitioned),
    ]
}

#[cfg(test)]
mod tests {
    use fjall::Database;

    use super::*;

    /// An ingestion writes its tables like a compaction into level 1.
    #[test]
    fn rows_are_found_through_partitioned_indexes_and_filters() {
        let directory = tempfile::tempdir().unwrap();
        let database = Database::builder(directory.path()).worker_threads(2).open().unwrap();
        let records = database.keyspace("records", || options(Keyspace::Records)).unwrap();
        let mut ingestion = records.start_ingestion().unwrap();
        for number in (0..20_000_u32).step_by(2) {
            ingestion.write(number.to_be_bytes(), [7_u8; 200]).unwrap();
        }
        ingestion.finish().unwrap();

        let version = records.tree.current_version();
        let is_partitioned = version
            .iter_tables()
            .map(|table| table.regions.index.is_some() && table.regions.filter_tli.is_some());
        assert_eq!(is_partitioned.collect::<Vec<_>>(), [true]);
        for number in 0..20_000_u32 {
            let row = records.get(number.to_be_bytes()).unwrap();
            assert_eq!(row.is_some(), number.is_multiple_of(2), "{number}");
        }
    }
}
