//! Linearizability by revision: every write has a revision of its own, and a read sees a prefix of them. Whatever was answered before
//! something else was asked has the smaller revision; a read sees at least what was acknowledged before it was asked.

use super::super::history::{History, OpResult, Request};

/// What an operation shows of the order.
struct Point {
    invoked: u64,
    completed: u64,
    /// A write's own revision, a read's last.
    revision: u64,
    write: bool,
}

pub(super) fn check(history: &History) -> Result<(), String> {
    let mut points: Vec<Point> = history.iter().filter_map(point).collect();
    points.sort_by_key(|point| point.invoked);
    let mut by_completion: Vec<&Point> = points.iter().collect();
    by_completion.sort_by_key(|point| point.completed);
    let mut before = by_completion.into_iter().peekable();
    let (mut newest, mut newest_write) = (None::<&Point>, 0);
    for point in &points {
        // Messages take at least a millisecond: within one, nothing is known to be before anything else.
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
                "linearizable: a {} asked in millisecond {} has revision {}, and a {} answered in millisecond {} has {}",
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
