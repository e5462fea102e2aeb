//! `kvbench large`: compares a member whose data exceeds its memory with one whose data is cached.

mod files;
mod options;
mod sample;
mod slow_reads;
mod store;
mod table;

use anyhow::{Context, Result, ensure};

pub use self::options::{LargeOptions, Part};
use self::{
    sample::Sample,
    store::{Store, Subject},
    table::Series,
};
use crate::{cluster::System, launcher::Launcher, target};

const SMALL_RECORDS: usize = 100_000;
/// The name of the subject that the targets apply to.
const UNDER_TEST: &str = "kvfleet";

struct Testbed {
    subject: Subject,
    large: Store,
    small: Store,
}

/// The measurements of one part on one testbed.
struct PartResults<'a> {
    testbed: &'a Testbed,
    part: Part,
    cached: Series,
    variants: Vec<Variant>,
}

struct Variant {
    read_ms: u64,
    series: Series,
}

/// Runs the parts in order, and prints the tables of each when it ends. Fails at the end if any request has failed.
pub fn run(launcher: &Launcher, options: &LargeOptions) -> Result<()> {
    let mut testbeds = Vec::new();
    for subject in subjects(launcher, options) {
        let small = subject.start_loaded(SMALL_RECORDS, None)?;
        let large = subject.start_loaded(options.records, options.keep.as_deref())?;
        large.wait_for_first_scrub()?;
        println!(
            "{}: {} records in {} MiB, PID {}",
            subject.name,
            options.records,
            subject.memory_mib,
            large.pid()?
        );
        testbeds.push(Testbed { subject, large, small });
    }
    let mut has_errors = false;
    for part in &options.only {
        let mut results: Vec<_> = testbeds
            .iter()
            .filter_map(|testbed| PartResults::new(testbed, *part, options))
            .collect();
        for _ in 0..options.rounds {
            for result in &mut results {
                result.measure_round(options).context(result.testbed.subject.name)?;
            }
        }
        let series = || results.iter().flat_map(PartResults::series);
        let ratios: Vec<_> = results.iter().flat_map(PartResults::ratios).collect();
        let costs: Vec<_> = series().filter_map(Series::costs).collect();
        println!(
            "\n{}\n{}\n\n{}\n{}\n",
            target::HEADER,
            ratios.join("\n"),
            table::COSTS_HEADER,
            costs.join("\n")
        );
        has_errors |= series().flat_map(|series| &series.samples).any(Sample::has_errors);
    }
    ensure!(!has_errors, "requests failed, so some ratios are invalid");
    Ok(())
}

/// etcd comes first, because it is the most likely to run out of memory.
fn subjects(launcher: &Launcher, options: &LargeOptions) -> impl Iterator<Item = Subject> {
    let kvfleet = |name, kvnode| Subject {
        name,
        system: System::Kvfleet,
        launcher: Launcher {
            kvnode,
            ..launcher.clone()
        },
        memory_mib: options.memory_mib,
    };
    let etcd = options.etcd_memory_mib.map(|memory_mib| Subject {
        name: "etcd",
        system: System::Etcd,
        launcher: launcher.clone(),
        memory_mib,
    });
    let baseline = options.baseline.clone().map(|kvnode| kvfleet("baseline", Some(kvnode)));
    [etcd, baseline, Some(kvfleet(UNDER_TEST, launcher.kvnode.clone()))]
        .into_iter()
        .flatten()
}

impl<'a> PartResults<'a> {
    /// Returns `None` if the testbed supports no variant of the part. etcd has neither tenants nor slow reads.
    fn new(testbed: &'a Testbed, part: Part, options: &LargeOptions) -> Option<Self> {
        let (load, cached) = match part {
            Part::NewKeys => ("new keys", "new keys in an empty store"),
            Part::Neighbour => ("light tenant beside new keys", "light tenant alone"),
            Part::Overwrites => ("overwrites", "overwrites among 100,000"),
            Part::Gets => ("gets", "gets among 100,000"),
        };
        let series = |label: &str| Series {
            label: format!("{}: {label}", testbed.subject.name),
            samples: Vec::new(),
        };
        let variant = |read_ms| Variant {
            read_ms,
            series: match read_ms {
                0 => series(load),
                _ => series(&format!("{load}, reads of {read_ms} ms")),
            },
        };
        let is_supported = |read_ms: &u64| testbed.subject.system == System::Kvfleet || (*read_ms == 0 && part != Part::Neighbour);
        let variants: Vec<_> = options.read_ms.iter().copied().filter(is_supported).map(variant).collect();
        (!variants.is_empty()).then(|| PartResults {
            testbed,
            part,
            cached: series(cached),
            variants,
        })
    }

    fn measure_round(&mut self, options: &LargeOptions) -> Result<()> {
        let Testbed { subject, large, small } = self.testbed;
        // It is removed after the round, because freeing its files can stall the disk.
        let empty;
        self.cached.push(match self.part {
            Part::NewKeys => {
                empty = subject.start(None)?;
                empty.settle()?;
                Sample {
                    data_mib: 0.0,
                    ..sample::measure(&empty, self.part, options.records, 0, options)?
                }
            }
            Part::Neighbour => sample::light_tenant_alone(large, options)?,
            Part::Overwrites | Part::Gets => sample::measure(small, self.part, SMALL_RECORDS, 0, options)?,
        });
        for Variant { read_ms, series } in &mut self.variants {
            series.push(sample::measure(large, self.part, options.records, *read_ms, options)?);
        }
        Ok(())
    }

    fn series(&self) -> impl Iterator<Item = &Series> {
        std::iter::once(&self.cached).chain(self.variants.iter().map(|variant| &variant.series))
    }

    fn ratios(&self) -> impl Iterator<Item = String> {
        self.variants.iter().flat_map(|Variant { read_ms, series }| {
            let target = table::target(self.part, *read_ms).filter(|_| self.testbed.subject.name == UNDER_TEST);
            series.ratios(&self.cached, self.part, target)
        })
    }
}
