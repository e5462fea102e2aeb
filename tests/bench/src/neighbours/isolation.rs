//! `kvbench isolation`: measures the latency of a light tenant beside each kind of busy neighbour, the share of its rate that the
//! neighbour keeps, and the effect of tenant weights.
//!
//! The neighbours run on one cluster. The baseline comes first, because the background work that a neighbour leaves behind would raise it,
//! and lower every ratio.

mod busy;
pub(crate) mod client;
pub(crate) mod light;
mod loads;
mod scheduling;
mod shares;
mod table;
mod testbed;

use std::{path::PathBuf, thread, time::Duration};

use anyhow::{Context, Result, ensure};
use busy::BusyTenant;
use clap::builder::PossibleValuesParser;
use light::{LightStats, LightTenant};
use loads::{LOADS, Load, WEIGHTED_LOADS};
use table::{AfterRow, Incidents, NeighbourRow, Report, WeightRow};
use testbed::{INACTIVE_AFTER, LIGHT, Testbed, WEIGHTED};

/// Name of the scenario with two weighted tenants.
const WEIGHTS: &str = "weights";
const QUIET: &str = "quiet";
const MANY_TENANTS: &str = "many-tenants";
const OTHER_SCENARIOS: [&str; 3] = [WEIGHTS, QUIET, MANY_TENANTS];
/// Time for a neighbour to use up its burst allowance and fill the queues.
const WARM_UP: Duration = Duration::from_secs(1);
/// The fastest phase is the baseline. One stall of the machine, or a member's first scrub, would otherwise lower every ratio.
const BASELINE_PHASES: usize = 4;

#[derive(Clone, Debug, clap::Args)]
pub struct IsolationOptions {
    /// Scenarios to run. Default: all.
    #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(LOADS.iter().map(|load| load.name).chain(OTHER_SCENARIOS)))]
    pub only: Vec<String>,
    /// Scenarios to leave out.
    #[arg(long, value_delimiter = ',', hide_possible_values = true)]
    #[arg(value_parser = PossibleValuesParser::new(LOADS.iter().map(|load| load.name).chain(OTHER_SCENARIOS)))]
    pub skip: Vec<String>,
    /// Duration of each measurement in seconds.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    pub seconds: u64,
    /// Number of rounds of the scenarios `quiet` and `many-tenants`.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    pub rounds: u32,
    /// Duration of each phase in which a tenant is alone. Default: `--seconds`.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=3_600))]
    pub alone: Option<u64>,
    /// Also measure the light tenant for this many seconds after each load has ended, and report its slowest requests.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=3_600))]
    pub after: Option<u64>,
    /// Seed of the light tenant's schedule.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Print the members' PIDs, the leader's first, when the measurement of a scenario starts.
    #[arg(long)]
    pub pids: bool,
    /// Path of `kvnode`. Default: next to this binary.
    #[arg(long, env = "KVNODE")]
    pub kvnode: Option<PathBuf>,
    /// Directory on the disk under test. Default: the directory of this binary.
    #[arg(long)]
    pub directory: Option<PathBuf>,
}

impl IsolationOptions {
    fn selects(&self, scenario: &str) -> bool {
        let is_in = |names: &[String]| names.iter().any(|name| name == scenario);
        (self.only.is_empty() || is_in(&self.only)) && !is_in(&self.skip)
    }
}

/// Runs the scenarios. Prints progress to stderr, and the tables to stdout even if a scenario fails.
///
/// # Errors
/// Fails after an error response, an election or the exit of a member, and if a neighbour does not get the responses that its load
/// expects. A high latency is not an error.
pub fn run(options: &IsolationOptions) -> Result<()> {
    let loads: Vec<&Load> = LOADS.iter().filter(|load| options.selects(load.name)).collect();
    let weighted: &[_] = if options.selects(WEIGHTS) { &WEIGHTED } else { &[] };
    ensure!(
        !loads.is_empty() || OTHER_SCENARIOS.iter().any(|name| options.selects(name)),
        "--only and --skip leave no scenario"
    );
    let launcher = crate::launcher::Launcher {
        kvnode: options.kvnode.clone(),
        directory: options.directory.clone(),
        ..Default::default()
    };
    // These come first, because the testbed pins this process to one CPU.
    if options.selects(QUIET) {
        shares::beside_quiet_tenant(&launcher, options)?;
    }
    if options.selects(MANY_TENANTS) {
        shares::many_tenants(&launcher, options)?;
    }
    if loads.is_empty() && weighted.is_empty() {
        return Ok(());
    }
    let mut run = Run {
        testbed: Testbed::start(&launcher, weighted)?,
        options,
        rng: fastrand::Rng::with_seed(options.seed),
        report: Report::default(),
    };
    let mut result = run.measure_neighbours(&loads);
    if result.is_ok() && !weighted.is_empty() {
        result = run.measure_weights();
    }
    print!("{}", run.report);
    result?;
    let failures = run.report.failures();
    ensure!(failures.is_empty(), "the run failed:\n{}", failures.join("\n"));
    Ok(())
}

struct Run<'a> {
    testbed: Testbed,
    options: &'a IsolationOptions,
    rng: fastrand::Rng,
    report: Report,
}

