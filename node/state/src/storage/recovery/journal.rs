//! Finds the readable batches of fjall's journals, without keeping their rows. Integers are little-endian:
//!
//! ```text
//! batch   1 | rows u32 | sequence number u64 | row … | 3 | XXH3-64 of the rows | "FJL" 3
//! row     2 | type u8 | compression u8 | keyspace u64 | key length u16 | value length u32 | stored length u32 | key | value
//! ```
//!
//! No release clears a keyspace, for which fjall has another kind of entry. Zeros follow the last batch of a preallocated file.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, BufRead, BufReader, ErrorKind, Read, Seek as _, SeekFrom},
    path::{Path, PathBuf},
};

use bytes::Buf as _;
use xxhash_rust::xxh3::Xxh3Default;

const START_TAG: u8 = 1;
const ROW_TAG: u8 = 2;
const END_TAG: u8 = 3;
const END_MAGIC: &[u8] = b"FJL\x03";
const START_BYTES: usize = 13;
const ROW_HEADER_BYTES: usize = 21;
const END_BYTES: usize = 13;
/// No database reaches this sequence number, and the engine panics at twice as much.
const SEQNO_LIMIT: u64 = 1 << 62;
const BUFFER_BYTES: usize = 128 << 10;

/// The readable part of one journal file.
#[derive(Debug, Default)]
pub(super) struct Journal {
    pub(super) id: u64,
    /// The number at the start of the first batch, even if the rest of that batch is unreadable.
    pub(super) first_seqno: Option<u64>,
    /// The number of the last readable batch.
    pub(super) last_seqno: Option<u64>,
    pub(super) readable_bytes: u64,
    /// Whether anything but zeros follows the readable batches. In the newest journal, a crash may cause that.
    pub(super) has_unreadable_rest: bool,
    /// Whether the next batch is intact, but its number does not ascend. No crash causes that, and either number may be the wrong one.
    pub(super) is_misnumbered: bool,
    /// The ids of the keyspaces with rows in the readable batches.
    pub(super) keyspaces: BTreeSet<u64>,
}

impl Journal {
    pub(super) fn describe_end(&self) -> String {
        format!("{}.jnl is readable only up to byte {}", self.id, self.readable_bytes)
    }

    /// Durably removes what follows the readable batches. fjall does the same for most unreadable bytes, but fails or panics on others.
    pub(super) fn truncate(&self, directory: &Path) -> io::Result<()> {
        let file = File::options().write(true).open(path(directory, self.id))?;
        if file.metadata()?.len() > self.readable_bytes {
            file.set_len(self.readable_bytes)?;
            file.sync_all()?;
        }
        Ok(())
    }
}

pub(super) fn path(directory: &Path, id: u64) -> PathBuf {
    directory.join(format!("{id}.jnl"))
}

/// Returns the ids of all journals, oldest first.
pub(super) fn list(directory: &Path) -> io::Result<Vec<u64>> {
    let mut ids = Vec::new();
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name();
        ids.extend(name.to_str().and_then(|name| name.strip_suffix(".jnl")?.parse::<u64>().ok()));
    }
    ids.sort_unstable();
    Ok(ids)
}

