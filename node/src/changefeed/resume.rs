//! Takes over the files that a start finds. In: a directory, and where the state is. Out: the files that lead there, and what tenants have in them.
//! Absent: what happens when they do not (`writer`).

use std::{
    collections::HashMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    contents::{Contents, Moment, Part},
    files::{Files, remove},
    frame,
    segment::{ASIDE, Segment, Step},
};

/// What was found.
pub(super) struct Resumed {
    /// Whether the files lead to the state's revision.
    pub(super) leads_here: bool,
    /// The file to go on with; none when the last one is finished.
    pub(super) last: Option<Arc<Segment>>,
}

struct Found {
    segment: Arc<Segment>,
    /// None: it was not finished.
    contents: Option<Contents>,
}

/// Takes over the files that are there, up to where the state is.
pub(super) fn resume(directory: &Path, files: &Files, here: Moment) -> io::Result<Resumed> {
    std::fs::create_dir_all(directory)?;
    let mut found = find(directory, here.revision)?;
    let Some(last) = found.pop() else {
        return Ok(Resumed {
            leads_here: false,
            last: None,
        });
    };
    let ends = found.iter().skip(1).map(|next| next.segment.first.moment());
    let ends: Vec<_> = ends.chain([last.segment.first.moment()]).collect();
    for (Found { segment, contents }, end) in found.into_iter().zip(ends) {
        let is_described = contents.is_some();
        let known = contents.or_else(|| survey(&segment, end.revision).map(|(_, contents)| contents));
        match known.filter(|known| known.through.revision == end.revision) {
            Some(known) => files.ledger().restore(segment, known, is_described),
            None => {
                // A hole. What lies before it helps no one.
                files.ledger().add(Arc::clone(&segment));
                files.damaged(&segment, None);
            }
        }
    }
    take_last(files, last, here)
}

/// What was written after the last flush may be there in part, or the state may have gone back.
fn take_last(files: &Files, last: Found, here: Moment) -> io::Result<Resumed> {
    let Found { segment, contents } = last;
    if let Some(contents) = contents.filter(|contents| contents.through.revision == here.revision || !contents.gaps.is_empty()) {
        // What is missing in it is told by its contents, so it is not written to any more.
        let leads_here = contents.through.revision == here.revision;
        files.ledger().restore(segment, contents, true);
        return Ok(Resumed { leads_here, last: None });
    }
    let Some((end, contents)) = survey(&segment, here.revision) else {
        files.ledger().add(segment);
        return Ok(Resumed {
            leads_here: false,
            last: None,
        });
    };
    segment.show(end);
    segment.cut()?;
    files.ledger().restore(Arc::clone(&segment), contents, false);
    Ok(Resumed {
        leads_here: true,
        last: Some(segment),
    })
}

/// All files up to a revision, oldest first. Others are removed.
fn find(directory: &Path, revision: u64) -> io::Result<Vec<Found>> {
    let mut found = Vec::new();
    for path in files_in(directory)? {
        match Segment::open(path.clone())? {
            Some((segment, contents)) if segment.first.revision <= revision => found.push(Found {
                segment: Arc::new(segment),
                contents,
            }),
            _ => std::fs::remove_file(path)?,
        }
    }
    found.sort_by_key(|found| found.segment.first.revision);
    // Made one with the file before, just before the end.
    let mut through = 0;
    found.retain(|one| {
        let is_left_over = one.segment.first.revision < through;
        if is_left_over {
            remove(std::slice::from_ref(&one.segment));
        } else {
            through = one.contents.as_ref().map_or(0, |contents| contents.through.revision);
        }
        !is_left_over
    });
    Ok(found)
}

fn files_in(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "seg") {
            found.push(path);
        } else if path.ends_with(ASIDE) {
            std::fs::remove_file(path)?;
        }
    }
    Ok(found)
}

/// Where the batch ends that has led to this revision, and what is there up to it; none when there is no such batch, or what stands before it
/// cannot be read.
fn survey(segment: &Segment, revision: u64) -> Option<(u64, Contents)> {
    let mut walk = segment.walk(segment.first);
    let mut parts = HashMap::new();
    while walk.reached.revision < revision {
        match walk.step().ok()? {
            Step::Change(head) => {
                // Read, because a power cut may have left a head and no body.
                walk.body(&head).ok()?;
                let part = parts.entry(head.tenant).or_insert(Part {
                    first: segment.first.revision,
                    bytes: 0,
                    last: Moment::default(),
                });
                part.bytes += frame::HEAD as u64 + head.body();
                part.last = head.moment();
            }
            Step::Mark(_) => {}
            Step::End => return None,
        }
    }
    let contents = Contents {
        through: walk.reached.moment(),
        parts: parts.into_iter().collect(),
        gaps: Vec::new(),
    };
    (walk.reached.revision == revision).then_some((walk.reached.offset, contents))
}
