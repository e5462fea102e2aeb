//! Verifies the manifest of each keyspace, and finds the newest batch in its tables.
//!
//! A manifest lists a keyspace's tables. fjall stores its checksum, but does not verify it, and deletes every table that is not listed.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, ErrorKind},
    path::Path,
};

use fjall::{AbstractTree as _, KvSeparationOptions};
use lsm_tree::{SequenceNumberCounter, config::PinningPolicy};
use xxhash_rust::xxh3::xxh3_128;

use crate::storage::error::StoreError;

/// fjall's own keyspace, with the names and options of the others. It is not written through the journal.
const CATALOG_ID: u64 = 0;

pub(super) struct Tree {
    /// Raised by each flush and each compaction.
    pub(super) version: u64,
    /// The highest sequence number in the tables.
    pub(super) flushed_seqno: Option<u64>,
}

/// The trees by the id of their keyspace.
pub(super) type Trees = BTreeMap<u64, Tree>;

pub(super) fn read(directory: &Path) -> Result<Trees, StoreError> {
    let failed = |error: io::Error| StoreError::open(directory)(error.into());
    let mut trees = Trees::new();
    for entry in fs::read_dir(directory.join("keyspaces")).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let Some(id) = entry.file_name().to_str().and_then(|name| name.parse::<u64>().ok()) else {
            continue;
        };
        let version = match read_manifest(&entry.path()).map_err(failed)? {
            Manifest::Intact { version } => version,
            Manifest::Unfinished => continue,
            Manifest::Damaged => {
                let reason = format!("the list of tables in keyspaces/{id} is missing or fails its checksum");
                return Err(StoreError::inconsistent(directory)(reason));
            }
        };

        let mut flushed_seqno = None;
        if id != CATALOG_ID && version > 0 {
            flushed_seqno = highest_seqno(&entry.path()).map_err(|error| StoreError::open(directory)(error.into()))?;
        }
        trees.insert(id, Tree { version, flushed_seqno });
    }
    Ok(trees)
}

enum Manifest {
    Intact {
        version: u64,
    },
    /// A crash has interrupted the creation of the keyspace.
    Unfinished,
    Damaged,
}

/// The file `current` starts with the version u64 and the XXH3-128 of the file `v<version>`, both little-endian.
fn read_manifest(tree: &Path) -> io::Result<Manifest> {
    let Some(current) = unless_missing(fs::read(tree.join("current")))? else {
        let has_tables = unless_missing(fs::read_dir(tree.join("tables")))?.is_some_and(|mut tables| tables.next().is_some());
        return Ok(if has_tables { Manifest::Damaged } else { Manifest::Unfinished });
    };
    let Some((version, checksum)) = current.split_first_chunk() else {
        return Ok(Manifest::Damaged);
    };

    let version = u64::from_le_bytes(*version);
    let manifest = unless_missing(fs::read(tree.join(format!("v{version}"))))?;
    if manifest.is_some_and(|bytes| checksum.starts_with(&xxh3_128(&bytes).to_le_bytes())) {
        return Ok(Manifest::Intact { version });
    }
    Ok(Manifest::Damaged)
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Opens the tree without its journal. Like every open, this removes the files that the manifest does not list.
fn highest_seqno(tree: &Path) -> lsm_tree::Result<Option<u64>> {
    let open = |separation| {
        lsm_tree::Config::new(tree, SequenceNumberCounter::default(), SequenceNumberCounter::default())
            .filter_block_pinning_policy(PinningPolicy::all(false))
            .index_block_pinning_policy(PinningPolicy::all(false))
            .with_kv_separation(separation)
            .open()
    };
    let with_blobs = Some(KvSeparationOptions::default());
    let opened = if tree.join("blobs").is_dir() {
        open(with_blobs)?
    } else {
        // A tree opens only with its own type, and a copy of the database may lack an empty `blobs` directory.
        open(None).or_else(|_| open(with_blobs))?
    };
    Ok(opened.get_highest_persisted_seqno())
}