impl Run<'_> {
    fn duration(&self) -> Duration {
        Duration::from_secs(self.options.seconds)
    }

    fn measure_neighbours(&mut self, loads: &[&Load]) -> Result<()> {
        if loads.is_empty() {
            return Ok(());
        }
        for _ in 0..BASELINE_PHASES {
            self.measure_alone()?;
        }
        // The machine's own stalls, for comparison.
        self.measure_after("nothing")?;
        for load in loads {
            self.measure_beside(load).with_context(|| load.name)?;
            self.measure_after(load.title).with_context(|| format!("after {}", load.name))?;
        }
        self.measure_neighbours_alone(loads)
    }

    /// Comes last, because a neighbour at its full rate leaves the most background work behind.
    fn measure_neighbours_alone(&mut self, loads: &[&Load]) -> Result<()> {
        let duration = self.options.alone.map_or(self.duration(), Duration::from_secs);
        for (load, row) in loads
            .iter()
            .zip(&mut self.report.neighbours)
            .filter(|(load, _)| load.refusal.is_none())
        {
            thread::sleep(INACTIVE_AFTER - WARM_UP);
            let neighbour = BusyTenant::start(self.testbed.client(load.tenant)?, load)?;
            thread::sleep(WARM_UP);
            neighbour.begin_measurement();
            thread::sleep(duration);
            let alone = neighbour.join()?;
            row.share = Some(row.neighbour.successful / alone.successful);
            row.incidents.add_errors("neighbour alone", &alone.errors);
            observe(&mut self.testbed, &mut row.incidents)?;
        }
        Ok(())
    }

    /// Runs the light tenant beside the background work that a load has left behind, if `--after` is given.
    fn measure_after(&mut self, title: &'static str) -> Result<()> {
        let Some(seconds) = self.options.after else { return Ok(()) };
        let light = self.light_tenant(Duration::from_secs(seconds))?.run()?;
        eprintln!("after {title}: {light}");
        let mut incidents = Incidents::default();
        incidents.add_errors("light tenant", &light.errors);
        let observed = observe(&mut self.testbed, &mut incidents);
        self.report.after.push(AfterRow { title, light, incidents });
        observed
    }

    fn measure_alone(&mut self) -> Result<()> {
        self.testbed.settle();
        let duration = self.options.alone.map_or(self.duration(), Duration::from_secs);
        let stats = self.light_tenant(duration)?.run()?;
        eprintln!("alone: {stats}");
        self.report.alone_incidents.add_errors("light tenant", &stats.errors);
        let tail_ms = |stats: &LightStats| stats.gets.quantile_ms(0.99) + stats.puts.quantile_ms(0.99);
        if self.report.alone.requests() == 0 || tail_ms(&stats) < tail_ms(&self.report.alone) {
            self.report.alone = stats;
        }
        observe(&mut self.testbed, &mut self.report.alone_incidents)
    }

    fn measure_beside(&mut self, load: &Load) -> Result<()> {
        self.testbed.settle();
        let light = self.light_tenant(self.duration())?;
        let neighbour = BusyTenant::start(self.testbed.client(load.tenant)?, load)?;
        self.warm_up();
        let meter = self.testbed.usage_meter();
        neighbour.begin_measurement();
        let light = light.run()?;
        neighbour.end_measurement();
        eprintln!("{}: {light}; {}", load.name, self.testbed.describe_usage(&meter));
        let neighbour = neighbour.join()?;
        let mut incidents = Incidents::default();
        incidents.add_errors("light tenant", &light.errors);
        incidents.add_errors("neighbour", &neighbour.errors);
        let observed = observe(&mut self.testbed, &mut incidents);
        self.report.neighbours.push(NeighbourRow {
            title: load.title,
            targets: load.targets,
            light,
            neighbour,
            share: None,
            incidents,
        });
        observed
    }

    fn measure_weights(&mut self) -> Result<()> {
        for load in WEIGHTED_LOADS {
            self.testbed.settle();
            let [low, high] = WEIGHTED.map(|(name, _)| BusyTenant::start(self.testbed.client(name)?, load));
            let tenants = [low?, high?];
            self.warm_up();
            let meter = self.testbed.usage_meter();
            tenants.iter().for_each(BusyTenant::begin_measurement);
            thread::sleep(self.duration());
            tenants.iter().for_each(BusyTenant::end_measurement);
            eprintln!("{WEIGHTS}, {}: {}", load.name, self.testbed.describe_usage(&meter));
            let [low, high] = tenants.map(BusyTenant::join);
            let low = low?;
            let high = high?;
            let mut incidents = Incidents::default();
            incidents.add_errors("lower weight", &low.errors);
            incidents.add_errors("higher weight", &high.errors);
            let observed = observe(&mut self.testbed, &mut incidents);
            self.report.weights.push(WeightRow {
                title: load.title,
                rates: [low.successful, high.successful],
                incidents,
            });
            observed?;
        }
        Ok(())
    }

    fn light_tenant(&mut self, duration: Duration) -> Result<LightTenant> {
        LightTenant::connect(&self.testbed.client(LIGHT)?, duration, &mut self.rng)
    }

    fn warm_up(&self) {
        thread::sleep(WARM_UP);
        if self.options.pids {
            eprintln!("pids: {}", self.testbed.pids());
        }
    }
}

/// Adds the elections and exits since the last call to `incidents`. Fails after an exit, because later results would be meaningless.
fn observe(testbed: &mut Testbed, incidents: &mut Incidents) -> Result<()> {
    let disruptions = testbed.observe()?;
    incidents.add_disruptions(disruptions);
    ensure!(disruptions.exits == 0, "a member exited");
    Ok(())
}
