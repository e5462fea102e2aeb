//! One file of history: the changes from one revision on. In: bytes at its end. Out: frames, one after the other, and where a revision lies.
//! Absent: which files there are.

use std::{
    fs::File,
    io::{self, BufReader, Read, Seek, SeekFrom},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::{Buf, BufMut, Bytes};

use super::{
    contents::{Contents, Moment, TAIL},
    frame::{HEAD, Head, before},
};

const MAGIC: &[u8; 8] = b"kvfl-chg";
const FORMAT: u32 = 1;
/// The bytes before the first frame.
pub(super) const START: u64 = 32;
/// Between two places that are remembered.
const APART: u64 = 64 << 10;
/// What a reader takes from the file at once.
const BUFFER: usize = 32 << 10;

/// A place between two batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Point {
    pub(super) revision: u64,
    pub(super) time_ms: u64,
    pub(super) offset: u64,
}

impl Point {
    pub(super) fn moment(&self) -> Moment {
        Moment {
            revision: self.revision,
            time_ms: self.time_ms,
        }
    }
}

/// The file, open. It stays readable when its name is gone.
pub(super) struct Segment {
    path: PathBuf,
    file: File,
    /// Where it begins.
    pub(super) first: Point,
    /// Up to where readers may read.
    end: AtomicU64,
    /// Some places in it, as far as anyone has come.
    points: Mutex<Vec<Point>>,
}

impl Segment {
    /// A new one, for what comes after this.
    pub(super) fn create(directory: &Path, after: Moment) -> io::Result<Segment> {
        let path = path_of(directory, after.revision);
        Segment::create_under(&path, path.clone(), after)
    }

    /// The same under another name, until it is given its own: [`Segment::take_name`].
    pub(super) fn create_aside(directory: &Path, after: Moment) -> io::Result<Segment> {
        Segment::create_under(&directory.join(ASIDE), path_of(directory, after.revision), after)
    }

    fn create_under(name: &Path, path: PathBuf, after: Moment) -> io::Result<Segment> {
        let Moment { revision, time_ms } = after;
        // Not truncated: someone may still read the one before.
        match std::fs::remove_file(name) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let file = File::options().read(true).write(true).create_new(true).open(name)?;
        let mut header = Vec::with_capacity(32);
        header.put_slice(MAGIC);
        header.put_u32(FORMAT);
        header.put_u64(revision);
        header.put_u64(time_ms);
        header.put_u32(crc32c::crc32c(&header));
        file.write_all_at(&header, 0)?;
        Ok(Segment::of(path, file, revision, time_ms))
    }

    /// Takes the place of the file whose name it is to have.
    pub(super) fn take_name(&self) -> io::Result<()> {
        std::fs::rename(self.path.with_file_name(ASIDE), &self.path)
    }

    /// The one that this file is, and what it has if that stands in it; none when it is none, or of another format.
    pub(super) fn open(path: PathBuf) -> io::Result<Option<(Segment, Option<Contents>)>> {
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
        let is_ours = crc32c::crc32c(content) == checksum.get_u32() && content.starts_with(MAGIC);
        fields.advance(MAGIC.len());
        if !is_ours || fields.get_u32() != FORMAT {
            return Ok(None);
        }
        let (revision, time_ms) = (fields.get_u64(), fields.get_u64());
        let segment = Segment::of(path, file, revision, time_ms);
        segment.show(segment.file.metadata()?.len().max(START));
        let contents = segment.contents()?;
        if let Some((offset, _)) = &contents {
            segment.show(*offset);
        }
        Ok(Some((segment, contents.map(|(_, contents)| contents))))
    }

    /// What stands behind the frames of a finished file, and where.
    fn contents(&self) -> io::Result<Option<(u64, Contents)>> {
        let end = self.end();
        let Some(tail_at) = end.checked_sub(TAIL as u64).filter(|at| *at >= START) else {
            return Ok(None);
        };
        let mut tail = [0; TAIL];
        self.file.read_exact_at(&mut tail, tail_at)?;
        let offset = Contents::offset(&tail).filter(|offset| (START..tail_at).contains(offset));
        let Some(offset) = offset else { return Ok(None) };
        let mut bytes = vec![0; usize::try_from(end - offset).unwrap_or_default()];
        self.file.read_exact_at(&mut bytes, offset)?;
        Ok(Contents::decode(&bytes, self.first.revision).map(|contents| (offset, contents)))
    }

    fn of(path: PathBuf, file: File, revision: u64, time_ms: u64) -> Segment {
        let first = Point {
            revision,
            time_ms,
            offset: START,
        };
        Segment {
            path,
            file,
            first,
            end: AtomicU64::new(START),
            points: Mutex::default(),
        }
    }

    /// Up to where readers may read.
    pub(super) fn end(&self) -> u64 {
        self.end.load(Ordering::Acquire)
    }

