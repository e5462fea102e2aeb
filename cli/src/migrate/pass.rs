//! Passes over all keys of both servers.

use std::{collections::BTreeSet, time::Instant};

use super::{
    databases::Databases,
    pair::{Mode, Pair},
    report::Report,
    value::Key,
    verdict::{Check, Side, Verdict, verdict},
};
use crate::{
    connect::redis::Bytes,
    error::{Error, Result},
    output::count,
};

/// Repairs every key, and calls `after_batch` regularly. The writes are not checked.
pub fn copy(pair: &mut Pair<'_>, report: Report, mut after_batch: impl FnMut(&mut Pair<'_>) -> Result<()>) -> Result<()> {
    visit_all(pair, report, "copied", |pair, keys| {
        pair.reconcile(keys, Mode::Repair)?;
        after_batch(pair)
    })
}

/// Succeeds only if the servers are equal. Makes at most two passes.
pub fn compare(pair: &mut Pair<'_>, report: Report) -> Result<()> {
    let mut check = Check::FirstPass;
    loop {
        let before = pair.observe()?;
        list_differences(pair, report)?;
        match verdict(&before, &pair.observe()?, check, pair.scope, None) {
            Verdict::Equal => return report.equal(pair.databases),
            Verdict::CompareAgain(doubt) => report.comparing_again(&doubt),
            Verdict::Fail(doubt) => {
                return Err(Error::conflict(format!("the servers may differ, because {doubt}")));
            }
        }
        check = Check::RepeatedPass;
    }
}

/// Fails if there are any.
fn list_differences(pair: &mut Pair<'_>, report: Report) -> Result<()> {
    let mut differences = 0;
    visit_all(pair, report, "compared", |pair, keys| {
        for (key, difference) in pair.reconcile(keys, Mode::Compare)? {
            report.difference(&key, difference)?;
            differences += 1;
        }
        Ok(())
    })?;
    if differences > 0 {
        return Err(Error::conflict(format!("the servers differ in {}", count(differences, "key"))));
    }
    Ok(())
}

/// Visits the keys that only the target has, whose deletion frees its quota, and then those of the source.
pub fn visit_all(
    pair: &mut Pair<'_>,
    report: Report,
    event: &str,
    mut visit: impl FnMut(&mut Pair<'_>, &BTreeSet<Key>) -> Result<()>,
) -> Result<()> {
    let started = Instant::now();
    let progress = report.output.progress(None, Some(&format!("keys {event}")));
    let deleted_before = pair.deleted;
    visit_extra(pair, usize::MAX, &mut visit)?;
    for mut scan in Scan::all(pair, Side::Source)? {
        while let Some(names) = scan.next_page(pair)? {
            progress.inc(names.len() as u64);
            visit(pair, &scan.keys(names))?;
        }
    }
    let keys = progress.position().saturating_sub(pair.refused.len() as u64);
    progress.finish_and_clear();
    report.pass(event, keys, pair.deleted - deleted_before, started.elapsed())
}

/// Visits the keys that only the target has, within the first `pages` of each database.
pub fn visit_extra(pair: &mut Pair<'_>, pages: usize, mut visit: impl FnMut(&mut Pair<'_>, &BTreeSet<Key>) -> Result<()>) -> Result<()> {
    for mut scan in Scan::all(pair, Side::Target)? {
        for _ in 0..pages {
            let Some(mut names) = scan.next_page(pair)? else { break };
            pair.source.select(scan.database)?;
            let mut exists = pair.source.each::<bool>("EXISTS", &names)?.into_iter();
            names.retain(|_| exists.next() == Some(false));
            visit(pair, &scan.keys(names))?;
        }
    }
    Ok(())
}

/// Returns the first keys of each database of both servers.
pub fn sample(pair: &mut Pair<'_>) -> Result<BTreeSet<Key>> {
    let mut keys = first_keys(pair, Side::Target)?;
    keys.extend(first_keys(pair, Side::Source)?);
    Ok(keys)
}

pub fn has_keys(pair: &mut Pair<'_>, side: Side) -> Result<bool> {
    Ok(!first_keys(pair, side)?.is_empty())
}

pub fn count_keys(pair: &mut Pair<'_>, side: Side) -> Result<u64> {
    let mut keys = 0;
    for scan in Scan::all(pair, side)? {
        keys += match side {
            Side::Source => pair.source.count_keys(scan.database)?,
            Side::Target => pair.retrying(|pair| pair.target.count_keys(pair.databases.in_target(scan.database)))?,
        };
    }
    Ok(keys)
}

fn first_keys(pair: &mut Pair<'_>, side: Side) -> Result<BTreeSet<Key>> {
    let mut keys = BTreeSet::new();
    for mut scan in Scan::all(pair, side)? {
        let names = scan.next_page(pair)?.unwrap_or_default();
        keys.extend(scan.keys(names));
    }
    Ok(keys)
}

struct Scan {
    side: Side,
    /// The number in the source.
    database: i64,
    /// `None` after the last page.
    cursor: Option<u64>,
    /// [`Pair::outages`] when the cursor was returned. A failover invalidates a cursor, so the scan then starts again.
    outages: usize,
}

impl Scan {
    fn all(pair: &mut Pair<'_>, side: Side) -> Result<Vec<Scan>> {
        let databases = match (pair.databases, side) {
            (Databases::One { source, .. }, _) => vec![source],
            (Databases::All, Side::Source) => pair.source.databases()?,
            (Databases::All, Side::Target) => pair.target.databases()?,
        };
        let scan = |database| Scan {
            side,
            database,
            cursor: Some(0),
            outages: 0,
        };
        Ok(databases.into_iter().map(scan).collect())
    }

    /// Returns the next page that is not empty.
    fn next_page(&mut self, pair: &mut Pair<'_>) -> Result<Option<Vec<Bytes>>> {
        while let Some(cursor) = self.cursor {
            let (next, names) = match self.side {
                Side::Source => pair.source.scan(self.database, cursor)?,
                Side::Target => pair.retrying(|pair| {
                    let cursor = if pair.outages == self.outages { cursor } else { 0 };
                    pair.target.scan(pair.databases.in_target(self.database), cursor)
                })?,
            };
            self.outages = pair.outages;
            self.cursor = (next != 0).then_some(next);
            if !names.is_empty() {
                return Ok(Some(names));
            }
        }
        Ok(None)
    }

    fn keys(&self, names: Vec<Bytes>) -> BTreeSet<Key> {
        let database = self.database;
        names.into_iter().map(|name| Key { database, name }).collect()
    }
}
