//! Disk usage of one keyspace, and the part of it that a compaction would free.

use std::collections::BTreeMap;

use fjall::AbstractTree as _;

/// Totals over the tables of a keyspace. Memtables and blob files are not included.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TreeUsage {
    pub(super) tables: usize,
    pub(super) table_bytes: u64,
    /// Stored rows without tombstones, including those that are deleted or overwritten.
    rows: u64,
    pub(super) tombstones: u64,
    /// Tombstones above the last level.
    pub(super) upper_tombstones: u64,
}

impl TreeUsage {
    pub(super) fn of(keyspace: &fjall::Keyspace) -> Self {
        let version = keyspace.tree.current_version();
        let mut usage = TreeUsage::default();
        for (index, level) in version.iter_levels().enumerate() {
            for table in level.iter().flat_map(|run| run.iter()) {
                usage.tables += 1;
                usage.table_bytes += table.metadata.file_size;
                usage.rows += table.metadata.item_count.saturating_sub(table.tombstone_count());
                usage.tombstones += table.tombstone_count();
                if index + 1 < version.level_count() {
                    usage.upper_tombstones += table.tombstone_count();
                }
            }
        }
        usage
    }

    /// The part of `bytes` that belongs to deleted rows, if all rows have the same size.
    pub(super) fn deleted_part_of(self, bytes: u64) -> u64 {
        bytes.checked_div(self.rows).map_or(0, |row| row * self.tombstones.min(self.rows))
    }
}

/// A blob file of which at least a quarter is unused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StaleBlobFile {
    pub(super) id: u64,
    pub(super) live_bytes: u64,
    pub(super) unused_bytes: u64,
}

/// The unused parts of the blob files of a keyspace. lsm-tree's next full compaction drops the files without a live value, and rewrites
/// the oldest quarter of the stale ones, rounded down.
#[derive(Clone, Debug, Default)]
pub(super) struct BlobUsage {
    /// Bytes that the next full compaction frees.
    pub(super) freed_bytes: u64,
    /// Bytes of live values that the next full compaction copies to new files.
    pub(super) copied_bytes: u64,
    /// Stale files that remain after the next full compaction, oldest first.
    pub(super) remaining: Vec<StaleBlobFile>,
}

impl BlobUsage {
    pub(super) fn of(keyspace: &fjall::Keyspace) -> fjall::Result<Self> {
        let mut usage = BlobUsage::default();
        let Some(options) = &keyspace.config.kv_separation_opts else {
            return Ok(usage);
        };
        let version = keyspace.tree.current_version();
        // Number and bytes of the live values in each blob file.
        let mut live = BTreeMap::<u64, (u64, u64)>::new();
        for table in version.iter_tables() {
            for link in table.list_blob_file_references()?.unwrap_or_default() {
                let (values, bytes) = live.entry(link.blob_file_id).or_default();
                *values += link.len as u64;
                *bytes += link.on_disk_bytes;
            }
        }
        let mut stale = Vec::new();
        for file in version.blob_files.iter() {
            let size = file.path().metadata()?.len();
            let Some(&(values, live_bytes)) = live.get(&file.id()) else {
                usage.freed_bytes += size;
                continue;
            };
            let unused_bytes = size.saturating_sub(live_bytes);
            if values < file.len() && unused_bytes as f32 >= size as f32 * options.staleness_threshold {
                stale.push(StaleBlobFile {
                    id: file.id(),
                    live_bytes,
                    unused_bytes,
                });
            }
        }
        stale.sort_unstable();
        let rewritten = ((stale.len() as f32 * options.age_cutoff) as usize).min(stale.len());
        usage.remaining = stale.split_off(rewritten);
        for file in stale {
            usage.copied_bytes += file.live_bytes;
            usage.freed_bytes += file.unused_bytes;
        }
        Ok(usage)
    }
}

/// Returns the id of the blob file that a table row points to. lsm-tree stores four varints, of which the id is the second, and does not
/// export the decoder. A short inline value can be mistaken for a pointer, so the result is only a hint.
pub(super) fn blob_file_of(pointer: &[u8]) -> Option<u64> {
    const MAX_POINTER_BYTES: usize = 30;
    if pointer.len() > MAX_POINTER_BYTES {
        return None;
    }
    let id = pointer.split_inclusive(|byte| byte & 0x80 == 0).nth(1)?;
    Some(id.iter().rev().fold(0, |id, byte| (id << 7) | u64::from(byte & 0x7f)))
}