/// Returns the number of the first batch, or `None` if the journal is empty or does not exist.
pub(super) fn first_seqno(directory: &Path, id: u64) -> io::Result<Option<u64>> {
    match File::open(path(directory, id)) {
        Ok(mut file) => Ok(read_start(&mut file)?.map(|start| start.seqno)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Reads the journals `ids`, and calls `on_batch` with the number of each readable batch.
pub(super) fn read_all(directory: &Path, ids: &[u64], mut on_batch: impl FnMut(u64)) -> io::Result<Vec<Journal>> {
    let mut journals = Vec::new();
    let mut previous = None;
    for id in ids {
        let mut reader = BufReader::with_capacity(BUFFER_BYTES, File::open(path(directory, *id))?);
        let mut journal = Journal {
            id: *id,
            ..Journal::default()
        };
        while let Some(start) = read_start(&mut reader)? {
            journal.first_seqno.get_or_insert(start.seqno);
            let Some(batch) = read_rows(&mut reader, start.rows)? else { break };
            if previous >= Some(start.seqno) {
                journal.is_misnumbered = true;
                break;
            }

            journal.readable_bytes += batch.bytes;
            journal.keyspaces.extend(batch.keyspaces);
            journal.last_seqno = Some(start.seqno);
            previous = Some(start.seqno);
            on_batch(start.seqno);
        }

        reader.seek(SeekFrom::Start(journal.readable_bytes))?;
        journal.has_unreadable_rest = !is_all_zeros(&mut reader)?;
        journals.push(journal);
    }
    Ok(journals)
}

/// Returns the length of the readable batches at the start of `bytes`.
pub(super) fn readable_len(bytes: &[u8]) -> usize {
    let mut rest = bytes;
    let mut length = 0;
    while let Ok(Some(start)) = read_start(&mut rest)
        && let Ok(Some(_)) = read_rows(&mut rest, start.rows)
    {
        length = bytes.len() - rest.len();
    }
    length
}

/// Returns the intact batches after the last damage in `bytes`, which start with an unreadable batch.
///
/// They must reach the end of the journal, because a tenant's value can imitate a batch. So none are found if the last batch is torn.
pub(super) fn batches_after_damage(bytes: &[u8]) -> Option<&[u8]> {
    let used = bytes.iter().rposition(|byte| *byte != 0)? + 1;
    let mut rest = bytes.get(..used)?;
    loop {
        let magic = rest.windows(END_MAGIC.len()).position(|window| window == END_MAGIC)?;
        rest = rest.get(magic + END_MAGIC.len()..).filter(|rest| !rest.is_empty())?;
        match readable_len(rest) {
            length if length == rest.len() => return Some(rest),
            length => rest = rest.get(length..)?,
        }
    }
}

struct BatchStart {
    rows: u32,
    seqno: u64,
}

fn read_start(reader: &mut impl Read) -> io::Result<Option<BatchStart>> {
    let Some(bytes) = read_tagged::<START_BYTES>(reader, START_TAG)? else {
        return Ok(None);
    };
    let mut fields = bytes.as_slice();
    fields.advance(1);
    let rows = fields.get_u32_le();
    let seqno = fields.get_u64_le();
    Ok((seqno < SEQNO_LIMIT).then_some(BatchStart { rows, seqno }))
}

struct Batch {
    /// Length in the file, with the start and the end.
    bytes: u64,
    keyspaces: Vec<u64>,
}

/// Reads the rest of a batch. Returns `None` if it is incomplete or fails its checksum.
fn read_rows(reader: &mut impl BufRead, rows: u32) -> io::Result<Option<Batch>> {
    let mut hasher = Xxh3Default::new();
    let mut batch = Batch {
        bytes: (START_BYTES + END_BYTES) as u64,
        keyspaces: Vec::new(),
    };
    for _ in 0..rows {
        let Some(header) = read_tagged::<ROW_HEADER_BYTES>(reader, ROW_TAG)? else {
            return Ok(None);
        };
        let mut fields = header.as_slice();
        fields.advance(3);
        let keyspace = fields.get_u64_le();
        let key_bytes = fields.get_u16_le();
        fields.advance(4);
        let length = u64::from(key_bytes) + u64::from(fields.get_u32_le());

        hasher.update(&header);
        hash(reader, length, &mut hasher)?;
        batch.bytes += ROW_HEADER_BYTES as u64 + length;
        // The rows of a batch are grouped by keyspace.
        if batch.keyspaces.last() != Some(&keyspace) {
            batch.keyspaces.push(keyspace);
        }
    }

    let Some(end) = read_tagged::<END_BYTES>(reader, END_TAG)? else {
        return Ok(None);
    };
    let mut fields = end.as_slice();
    fields.advance(1);
    let checksum = fields.get_u64_le();
    Ok((checksum == hasher.digest() && fields == END_MAGIC).then_some(batch))
}

/// Reads `N` bytes. Returns `None` at the end of the file, or if they do not start with `tag`.
fn read_tagged<const N: usize>(reader: &mut impl Read, tag: u8) -> io::Result<Option<[u8; N]>> {
    let mut bytes = [0; N];
    match reader.read_exact(&mut bytes) {
        Ok(()) => Ok((bytes.first() == Some(&tag)).then_some(bytes)),
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(None),
        Err(error) => Err(error),
    }
}

/// Hashes the next `length` bytes, or the rest of the file if that is shorter.
fn hash(reader: &mut impl BufRead, length: u64, hasher: &mut Xxh3Default) -> io::Result<()> {
    let mut reader = reader.take(length);
    loop {
        let bytes = reader.fill_buf()?;
        let count = bytes.len();
        if count == 0 {
            return Ok(());
        }
        hasher.update(bytes);
        reader.consume(count);
    }
}

fn is_all_zeros(reader: &mut BufReader<File>) -> io::Result<bool> {
    let zeros = vec![0; reader.capacity()];
    loop {
        let bytes = reader.fill_buf()?;
        let count = bytes.len();
        if count == 0 || !zeros.starts_with(bytes) {
            return Ok(count == 0);
        }
        reader.consume(count);
    }
}
