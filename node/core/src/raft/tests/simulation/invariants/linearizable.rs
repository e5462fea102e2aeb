//! Checks linearizability by revision. Every write has a unique revision, and a read sees a prefix of them. An operation invoked after
//! another completed must not have a lower revision, and a write must have a higher one.

use super::super::history::{History, OpResult, Request};

/// An operation's position in real time and in the order of revisions.
struct Point {
    invoked: u64,
    completed: u64,
    /// The revision that a write created, or the latest that a read saw.
    revision: u64,
    write: bool,
}

pub(super) fn check(history: &History) -> Result<(), String> {
    let mut points: Vec<Point> = history.iter().filter_map(point).collect();
    points.sort_by_key(|point| point.invoked);
    let mut by_completion: Vec<&Point> = points.iter().collect();
    by_completion.sort_by_key(|point| point.completed);
    let mut before = by_completion.into_iter().peekable();
    let mut newest = None::<&Point>;
    let mut newest_write = 0;
    for point in &points {
        // Messages take at least a millisecond, so operations within the same millisecond count as concurrent.
        while let Some(earlier) = before.next_if(|earlier| earlier.completed < point.invoked) {
            if earlier.write {
                newest_write = earlier.revision.max(newest_write);
            }
            if newest.is_none_or(|newest| newest.revision < earlier.revision) {
                newest = Some(earlier);
            }
        }
        let Some(newest) = newest else { continue };
        let stale = point.revision < newest.revision || (point.write && point.revision == newest.revision);
        if stale {
            return Err(format!(
                "linearizable: a {} invoked at {} ms has revision {}, but a {} completed at {} ms has {}",
                kind(point),
                point.invoked,
                point.revision,
                kind(newest),
                newest.completed,
                newest.revision
            ));
        }
    }
    Ok(())
}

fn kind(point: &Point) -> &'static str {
    if point.write { "write" } else { "read" }
}

fn point(operation: &super::super::history::Operation) -> Option<Point> {
    let (completed, result) = operation.completed.as_ref()?;
    let (revision, write) = match (&operation.request, result) {
        (Request::Read { .. }, OpResult::Found(read)) => (read.revision, false),
        (_, OpResult::Written(response)) => (response.single_result()?.revision()?, true),
        _ => return None,
    };
    Some(Point {
        invoked: operation.invoked,
        completed: *completed,
        revision,
        write,
    })
}
