//! A segment: one append-only history file that holds the changes after a given revision.

use std::{
    fs::File,
    io::{self, BufReader, Read, Seek, SeekFrom},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
};

use bytes::{Buf, BufMut, Bytes};

use super::{
    footer::{Footer, Position, TRAILER_BYTES},
    frame::{FrameHeader, HEADER_BYTES, mark_start},
};
use crate::locked::Locked;

const MAGIC: &[u8; 8] = b"kvfl-chg";
const FORMAT: u32 = 1;
/// Length of the file header, and offset of the first frame.
pub(super) const FILE_HEADER_BYTES: u64 = 32;
/// Minimum distance between two indexed batch boundaries.
const SEEK_INTERVAL_BYTES: u64 = 64 << 10;
const READ_BUFFER_BYTES: usize = 32 << 10;
/// Appends are buffered up to this size, which saves a system call per batch.
const WRITE_BUFFER_BYTES: usize = 32 << 10;

/// A boundary between two batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Boundary {
    pub(super) revision: u64,
    pub(super) time_ms: u64,
    pub(super) offset: u64,
}

impl Boundary {
    pub(super) fn position(&self) -> Position {
        Position {
            revision: self.revision,
            time_ms: self.time_ms,
        }
    }
}

/// An open segment file. It stays readable after it is unlinked.
pub(super) struct Segment {
    path: PathBuf,
    file: File,
    /// The start of the first batch.
    pub(super) first: Boundary,
    /// The offset up to which frames are visible to readers.
    end: AtomicU64,
    /// Number of writes, counting the initial contents as one.
    writes: AtomicU64,
    /// Number of those that are durable.
    flushed: AtomicU64,
    /// Appended bytes that are not in the file yet, and their offset.
    buffered: Locked<(Vec<u8>, u64)>,
    /// A sparse index of batch boundaries, filled in as the segment is read.
    boundaries: Locked<Vec<Boundary>>,
}

impl Segment {
    /// Creates a segment for the changes after `after`.
    pub(super) fn create(directory: &Path, after: Position) -> io::Result<Segment> {
        let path = path_of(directory, after.revision);
        Segment::create_at(&path, path.clone(), after)
    }

    /// Creates a segment under a temporary name. [`Segment::persist`] gives it its final name.
    pub(super) fn create_temp(directory: &Path, after: Position) -> io::Result<Segment> {
        Segment::create_at(&directory.join(TEMP_FILE), path_of(directory, after.revision), after)
    }

    fn create_at(create_path: &Path, path: PathBuf, after: Position) -> io::Result<Segment> {
        let Position { revision, time_ms } = after;
        // Unlink instead of truncating, because a reader may still have the old file open.
        match std::fs::remove_file(create_path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let file = File::options().read(true).write(true).create_new(true).open(create_path)?;
        let mut header = Vec::with_capacity(32);
        header.put_slice(MAGIC);
        header.put_u32(FORMAT);
        header.put_u64(revision);
        header.put_u64(time_ms);
        header.put_u32(crc32c::crc32c(&header));
        file.write_all_at(&header, 0)?;
        Ok(Segment::new(path, file, revision, time_ms))
    }

    /// Renames the temporary file to its final name, replacing any existing file.
    pub(super) fn persist(&self) -> io::Result<()> {
        std::fs::rename(self.path.with_file_name(TEMP_FILE), &self.path)
    }

    /// Opens a segment and reads its footer, if it has one. Returns `None` if the file is not a segment or has another format.
    pub(super) fn open(path: PathBuf) -> io::Result<Option<(Segment, Option<Footer>)>> {
        let file = File::options().read(true).write(true).open(&path)?;
        let mut bytes = [0; 32];
        match file.read_exact_at(&mut bytes, 0) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            other => other?,
        }
        let Some((content, mut checksum)) = bytes.split_last_chunk::<4>().map(|(content, checksum)| (content, &checksum[..])) else {
            return Ok(None);
        };
        let mut fields = content;
        let is_valid = crc32c::crc32c(content) == checksum.get_u32() && content.starts_with(MAGIC);
        fields.advance(MAGIC.len());
        if !is_valid || fields.get_u32() != FORMAT {
            return Ok(None);
        }
        let revision = fields.get_u64();
        let time_ms = fields.get_u64();
        let segment = Segment::new(path, file, revision, time_ms);
        segment.publish(segment.file.metadata()?.len().max(FILE_HEADER_BYTES));
        let footer = segment.read_footer()?;
        if let Some((offset, _)) = &footer {
            segment.publish(*offset);
        }
        Ok(Some((segment, footer.map(|(_, footer)| footer))))
    }