    /// Lets readers read up to here.
    pub(super) fn show(&self, end: u64) {
        self.end.store(end, Ordering::Release);
    }

    pub(super) fn write(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, at)
    }

    /// Takes away what lies behind the place up to which readers may read.
    pub(super) fn cut(&self) -> io::Result<()> {
        self.file.set_len(self.end())
    }

    pub(super) fn flush(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    /// Writes behind the frames what they are. Nothing is written to it after that.
    pub(super) fn describe(&self, contents: &Contents) -> io::Result<()> {
        let end = self.end();
        self.write(&contents.encode(end), end)?;
        self.flush()
    }

    /// Takes its name away; who reads it goes on.
    pub(super) fn remove(&self) {
        if let Err(error) = std::fs::remove_file(&self.path)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%error, path = %self.path.display(), "a file of history cannot be removed");
        }
    }

    /// The last place that is known and is good for this.
    pub(super) fn place(&self, good: impl Fn(&Point) -> bool) -> Point {
        let points = self.points.lock().unwrap_or_else(PoisonError::into_inner);
        let behind = points.partition_point(good);
        behind
            .checked_sub(1)
            .and_then(|last| points.get(last))
            .copied()
            .unwrap_or(self.first)
    }

    fn remember(&self, point: Point) {
        let mut points = self.points.lock().unwrap_or_else(PoisonError::into_inner);
        if points.last().map_or(START, |last| last.offset) + APART <= point.offset {
            points.push(point);
        }
    }

    /// Its frames from this place on.
    pub(super) fn walk(&self, from: Point) -> Walk<'_> {
        Walk {
            segment: self,
            file: BufReader::with_capacity(
                BUFFER,
                At {
                    file: &self.file,
                    offset: from.offset,
                },
            ),
            offset: from.offset,
            end: self.end(),
            reached: from,
        }
    }
}

/// The name of a file that is not whole yet.
pub(super) const ASIDE: &str = "next.part";

fn path_of(directory: &Path, revision: u64) -> PathBuf {
    directory.join(format!("{revision:020}.seg"))
}

/// What stands at a place.
pub(super) enum Step {
    /// A change; its body has not been read.
    Change(Head),
    /// The end of a batch.
    Mark(Point),
    /// The end of what may be read.
    End,
}

/// A way through the frames of a segment.
pub(super) struct Walk<'s> {
    segment: &'s Segment,
    file: BufReader<At<'s>>,
    offset: u64,
    end: u64,
    /// The last place between two batches.
    pub(super) reached: Point,
}

fn damaged(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_owned())
}

impl Walk<'_> {
    /// The next frame. The body of a change must then be taken or passed.
    ///
    /// # Errors
    /// When it cannot be read, or is not what was written.
    pub(super) fn step(&mut self) -> io::Result<Step> {
        if self.offset >= self.end {
            return Ok(Step::End);
        }
        let mut head = [0; HEAD];
        self.file.read_exact(&mut head)?;
        let head = Head::read(&head).ok_or_else(|| damaged("a frame has no head"))?;
        if self.offset + HEAD as u64 + head.body() > self.end {
            return Err(damaged("a frame is longer than its file"));
        }
        self.offset += HEAD as u64;
        if head.kind.is_some() {
            return Ok(Step::Change(head));
        }
        let mark = self.body(&head)?;
        if before(&mark) != Some(self.reached.revision) {
            return Err(damaged("a batch does not begin where the one before has ended"));
        }
        self.reached = Point {
            revision: head.revision,
            time_ms: head.time_ms,
            offset: self.offset,
        };
        self.segment.remember(self.reached);
        Ok(Step::Mark(self.reached))
    }

    /// Takes the body of the change.
    pub(super) fn body(&mut self, head: &Head) -> io::Result<Bytes> {
        let mut body = vec![0; usize::try_from(head.body()).unwrap_or_default()];
        self.file.read_exact(&mut body)?;
        self.offset += head.body();
        if head.is_of(&body) {
            Ok(body.into())
        } else {
            Err(damaged("a body is not the one that was written"))
        }
    }

    /// Passes the body of the change.
    pub(super) fn pass(&mut self, head: &Head) -> io::Result<()> {
        self.offset += head.body();
        self.file.seek_relative(i64::try_from(head.body()).unwrap_or(i64::MAX))
    }

    /// How far it has come, bytes.
    pub(super) fn offset(&self) -> u64 {
        self.offset
    }
}

/// A reader of a shared file with a place of its own.
struct At<'f> {
    file: &'f File,
    offset: u64,
}

impl Read for At<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read_at(into, self.offset)?;
        self.offset += length as u64;
        Ok(length)
    }
}

impl Seek for At<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let moved = match to {
            SeekFrom::Start(offset) => Some(offset),
            SeekFrom::Current(by) => self.offset.checked_add_signed(by),
            SeekFrom::End(_) => None,
        };
        self.offset = moved.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.offset)
    }
}
