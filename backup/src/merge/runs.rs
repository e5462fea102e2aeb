//! An external sort that keeps the last line of each key, separately for each *slot*.
//!
//! Lines are buffered, and written as a sorted run. [`FAN_IN`] runs of one level are merged into one of the next, so the number of open
//! files grows with the logarithm of the size, and overwritten lines are freed. The files have no name: the kernel removes them when the
//! process exits in any way.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{File, Permissions},
    io::{self, BufRead, BufReader, BufWriter, Read, Write},
    ops::Range,
    os::unix::fs::{FileExt, PermissionsExt},
    path::{Path, PathBuf},
};

use crate::error::{Error, Reason, Result};

const RUN_BYTES: usize = 16 << 20;
pub(super) const FAN_IN: usize = 16;
const IO_BYTES: usize = 64 << 10;
pub(super) const CORRUPT: &str = "a temporary file is corrupt; check the disk of --temp-dir";

/// The directory for sorted runs.
#[derive(Clone, Debug)]
pub struct TempSpace {
    directory: PathBuf,
    pub(super) run_bytes: usize,
}

impl TempSpace {
    /// Checks that files can be created in `directory`, or else in the system's temporary directory.
    pub fn new(directory: Option<&Path>) -> Result<Self> {
        let space = TempSpace {
            directory: directory.map_or_else(std::env::temp_dir, Path::to_owned),
            run_bytes: RUN_BYTES,
        };
        match space.create() {
            Ok(_) => Ok(space),
            Err(error) if is_full(&error) => Err(space.error(&error)),
            Err(error) => Err(Error::invalid(format!(
                "cannot create a file in {}: {error}; set --temp-dir to a writable directory",
                space.directory.display()
            ))),
        }
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    pub(crate) fn create(&self) -> io::Result<File> {
        let file = tempfile::tempfile_in(&self.directory)?;
        file.set_permissions(Permissions::from_mode(0o600))?;
        Ok(file)
    }

    pub(crate) fn error(&self, error: &io::Error) -> Error {
        let (reason, remedy) = if is_full(error) {
            (Reason::InsufficientSpace, "set --temp-dir to a directory with more free space")
        } else {
            (Reason::Internal, "check its disk")
        };
        let directory = self.directory.display();
        Error::new(reason, format!("cannot access a temporary file in {directory}: {error}; {remedy}"))
    }
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// A file of items, sorted by slot and key. An item is the lengths of its key and its line as two `u32`, and then both.
struct Run {
    file: File,
    level: u32,
    segments: BTreeMap<usize, Range<u64>>,
}

struct RunWriter {
    output: BufWriter<File>,
    offset: u64,
    segments: BTreeMap<usize, Range<u64>>,
}

impl RunWriter {
    fn new(space: &TempSpace) -> io::Result<Self> {
        Ok(RunWriter {
            output: BufWriter::with_capacity(IO_BYTES, space.create()?),
            offset: 0,
            segments: BTreeMap::new(),
        })
    }

    fn write(&mut self, slot: usize, key: &[u8], line: &[u8]) -> io::Result<()> {
        let length = |bytes: &[u8]| u32::try_from(bytes.len()).map(u32::to_le_bytes).map_err(io::Error::other);
        let segment = self.segments.entry(slot).or_insert(self.offset..self.offset);
        for bytes in [&length(key)?, &length(line)?, key, line] {
            self.output.write_all(bytes)?;
            self.offset += bytes.len() as u64;
        }
        segment.end = self.offset;
        Ok(())
    }

    fn finish(self, level: u32) -> io::Result<Run> {
        let file = self.output.into_inner()?;
        let segments = self.segments;
        Ok(Run { file, level, segments })
    }
}

/// An item in the buffer of a [`Sorter`].
struct Buffered {
    slot: usize,
    key: Range<usize>,
    /// The line follows the key.
    end: usize,
}

pub(super) struct Sorter {
    runs: Runs,
    bytes: Vec<u8>,
    items: Vec<Buffered>,
}

impl Sorter {
    pub(super) fn new(space: &TempSpace) -> Self {
        let space = space.clone();
        let runs = Vec::new();
        Sorter {
            bytes: Vec::with_capacity(space.run_bytes),
            items: Vec::new(),
            runs: Runs { space, runs },
        }
    }

    /// Adds a line, which replaces any earlier one with this slot and key.
    pub(super) fn push(&mut self, slot: usize, key: &[u8], line: &[u8]) -> Result<()> {
        self.try_push(slot, key, line).map_err(|error| self.runs.space.error(&error))
    }

    pub(super) fn finish(mut self) -> Result<Runs> {
        self.flush().map_err(|error| self.runs.space.error(&error))?;
        Ok(self.runs)
    }

    fn try_push(&mut self, slot: usize, key: &[u8], line: &[u8]) -> io::Result<()> {
        let run_bytes = self.runs.space.run_bytes;
        let item_bytes = key.len() + line.len();
        if self.bytes.len() + self.items.len() * size_of::<Buffered>() + item_bytes > run_bytes {
            self.flush()?;
        }
        if item_bytes > run_bytes {
            let mut writer = RunWriter::new(&self.runs.space)?;
            writer.write(slot, key, line)?;
            return self.runs.add(writer.finish(0)?);
        }
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(line);
        let key = start..start + key.len();
        let end = self.bytes.len();
        self.items.push(Buffered { slot, key, end });
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.items.is_empty() {
            return Ok(());
        }
        let slice = |range: Range<usize>| self.bytes.get(range).unwrap_or_default();
        let place = |item: &Buffered| (item.slot, slice(item.key.clone()));
        // The newest item of a key comes first, and is the one that `dedup` keeps.
        self.items
            .sort_unstable_by(|one, other| place(one).cmp(&place(other)).then(other.end.cmp(&one.end)));
        self.items.dedup_by(|one, other| place(one) == place(other));
        let mut writer = RunWriter::new(&self.runs.space)?;
        for item in self.items.drain(..) {
            writer.write(item.slot, slice(item.key.clone()), slice(item.key.end..item.end))?;
        }
        self.bytes.clear();
        self.runs.add(writer.finish(0)?)
    }
}

pub(super) struct Runs {
    space: TempSpace,
    /// Oldest first. Their levels never rise.
    runs: Vec<Run>,
}

impl Runs {
    pub(super) fn cursor(&self, slot: usize) -> Result<Cursor<'_>> {
        Cursor::new(&self.space, &self.runs, slot).map_err(|error| self.space.error(&error))
    }

    /// Returns the most bytes that one run has of a slot.
    pub(super) fn largest_segment(&self, slot: usize) -> u64 {
        let segments = self.runs.iter().filter_map(|run| run.segments.get(&slot));
        segments.map(|segment| segment.end - segment.start).max().unwrap_or_default()
    }

    #[cfg(test)]
    pub(super) fn open_files(&self) -> usize {
        self.runs.len()
    }

    fn add(&mut self, run: Run) -> io::Result<()> {
        let level = run.level;
        self.runs.push(run);
        let first = self.runs.partition_point(|other| other.level > level);
        if self.runs.len() - first < FAN_IN {
            return Ok(());
        }
        let inputs = self.runs.split_off(first);
        let mut writer = RunWriter::new(&self.space)?;
        for slot in inputs.iter().flat_map(|input| input.segments.keys()).collect::<BTreeSet<_>>() {
            let mut cursor = Cursor::new(&self.space, &inputs, *slot)?;
            while cursor.try_advance()? {
                writer.write(*slot, &cursor.key, &cursor.line)?;
            }
        }
        drop(inputs);
        self.add(writer.finish(level + 1)?)
    }
}

/// Reads a part of a file without moving the file's offset, which several cursors share.
struct Segment<'a> {
    file: &'a File,
    remaining: Range<u64>,
}