    /// Returns the offset and the footer of a sealed segment.
    fn read_footer(&self) -> io::Result<Option<(u64, Footer)>> {
        let end = self.end();
        let Some(trailer_offset) = end.checked_sub(TRAILER_BYTES as u64).filter(|start| *start >= FILE_HEADER_BYTES) else {
            return Ok(None);
        };
        let mut trailer = [0; TRAILER_BYTES];
        self.file.read_exact_at(&mut trailer, trailer_offset)?;
        let offset = Footer::offset(&trailer).filter(|offset| (FILE_HEADER_BYTES..trailer_offset).contains(offset));
        let Some(offset) = offset else { return Ok(None) };
        let mut bytes = vec![0; usize::try_from(end - offset).unwrap_or_default()];
        self.file.read_exact_at(&mut bytes, offset)?;
        Ok(Footer::decode(&bytes, self.first.revision).map(|footer| (offset, footer)))
    }

    fn new(path: PathBuf, file: File, revision: u64, time_ms: u64) -> Segment {
        let first = Boundary {
            revision,
            time_ms,
            offset: FILE_HEADER_BYTES,
        };
        Segment {
            path,
            file,
            first,
            end: AtomicU64::new(FILE_HEADER_BYTES),
            writes: AtomicU64::new(1),
            flushed: AtomicU64::new(0),
            buffered: Locked::default(),
            boundaries: Locked::default(),
        }
    }

    /// Returns the offset up to which frames are visible to readers.
    pub(super) fn end(&self) -> u64 {
        self.end.load(Ordering::Acquire)
    }

    /// Makes the frames up to `end` visible to readers.
    pub(super) fn publish(&self, end: u64) {
        self.end.store(end, Ordering::Release);
    }

    pub(super) fn write(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)?;
        self.writes.fetch_add(1, Ordering::Release);
        Ok(())
    }

    /// Like [`Segment::write`], but may buffer the bytes until they are read or flushed. `offset` must be the end of the previous append.
    pub(super) fn append(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        if bytes.len() >= WRITE_BUFFER_BYTES {
            return self.write_buffered().and_then(|()| self.write(bytes, offset));
        }
        let is_full = {
            let (buffer, start) = &mut *self.buffered.lock();
            if buffer.is_empty() {
                *start = offset;
                buffer.reserve(2 * WRITE_BUFFER_BYTES);
            }
            buffer.extend_from_slice(bytes);
            buffer.len() >= WRITE_BUFFER_BYTES
        };
        if is_full { self.write_buffered() } else { Ok(()) }
    }

    /// Writes the buffered bytes to the file. They stay buffered after an error.
    pub(super) fn write_buffered(&self) -> io::Result<()> {
        let (buffer, start) = &mut *self.buffered.lock();
        if !buffer.is_empty() {
            self.write(buffer, *start)?;
            *buffer = Vec::new();
        }
        Ok(())
    }

    /// Discards everything after the published end.
    pub(super) fn truncate(&self) -> io::Result<()> {
        self.file.set_len(self.end())
    }

    pub(super) fn flush(&self) -> io::Result<()> {
        self.write_buffered()?;
        let writes = self.writes.load(Ordering::Acquire);
        if self.flushed.load(Ordering::Acquire) < writes {
            self.file.sync_data()?;
            self.flushed.fetch_max(writes, Ordering::Release);
        }
        Ok(())
    }

    /// Appends the footer and flushes. Nothing may be written afterwards.
    pub(super) fn write_footer(&self, footer: &Footer) -> io::Result<()> {
        self.write_buffered()?;
        let end = self.end();
        self.write(&footer.encode(end), end)?;
        self.flush()
    }

    /// Unlinks the file. Open readers are not affected.
    pub(super) fn remove(&self) {
        if let Err(error) = std::fs::remove_file(&self.path)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%error, path = %self.path.display(), "cannot delete a history segment");
        }
    }

    /// Returns the last indexed boundary that satisfies `is_before`, or the start of the segment.
    pub(super) fn seek(&self, is_before: impl Fn(&Boundary) -> bool) -> Boundary {
        let boundaries = self.boundaries.lock();
        let next = boundaries.partition_point(is_before);
        next.checked_sub(1)
            .and_then(|last| boundaries.get(last))
            .copied()
            .unwrap_or(self.first)
    }

    fn index_boundary(&self, boundary: Boundary) {
        let mut boundaries = self.boundaries.lock();
        if boundaries.last().map_or(FILE_HEADER_BYTES, |last| last.offset) + SEEK_INTERVAL_BYTES <= boundary.offset {
            boundaries.push(boundary);
        }
    }

    /// Returns a cursor over the frames that follow `from`.
    pub(super) fn cursor(&self, from: Boundary) -> Cursor<'_> {
        Cursor {
            segment: self,
            file: BufReader::with_capacity(
                READ_BUFFER_BYTES,
                OffsetReader {
                    segment: self,
                    offset: from.offset,
                },
            ),
            offset: from.offset,
            end: self.end(),
            reached: from,
        }
    }
}

