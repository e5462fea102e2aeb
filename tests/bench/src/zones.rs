//! `kvbench zones`: both ports, etcd and Redis with a delay between their members and with slow flushes, as between availability zones.
//!
//! All systems run the whole time. A round measures the floor and runs each load once, and every other round reverses their order.

mod case;
mod floor;
mod network;
mod results;
pub mod sandbox;
mod subject;
mod variant;

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Result, ensure};
use clap::{ValueEnum, value_parser};

use self::{
    case::{Case, Interface},
    floor::Floor,
    results::{Results, Run},
    subject::Subject,
    variant::Variant,
};
use crate::{launcher::Launcher, redis_port::parse_seconds};

/// Default of `--flush-ms`.
pub const FLUSH_MS: u32 = 2;

#[derive(Clone, Debug, clap::Args)]
pub struct ZoneOptions {
    /// Loads to run. Default: all. `paced-puts` includes its baseline, `idle-puts`.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Case>,
    /// Systems and ports to measure. Default: all.
    #[arg(long, value_enum, value_delimiter = ',')]
    systems: Vec<Interface>,
    /// Duration of each load in each round, from 0.1 to 600. A warm-up of a fifth of that comes first.
    #[arg(long, default_value = "1.4", value_parser = parse_seconds)]
    seconds: Duration,
    /// Number of rounds.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Round trip between members, in microseconds.
    #[arg(long, default_value_t = 1_000, value_parser = value_parser!(u64).range(..=50_000))]
    round_trip_us: u64,
    /// A `kvnode` to measure: environment variables, a path, or both, as in 'NAME=VALUE path/to/kvnode'. Repeat it to compare several.
    #[arg(long = "variant")]
    variants: Vec<Variant>,
}

impl ZoneOptions {
    fn runs(&self) -> Vec<Run> {
        let is_baseline = |case| case == Case::IdlePuts && self.only.contains(&Case::PacedPuts);
        let cases = Case::value_variants().iter().copied();
        let mut runs = Vec::new();
        for case in cases.filter(|case| self.only.is_empty() || self.only.contains(case) || is_baseline(*case)) {
            let interfaces = Interface::value_variants()
                .iter()
                .copied()
                .filter(|interface| interface.supports(case));
            for interface in interfaces.filter(|interface| self.systems.is_empty() || self.systems.contains(interface)) {
                let variants = if interface.is_kvfleet() { self.variants.len().max(1) } else { 1 };
                runs.extend((0..variants).map(|variant| Run { case, interface, variant }));
            }
        }
        runs
    }
}

/// Prints each measurement to stderr, and the tables to stdout. Fails if a request fails, but not if a target is missed.
pub fn run(launcher: &Launcher, options: &ZoneOptions) -> Result<()> {
    let mut runs = options.runs();
    ensure!(!runs.is_empty(), "no system in --systems supports a load in --only");

    let directory = sandbox::attach()?;
    let launcher = Launcher {
        directory: Some(directory.clone()),
        ..launcher.clone()
    };
    network::start_loopback()?;
    let mut subjects = start_subjects(&launcher, options, &runs)?;
    let relay = network::start_delay(&directory, Duration::from_micros(options.round_trip_us))?;

    let mut results = Results::default();
    if options.variants.len() > 1 {
        results.variants = options.variants.iter().map(|variant| variant.title.clone()).collect();
    }

    for round in 1..=options.rounds {
        results.floors.push(Floor::measure(&directory)?);
        for run in &runs {
            let title = results.title(*run);
            let subject = subjects.get_mut(&subject_key(*run)).context("the system was not started")?;
            let sample = subject.measure(run.interface, run.case, options.seconds, &relay);
            let sample = sample.with_context(|| title.clone())?;
            eprintln!(
                "round {round}, {title}: {:.0}/s, p50 {:.2} ms, p99 {:.2}",
                sample.rate, sample.p50_ms, sample.p99_ms
            );
            results.samples.entry(*run).or_default().push(sample);
        }
        runs.reverse();
    }

    print!("{}", results.render());
    Ok(())
}

/// Both ports of a variant use the same cluster.
fn subject_key(run: Run) -> (Interface, usize) {
    let interface = if run.interface.is_kvfleet() {
        Interface::Rest
    } else {
        run.interface
    };
    (interface, run.variant)
}

fn start_subjects(launcher: &Launcher, options: &ZoneOptions, runs: &[Run]) -> Result<BTreeMap<(Interface, usize), Subject>> {
    let mut subjects = BTreeMap::new();
    for run in runs {
        if subjects.contains_key(&subject_key(*run)) {
            continue;
        }
        let subject = match run.interface {
            Interface::Rest | Interface::Port => {
                Subject::kvfleet(launcher, &options.variants.get(run.variant).cloned().unwrap_or_default())?
            }
            Interface::Etcd => Subject::etcd(launcher)?,
            Interface::Redis => Subject::redis(launcher)?,
        };
        subjects.insert(subject_key(*run), subject);
    }
    Ok(subjects)
}
