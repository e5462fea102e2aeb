//! The rate of concurrent ZADDs, relative to that of SETs.

use std::time::Duration;

use anyhow::Result;
use kvfleet_harness::cluster::Port;

use super::data::{Collection, connect_when_idle};
use crate::{
    cluster::Cluster,
    load::{self, Callers, Load, LoadMode, LoadStats},
    request::Template,
    table::Row,
    target::{Comparison, Target},
};

const CLIENTS: usize = 64;
const DURATION: Duration = Duration::from_secs(1);
const STRING_KEYS: usize = 100_000;
/// More than a client can send in one round.
const COMMANDS_PER_CLIENT: usize = 2_000;

pub(super) fn compare(cluster: &mut Cluster, set: Collection, round_count: u32) -> Result<Row> {
    let per_second = |stats: LoadStats| stats.measured as f64 / DURATION.as_secs_f64();
    let mut rounds = Vec::new();
    for _ in 0..round_count {
        let len: u64 = connect_when_idle(cluster)?.call(&format!("ZCARD {set}"))?.concat().parse()?;
        let zadds = run_clients(cluster, (0..CLIENTS).map(|_| zadd_template(set)).collect())?;
        // A repeated member would write nothing, and overstate the rate.
        connect_when_idle(cluster)?.expect(&format!("ZCARD {set}"), &(len + zadds.total).to_string())?;
        let sets = run_clients(cluster, Vec::new())?;
        rounds.push((per_second(zadds), per_second(sets)));
    }
    let comparison = Comparison {
        load: &format!("ZADD, {} elements, {CLIENTS} clients", set.len),
        baseline: "SET",
        metric: "per second",
        target: Some(Target::AtLeast(0.25)),
    };
    Ok(comparison.row(&rounds))
}

fn zadd_template(set: Collection) -> Template {
    let lines: Vec<_> = (0..COMMANDS_PER_CLIENT).map(|_| set.random_zadd()).collect();
    let commands: Vec<Vec<_>> = lines.iter().map(|line| line.split(' ').map(str::as_bytes).collect()).collect();
    Template::redis_pipelines(&commands.iter().map(Vec::as_slice).collect::<Vec<_>>(), 1, 1)
}

/// Runs one round, with one of `templates` per client. A client without one sends SETs.
fn run_clients(cluster: &Cluster, templates: Vec<Template>) -> Result<LoadStats> {
    let authenticated = |template: Template| template.with_password(&cluster.token);
    let load = Load {
        address: cluster.leader_address(Port::Redis),
        template: authenticated(Template::redis_sets(1, STRING_KEYS)),
        connections: CLIENTS,
        threads: 2,
        mode: LoadMode::Timed {
            warm_up: DURATION / 5,
            duration: DURATION,
        },
    };
    let callers = Callers {
        templates: templates.into_iter().map(authenticated).collect(),
        ..Callers::default()
    };
    load::run_checked(&load, &callers)
}
