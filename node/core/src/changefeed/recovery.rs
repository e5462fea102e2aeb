//! Recovers the segment files at startup and rebuilds the index from them.

use std::{
    collections::HashMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    files::{SegmentFiles, delete_files},
    footer::{Extent, Footer, Position},
    frame,
    segment::{Frame, Segment, TEMP_FILE},
};

pub(super) struct Recovered {
    /// Whether the segments reach the state's revision.
    pub(super) is_complete: bool,
    /// The segment to append to, or `None` if the last one is sealed.
    pub(super) active: Option<Arc<Segment>>,
}

struct OpenedSegment {
    segment: Arc<Segment>,
    /// `None` if the segment has no footer.
    footer: Option<Footer>,
}

/// Loads the existing segments up to the state's position, `applied`.
pub(super) fn recover(directory: &Path, files: &SegmentFiles, applied: Position) -> io::Result<Recovered> {
    std::fs::create_dir_all(directory)?;
    let mut segments = open_segments(directory, applied.revision)?;
    let Some(last) = segments.pop() else {
        return Ok(Recovered {
            is_complete: false,
            active: None,
        });
    };
    let ends = segments.iter().skip(1).map(|next| next.segment.first.position());
    let ends: Vec<_> = ends.chain([last.segment.first.position()]).collect();
    for (OpenedSegment { segment, footer }, end) in segments.into_iter().zip(ends) {
        let has_footer = footer.is_some();
        let summary = footer.or_else(|| scan(&segment, end.revision).map(|(_, footer)| footer));
        match summary.filter(|summary| summary.through.revision == end.revision) {
            Some(summary) => files.index().restore(segment, summary, has_footer),
            None => {
                // History has a gap here, so everything before it is useless.
                files.index().add(Arc::clone(&segment));
                files.discard_damaged(&segment, None);
            }
        }
    }
    recover_last(files, last, applied)
}

/// Recovers the last segment. Its unflushed tail may be torn, or the state may be behind it.
fn recover_last(files: &SegmentFiles, last: OpenedSegment, applied: Position) -> io::Result<Recovered> {
    let OpenedSegment { segment, footer } = last;
    if let Some(footer) = footer.filter(|footer| footer.through.revision == applied.revision || !footer.gaps.is_empty()) {
        // Only the footer records the segment's gaps, so it must not be appended to.
        let is_complete = footer.through.revision == applied.revision;
        files.index().restore(segment, footer, true);
        return Ok(Recovered { is_complete, active: None });
    }
    let Some((end, footer)) = scan(&segment, applied.revision) else {
        files.index().add(segment);
        return Ok(Recovered {
            is_complete: false,
            active: None,
        });
    };
    segment.publish(end);
    segment.truncate()?;
    files.index().restore(Arc::clone(&segment), footer, false);
    Ok(Recovered {
        is_complete: true,
        active: Some(segment),
    })
}

/// Opens all segments that start at or before `revision`, oldest first, and deletes the rest.
fn open_segments(directory: &Path, revision: u64) -> io::Result<Vec<OpenedSegment>> {
    let mut segments = Vec::new();
    for path in list_segments(directory)? {
        match Segment::open(path.clone())? {
            Some((segment, footer)) if segment.first.revision <= revision => segments.push(OpenedSegment {
                segment: Arc::new(segment),
                footer,
            }),
            _ => std::fs::remove_file(path)?,
        }
    }
    segments.sort_by_key(|segments| segments.segment.first.revision);
    // A crash during compaction can leave a segment that was already merged into its predecessor.
    let mut through = 0;
    segments.retain(|opened| {
        let is_merged = opened.segment.first.revision < through;
        if is_merged {
            delete_files(std::slice::from_ref(&opened.segment));
        } else {
            through = opened.footer.as_ref().map_or(0, |footer| footer.through.revision);
        }
        !is_merged
    });
    Ok(segments)
}

fn list_segments(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "seg") {
            paths.push(path);
        } else if path.ends_with(TEMP_FILE) {
            std::fs::remove_file(path)?;
        }
    }
    Ok(paths)
}

/// Scans a segment up to the batch that ends at `revision`. Returns that batch's end offset and a summary, or `None` if there is no such
/// batch or an earlier frame is unreadable.
fn scan(segment: &Segment, revision: u64) -> Option<(u64, Footer)> {
    let mut cursor = segment.cursor(segment.first);
    let mut extents = HashMap::new();
    while cursor.reached.revision < revision {
        match cursor.next_frame().ok()? {
            Frame::Change(header) => {
                // Verify the body, because a power failure may have left a header without one.
                cursor.read_body(&header).ok()?;
                let extent = extents.entry(header.tenant).or_insert(Extent {
                    segment_start: segment.first.revision,
                    bytes: 0,
                    last: Position::default(),
                });
                extent.bytes += frame::HEADER_BYTES as u64 + header.body_len();
                extent.last = header.position();
            }
            Frame::Mark(_) => {}
            Frame::End => return None,
        }
    }
    let footer = Footer {
        through: cursor.reached.position(),
        extents: extents.into_iter().collect(),
        gaps: Vec::new(),
    };
    (cursor.reached.revision == revision).then_some((cursor.reached.offset, footer))
}
