//! `kvbench redis`: the speed targets of kvfleet's Redis port, each as a ratio of two loads within one run.
//!
//! A round runs each load once, and every other round reverses their order. As in [`crate::compare`], each round yields one ratio.

mod case;
mod loads;
mod reads;
mod server;
mod servers;
mod targets;

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Result};
use clap::{builder::RangedU64ValueParser, value_parser};

use self::{
    loads::Loads,
    targets::{Group, PAIRS, Pair},
};
use crate::{launcher::Launcher, table::Row, target};

#[derive(Clone, Debug, clap::Args)]
pub struct RedisOptions {
    /// Comparisons to run. Default: all.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Group>,
    /// Duration of each load in each round, from 0.1 to 600. A warm-up of a fifth of that comes first.
    #[arg(long, default_value = "1", value_parser = parse_seconds)]
    seconds: Duration,
    /// Number of rounds.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Number of distinct keys.
    #[arg(long, default_value_t = 100_000, value_parser = RangedU64ValueParser::<usize>::new().range(100..=10_000_000))]
    keys: usize,
    /// For `servers`: run only the loads whose title contains this text.
    #[arg(long, default_value = "")]
    load: String,
    /// For `servers`: add a second tenant that sends one GET per second.
    #[arg(long)]
    quiet_tenant: bool,
}

pub(crate) fn parse_seconds(text: &str) -> Result<Duration, &'static str> {
    let seconds = text.parse().ok().filter(|seconds| (0.1..=600.0).contains(seconds));
    seconds.map(Duration::from_secs_f64).ok_or("expected a number from 0.1 to 600")
}

/// Prints each measurement to stderr, and the table to stdout. Fails if a request fails, but not if a target is missed.
pub fn run(launcher: &Launcher, options: &RedisOptions) -> Result<()> {
    let is_selected = |group| options.only.is_empty() || options.only.contains(&group);
    let mut rows = Vec::new();
    let pairs = PAIRS.iter().filter(|pair| is_selected(pair.group));
    if pairs.clone().next().is_some() {
        rows.extend(compare_replicated(launcher, options, pairs)?);
    }
    if is_selected(Group::Servers) {
        rows.extend(servers::compare(
            launcher,
            options.rounds,
            options.seconds,
            &options.load,
            options.quiet_tenant,
        )?);
    }
    if is_selected(Group::Reads) {
        rows.extend(reads::compare(launcher, options.rounds)?);
    }
    print!("{}", target::table(rows));
    Ok(())
}

fn compare_replicated<'a>(launcher: &Launcher, options: &RedisOptions, pairs: impl Iterator<Item = &'a Pair> + Clone) -> Result<Vec<Row>> {
    let cases = pairs.clone().flat_map(|pair| [pair.case, pair.baseline]);
    let mut samples: BTreeMap<_, _> = cases.map(|case| (case, Vec::new())).collect();
    let mut order: Vec<_> = samples.keys().copied().collect();
    let mut loads = Loads::start(launcher, options.keys, options.seconds)?;
    for round in 1..=options.rounds {
        for case in &order {
            let sample = loads.measure(*case).with_context(|| case.title())?;
            eprintln!("round {round}, {}: {sample}", case.title());
            samples.entry(*case).or_default().push(sample);
        }
        order.reverse();
    }
    pairs.map(|pair| pair.row(&samples)).collect()
}