impl Read for Segment<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let remaining = usize::try_from(self.remaining.end - self.remaining.start).unwrap_or(usize::MAX);
        let (buffer, _) = buffer.split_at_mut(remaining.min(buffer.len()));
        let read = self.file.read_at(buffer, self.remaining.start)?;
        self.remaining.start += read as u64;
        Ok(read)
    }
}

/// The next item of one run. Its line has not been read, because it may be large.
struct Head<'a> {
    input: BufReader<Segment<'a>>,
    key: Vec<u8>,
    line_bytes: usize,
    is_exhausted: bool,
}

impl Head<'_> {
    fn read_key(&mut self) -> io::Result<()> {
        self.is_exhausted = self.input.fill_buf()?.is_empty();
        if self.is_exhausted {
            return Ok(());
        }
        let mut read_length = || {
            let mut bytes = [0; 4];
            self.input.read_exact(&mut bytes).map(|()| u32::from_le_bytes(bytes) as usize)
        };
        let key_bytes = read_length()?;
        self.line_bytes = read_length()?;
        self.key.resize(key_bytes, 0);
        self.input.read_exact(&mut self.key)
    }
}

/// Iterates in key order over the last line of each key of a slot.
pub(super) struct Cursor<'a> {
    space: &'a TempSpace,
    /// Newest first.
    heads: Vec<Head<'a>>,
    key: Vec<u8>,
    line: Vec<u8>,
}

impl<'a> Cursor<'a> {
    fn new(space: &'a TempSpace, runs: &'a [Run], slot: usize) -> io::Result<Self> {
        let mut heads = Vec::new();
        for Run { file, segments, .. } in runs.iter().rev() {
            let Some(remaining) = segments.get(&slot).cloned() else { continue };
            let mut head = Head {
                input: BufReader::with_capacity(IO_BYTES, Segment { file, remaining }),
                key: Vec::new(),
                line_bytes: 0,
                is_exhausted: false,
            };
            head.read_key()?;
            heads.push(head);
        }
        let key = Vec::new();
        let line = Vec::new();
        Ok(Cursor { space, heads, key, line })
    }

    pub(super) fn key(&self) -> &[u8] {
        &self.key
    }

    pub(super) fn line(&self) -> &[u8] {
        &self.line
    }

    /// Moves to the next key. Returns `false` after the last one.
    pub(super) fn advance(&mut self) -> Result<bool> {
        self.try_advance().map_err(|error| self.space.error(&error))
    }

    fn try_advance(&mut self) -> io::Result<bool> {
        self.heads.retain(|head| !head.is_exhausted);
        let Some(lowest) = self.heads.iter().map(|head| &head.key).min() else {
            return Ok(false);
        };
        self.key.clone_from(lowest);
        for (age, head) in self.heads.iter_mut().filter(|head| head.key == self.key).enumerate() {
            if age == 0 {
                self.line.resize(head.line_bytes, 0);
                head.input.read_exact(&mut self.line)?;
            } else {
                io::copy(&mut head.input.by_ref().take(head.line_bytes as u64), &mut io::sink())?;
            }
            head.read_key()?;
        }
        Ok(true)
    }
}
