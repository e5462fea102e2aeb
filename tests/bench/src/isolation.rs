//! `kvbench isolation`: measures the latency of a light tenant beside each kind of busy neighbour, the share of its rate that the
//! neighbour keeps, and the effect of tenant weights.
//!
//! The neighbours run on one cluster. The baseline comes first, because the background work that a neighbour leaves behind would raise it,
//! and lower every ratio.

mod busy;
pub(crate) mod client;
mod feed_reader;
pub(crate) mod light;
mod loads;
mod members;
mod options;
mod report;
mod scheduling;
mod shares;

use std::{thread, time::Duration};

use anyhow::{Context, Result, ensure};

pub use self::options::IsolationOptions;
use self::{
    busy::BusyTenant,
    light::{LightStats, LightTenant},
    loads::{LOADS, Load, WEIGHTED_LOADS},
    members::{ConfinedMembers, INACTIVE_AFTER, LIGHT, WEIGHTED},
    options::{MANY_TENANTS, OTHER_SCENARIOS, QUIET, WARM_UP, WEIGHTS},
    report::{AfterRow, Incidents, NeighbourRow, Report, WeightRow},
};
use crate::launcher::Launcher;

/// The fastest phase is the baseline. One stall of the machine, or a member's first scrub, would otherwise lower every ratio.
const BASELINE_PHASES: usize = 4;

/// Runs the scenarios. Prints progress to stderr, and the tables to stdout even if a scenario fails.
///
/// # Errors
/// Fails after an error response, an election or the exit of a member, and if a neighbour does not get the responses that its load
/// expects. A high latency is not an error.
pub fn run(launcher: &Launcher, options: &IsolationOptions) -> Result<()> {
    let loads: Vec<&Load> = LOADS.iter().filter(|load| options.selects(load.name)).collect();
    let weighted: &[_] = if options.selects(WEIGHTS) { &WEIGHTED } else { &[] };
    ensure!(
        !loads.is_empty() || OTHER_SCENARIOS.iter().any(|name| options.selects(name)),
        "--only and --skip leave no scenario"
    );
    // These come first, because `ConfinedMembers::start` pins this process to one CPU.
    if options.selects(QUIET) {
        shares::beside_quiet_tenant(launcher, options)?;
    }
    if options.selects(MANY_TENANTS) {
        shares::many_tenants(launcher, options)?;
    }
    if loads.is_empty() && weighted.is_empty() {
        return Ok(());
    }
    let mut run = Run {
        members: ConfinedMembers::start(launcher, weighted)?,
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
    members: ConfinedMembers,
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
            let neighbour = BusyTenant::start(self.members.client(load.tenant)?, load)?;
            thread::sleep(WARM_UP);
            neighbour.begin_measurement();
            thread::sleep(duration);
            let alone = neighbour.join()?;
            row.share = Some(row.neighbour.successful / alone.successful);
            row.incidents.add_errors("neighbour alone", &alone.errors);
            observe(&mut self.members, &mut row.incidents)?;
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
        let observed = observe(&mut self.members, &mut incidents);
        self.report.after.push(AfterRow { title, light, incidents });
        observed
    }

    fn measure_alone(&mut self) -> Result<()> {
        self.members.settle()?;
        let duration = self.options.alone.map_or(self.duration(), Duration::from_secs);
        let stats = self.light_tenant(duration)?.run()?;
        eprintln!("alone: {stats}");
        self.report.alone_incidents.add_errors("light tenant", &stats.errors);
        let tail_ms = |stats: &LightStats| stats.gets.quantile_ms(0.99) + stats.puts.quantile_ms(0.99);
        if self.report.alone.requests() == 0 || tail_ms(&stats) < tail_ms(&self.report.alone) {
            self.report.alone = stats;
        }
        observe(&mut self.members, &mut self.report.alone_incidents)
    }

    fn measure_beside(&mut self, load: &Load) -> Result<()> {
        self.members.settle()?;
        let light = self.light_tenant(self.duration())?;
        let neighbour = BusyTenant::start(self.members.client(load.tenant)?, load)?;
        self.warm_up();
        let meter = self.members.usage_meter();
        neighbour.begin_measurement();
        let light = light.run()?;
        neighbour.end_measurement();
        eprintln!("{}: {light}; {}", load.name, self.members.describe_usage(&meter));
        let neighbour = neighbour.join()?;
        let mut incidents = Incidents::default();
        incidents.add_errors("light tenant", &light.errors);
        incidents.add_errors("neighbour", &neighbour.errors);
        let observed = observe(&mut self.members, &mut incidents);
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
            self.members.settle()?;
            let [low, high] = WEIGHTED.map(|(name, _)| BusyTenant::start(self.members.client(name)?, load));
            let tenants = [low?, high?];
            self.warm_up();
            let meter = self.members.usage_meter();
            tenants.iter().for_each(BusyTenant::begin_measurement);
            thread::sleep(self.duration());
            tenants.iter().for_each(BusyTenant::end_measurement);
            eprintln!("{WEIGHTS}, {}: {}", load.name, self.members.describe_usage(&meter));
            let [low, high] = tenants.map(BusyTenant::join);
            let low = low?;
            let high = high?;
            let mut incidents = Incidents::default();
            incidents.add_errors("lower weight", &low.errors);
            incidents.add_errors("higher weight", &high.errors);
            let observed = observe(&mut self.members, &mut incidents);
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
        LightTenant::connect(&self.members.client(LIGHT)?, duration, &mut self.rng)
    }

    fn warm_up(&self) {
        thread::sleep(WARM_UP);
        if self.options.pids {
            eprintln!("pids: {}", self.members.pids());
        }
    }
}

/// Adds the elections and exits since the last call to `incidents`. Fails after an exit, because later results would be meaningless.
fn observe(members: &mut ConfinedMembers, incidents: &mut Incidents) -> Result<()> {
    let disruptions = members.observe()?;
    incidents.add_disruptions(disruptions);
    ensure!(disruptions.exits == 0, "a member exited");
    Ok(())
}
