//! The command line of `kvbench isolation`.

use std::time::Duration;

use clap::builder::PossibleValuesParser;

use super::loads::LOADS;

/// Name of the scenario with two weighted tenants.
pub(super) const WEIGHTS: &str = "weights";
pub(super) const QUIET: &str = "quiet";
pub(super) const MANY_TENANTS: &str = "many-tenants";
pub(super) const OTHER_SCENARIOS: [&str; 3] = [WEIGHTS, QUIET, MANY_TENANTS];
/// Time for a neighbour to use up its burst allowance and fill the queues.
pub(super) const WARM_UP: Duration = Duration::from_secs(1);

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
}

impl IsolationOptions {
    pub(super) fn selects(&self, scenario: &str) -> bool {
        let is_in = |names: &[String]| names.iter().any(|name| name == scenario);
        (self.only.is_empty() || is_in(&self.only)) && !is_in(&self.skip)
    }
}
