//! `kvbench large`: compares a member whose data exceeds its memory with one whose data is cached.

mod files;
mod options;
mod sample;
mod series;
mod slow_reads;
mod store;

use anyhow::Result;

pub use self::options::{LargeOptions, Part};
use self::{
    sample::Sample,
    series::{COST_COLUMNS, Series},
    store::{Store, Subject},
};
use crate::{launcher::Launcher, table, target};

const SMALL_RECORDS: usize = 100_000;

/// Runs the parts in order, and prints the tables of each when it ends. Fails if a request fails.
pub fn run(launcher: &Launcher, options: &LargeOptions) -> Result<()> {
    let subject = Subject {
        launcher,
        memory_mib: options.memory_mib,
    };
    let small = subject.start_loaded(SMALL_RECORDS, None)?;
    let large = subject.start_loaded(options.records, options.keep.as_deref())?;
    large.wait_for_first_scrub()?;
    println!("{} records in {} MiB, PID {}", options.records, options.memory_mib, large.pid()?);

    for part in &options.only {
        compare(&subject, &small, &large, *part, options)?;
    }
    Ok(())
}

/// Each round measures the cached baseline, and then the large store with each duration of a read.
fn compare(subject: &Subject<'_>, small: &Store, large: &Store, part: Part, options: &LargeOptions) -> Result<()> {
    let (load, baseline) = match part {
        Part::NewKeys => ("new keys", "new keys in an empty store"),
        Part::Overwrites => ("overwrites", "overwrites among 100,000"),
        Part::Gets => ("gets", "gets among 100,000"),
    };
    let mut cached = Series::new(baseline, 0);
    let mut variants: Vec<_> = options.read_ms.iter().map(|read_ms| Series::new(load, *read_ms)).collect();

    for _ in 0..options.rounds {
        // It is removed after the round, because freeing its files can stall the disk.
        let empty;
        cached.push(if part == Part::NewKeys {
            empty = subject.start(None)?;
            empty.settle()?;
            Sample {
                data_mib: 0.0,
                ..sample::measure(&empty, part, options.records, 0, options)?
            }
        } else {
            sample::measure(small, part, SMALL_RECORDS, 0, options)?
        });
        for series in &mut variants {
            series.push(sample::measure(large, part, options.records, series.read_ms, options)?);
        }
    }

    let ratios = variants.iter().map(|series| series.ratio(&cached, part));
    let costs = std::iter::once(&cached).chain(&variants).map(Series::costs);
    print!("{}{}", target::table(ratios), table::render(&COST_COLUMNS, costs));
    Ok(())
}