/// The name of a segment while it is being rewritten.
pub(super) const TEMP_FILE: &str = "next.part";

fn path_of(directory: &Path, revision: u64) -> PathBuf {
    directory.join(format!("{revision:020}.seg"))
}

/// An item read by a `Cursor`.
pub(super) enum Frame {
    /// A change; its body has not been read.
    Change(FrameHeader),
    /// The end of a batch.
    Mark(Boundary),
    /// The end of the published frames.
    End,
}

/// A sequential reader of a segment's frames.
pub(super) struct Cursor<'s> {
    segment: &'s Segment,
    file: BufReader<OffsetReader<'s>>,
    offset: u64,
    end: u64,
    /// The last batch boundary that was read.
    pub(super) reached: Boundary,
}

fn corrupt(message: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.to_owned())
}

impl Cursor<'_> {
    /// Reads the next frame. After a change, the caller must read or skip its body.
    pub(super) fn next_frame(&mut self) -> io::Result<Frame> {
        if self.offset >= self.end {
            return Ok(Frame::End);
        }
        let mut header = [0; HEADER_BYTES];
        self.file.read_exact(&mut header)?;
        let header = FrameHeader::decode(&header).ok_or_else(|| corrupt("invalid frame header"))?;
        if self.offset + HEADER_BYTES as u64 + header.body_len() > self.end {
            return Err(corrupt("frame extends past the end of the segment"));
        }
        self.offset += HEADER_BYTES as u64;
        if header.kind.is_some() {
            return Ok(Frame::Change(header));
        }
        let mark = self.read_body(&header)?;
        if mark_start(&mark) != Some(self.reached.revision) {
            return Err(corrupt("batch does not start where the previous one ended"));
        }
        self.reached = Boundary {
            revision: header.revision,
            time_ms: header.time_ms,
            offset: self.offset,
        };
        self.segment.index_boundary(self.reached);
        Ok(Frame::Mark(self.reached))
    }

    pub(super) fn read_body(&mut self, header: &FrameHeader) -> io::Result<Bytes> {
        let mut body = vec![0; usize::try_from(header.body_len()).unwrap_or_default()];
        self.file.read_exact(&mut body)?;
        self.offset += header.body_len();
        if header.matches_body(&body) {
            Ok(body.into())
        } else {
            Err(corrupt("frame body checksum mismatch"))
        }
    }

    pub(super) fn skip_body(&mut self, header: &FrameHeader) -> io::Result<()> {
        self.offset += header.body_len();
        self.file.seek_relative(i64::try_from(header.body_len()).unwrap_or(i64::MAX))
    }

    /// Returns the current file offset.
    pub(super) fn offset(&self) -> u64 {
        self.offset
    }
}

/// Reads a shared file at an independent offset.
struct OffsetReader<'f> {
    segment: &'f Segment,
    offset: u64,
}

impl Read for OffsetReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.segment.write_buffered()?;
        let length = self.segment.file.read_at(buffer, self.offset)?;
        self.offset += length as u64;
        Ok(length)
    }
}

impl Seek for OffsetReader<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let moved = match to {
            SeekFrom::Start(offset) => Some(offset),
            SeekFrom::Current(delta) => self.offset.checked_add_signed(delta),
            SeekFrom::End(_) => None,
        };
        self.offset = moved.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.offset)
    }
}
