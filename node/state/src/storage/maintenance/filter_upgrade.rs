//! Replaces the tables of `records` that an earlier release has written without a filter.
//!
//! A small keyspace is compacted at once. A large one would block its other compactions for too long, and lsm-tree cannot compact a chosen
//! table. So a sample of each table's rows is written again, and merging those rows into the last level replaces the table.

use fjall::AbstractTree as _;
use lsm_tree::{Table, TableId};

use crate::storage::options::is_outdated;
use crate::storage::reclaim::Compactor;
use crate::storage::tree_usage::TreeUsage;

/// The sample is this part of a table's bytes. lsm-tree never merges a table that spans more than 50 others, so it must be dense.
const SAMPLE_DIVISOR: usize = 8;
/// A merge of a table with the sample rewrites about ten others.
const SPARE_TABLES: u64 = 32;

/// One pass over the tables. After a restart, another covers those that are left.
#[derive(Default)]
pub(super) enum FilterUpgrade {
    #[default]
    Starting,
    /// The volume lacks the space.
    Waiting,
    /// Holds the tables that have no sample yet, in descending key order.
    Sampling(Vec<TableId>),
    /// Holds the remaining number of steps.
    Merging(usize),
    Finished,
}

impl FilterUpgrade {
    /// Runs one step, or none if the volume lacks the space. Blocks.
    pub(super) fn run(&mut self, records: &Compactor<'_>) -> fjall::Result<()> {
        if matches!(self, FilterUpgrade::Finished) || is_outdated(records.keyspace, records.tree()) {
            return Ok(());
        }
        // A failed compaction leaves its output until the next start, so retries would fill the disk.
        self.step(records).inspect_err(|_| *self = FilterUpgrade::Finished)
    }

    fn step(&mut self, records: &Compactor<'_>) -> fjall::Result<()> {
        let unfiltered = unfiltered_tables(records.tree());
        let tables = unfiltered.len();
        let needed_bytes = SPARE_TABLES * unfiltered.iter().map(|(_, bytes)| *bytes).max().unwrap_or(0);
        // This work frees no space, so it must not use the reserve.
        let limits = (records.limits)().filter(|limits| !limits.uses_reserve);
        let has_space = limits.is_some_and(|limits| limits.spare_bytes >= needed_bytes);
        match self {
            FilterUpgrade::Starting if tables == 0 => *self = FilterUpgrade::Finished,
            _ if tables == 0 => {
                tracing::info!("added filters to the store");
                *self = FilterUpgrade::Finished;
            }
            FilterUpgrade::Starting | FilterUpgrade::Waiting if limits.is_some() && records.compact_fully()? => {
                *self = FilterUpgrade::Merging(0)
            }
            FilterUpgrade::Starting | FilterUpgrade::Waiting if has_space => {
                tracing::info!(tables, "adding filters to the store in the background");
                *self = FilterUpgrade::Sampling(unfiltered.into_iter().rev().map(|(id, _)| id).collect());
            }
            FilterUpgrade::Starting => {
                tracing::warn!(
                    needed_bytes,
                    "the volume lacks the space to add filters to the store; enlarge it for faster writes"
                );
                *self = FilterUpgrade::Waiting;
            }
            FilterUpgrade::Sampling(tables) if has_space => match tables.pop() {
                Some(id) => rewrite_sample(records, id)?,
                None => {
                    records.flush()?;
                    // A table passes at most six levels.
                    *self = FilterUpgrade::Merging(6 * TreeUsage::of(records.tree()).tables);
                }
            },
            FilterUpgrade::Merging(0) => {
                tracing::info!(
                    tables,
                    "some tables of the store get their filters only when later writes replace them"
                );
                *self = FilterUpgrade::Finished;
            }
            FilterUpgrade::Merging(steps) if has_space => {
                *steps -= 1;
                // A step does nothing while the engine compacts the same tables.
                records.merge_step()?;
            }
            _ => {}
        }
        Ok(())
    }
}

/// Returns ids and sizes. Holding the tables would keep their files after a compaction.
pub(super) fn unfiltered_tables(keyspace: &fjall::Keyspace) -> Vec<(TableId, u64)> {
    let version = keyspace.tree.current_version();
    let unfiltered = version.iter_tables().filter(|table| table.filter_size() == 0);
    unfiltered.map(|table| (table.id(), table.metadata.file_size)).collect()
}

fn rewrite_sample(records: &Compactor<'_>, id: TableId) -> fjall::Result<()> {
    let table = records
        .tree()
        .tree
        .current_version()
        .iter_tables()
        .find(|table| table.id() == id)
        .cloned();
    let mut scanned = 0;
    let mut sampled = 0;
    let mut unflushed_bytes = 0;
    for row in table.as_ref().map(Table::scan).transpose()?.into_iter().flatten() {
        let row = row?;
        let bytes = row.key.user_key.len() + row.value.len();
        if sampled * SAMPLE_DIVISOR <= scanned {
            if !records.rewrite(&row.key.user_key, &mut unflushed_bytes)? {
                break;
            }
            sampled += bytes;
        }
        scanned += bytes;
    }
    Ok(())
}
