//! The rate that a busy tenant keeps beside a quiet one, and the total rate of many tenants. The members and the clients share all CPUs.

use std::{thread, time::Duration};

use anyhow::Result;
use kvfleet_harness::cluster::Port;

use super::{
    members::INACTIVE_AFTER,
    options::{IsolationOptions, WARM_UP},
};
use crate::{
    cluster::Cluster,
    histogram::Latencies,
    kvfleet::{self, TenantKind},
    launcher::Launcher,
    load::{self, Callers, Load, LoadMode},
    quiet::QuietTenant,
    request::{Operation, Template, TenantAuth},
    table::Row,
    target::{self, Comparison, Target},
    workload,
};

const KEYS: usize = 10_000;
const TENANTS: usize = 100;

/// Measures each load alone and beside each quiet tenant, in alternating rounds.
pub(super) fn beside_quiet_tenant(launcher: &Launcher, options: &IsolationOptions) -> Result<()> {
    let (mut cluster, _) = launcher.start_with_redis(3, "")?;
    workload::fill(&mut cluster, KEYS)?;
    let mut rows = Vec::new();
    for (title, port, connections, template) in [
        ("REST puts, 64 clients", Port::Data, 64, cluster.template(Operation::Puts, KEYS)),
        ("SET, 64 clients", Port::Redis, 64, sets(&cluster.token, 1, KEYS)),
        ("SET, 16 pipelines of 32", Port::Redis, 16, sets(&cluster.token, 32, KEYS)),
    ] {
        let templates = vec![template; connections];
        let measure = |cluster: &mut Cluster| rate(cluster, port, &templates, options);
        let neighbours = [(QuietTenant::READER, 0.9), (QuietTenant::WRITER, 0.7)];
        let mut results = neighbours.map(|(quiet, target)| (quiet, target, Vec::new(), Latencies::default()));
        for _ in 0..options.rounds {
            thread::sleep(INACTIVE_AFTER - WARM_UP);
            let alone = measure(&mut cluster)?;
            for (quiet, _, rounds, all) in &mut results {
                let (beside, latencies) = quiet.beside(&mut cluster, measure)?;
                rounds.push((beside, alone));
                all.merge(&latencies);
            }
        }
        for (quiet, target, rounds, latencies) in results {
            let [p50, p99] = [0.5, 0.99].map(|quantile| latencies.quantile_ms(quantile));
            let load = format!("{title}, beside {} (its p50 {p50:.1} ms, p99 {p99:.1} ms)", quiet.title);
            rows.push(row(&load, "alone", target, &rounds));
        }
    }
    print!("{}", target::table(rows));
    Ok(())
}

/// The tenant of rank `n` has `100 / n` clients, so the rates follow Zipf's law unless the members favour a tenant.
pub(super) fn many_tenants(launcher: &Launcher, options: &IsolationOptions) -> Result<()> {
    let names: Vec<_> = (1..=TENANTS).map(|rank| format!("rank-{rank}")).collect();
    let yaml: String = names.iter().map(|name| TenantKind::Store.to_yaml(name)).collect();
    let (mut cluster, group) = launcher.start_with_redis(3, &yaml)?;
    let mut puts = Vec::new();
    let mut commands = Vec::new();
    for (name, rank) in names.iter().zip(1..) {
        let token = &kvfleet::wait_for_limit(&mut cluster, &group, name, "\"requestsPerSecond\":1000000")?;
        let put = Template::kvfleet(Operation::Puts, &TenantAuth { name, token }, KEYS / TENANTS);
        puts.extend(vec![put; TENANTS / rank]);
        commands.extend(vec![sets(token, 1, KEYS / TENANTS); TENANTS / rank]);
    }
    let mut rows = Vec::new();
    for (title, port, many, one) in [
        ("REST puts", Port::Data, puts, cluster.template(Operation::Puts, KEYS)),
        ("SET", Port::Redis, commands, sets(&cluster.token, 1, KEYS)),
    ] {
        let one = vec![one; many.len()];
        let mut rounds = Vec::new();
        for _ in 0..options.rounds {
            thread::sleep(INACTIVE_AFTER - WARM_UP);
            let alone = rate(&mut cluster, port, &one, options)?;
            rounds.push((rate(&mut cluster, port, &many, options)?, alone));
        }
        let load = format!("{title}, {} clients of {TENANTS} tenants", many.len());
        rows.push(row(&load, "one tenant", 0.8, &rounds));
    }
    print!("{}", target::table(rows));
    Ok(())
}

fn sets(token: &str, commands: usize, keys: usize) -> Template {
    Template::redis_sets(commands, keys).with_password(token)
}

/// Returns the requests per second of one client for each template.
fn rate(cluster: &mut Cluster, port: Port, templates: &[Template], options: &IsolationOptions) -> Result<f64> {
    cluster.refresh_leader()?;
    let duration = Duration::from_secs(options.seconds);
    let load = Load {
        address: cluster.leader_address(port),
        template: cluster.template(Operation::Puts, 1),
        connections: templates.len(),
        threads: 2,
        mode: LoadMode::Timed {
            warm_up: WARM_UP,
            duration,
        },
    };
    let callers = Callers {
        templates: templates.into(),
        ..Callers::default()
    };
    let stats = load::run_checked(&load, &callers)?;
    Ok(stats.measured as f64 / duration.as_secs_f64())
}

fn row(load: &str, baseline: &str, target: f64, rounds: &[(f64, f64)]) -> Row {
    let comparison = Comparison {
        load,
        baseline,
        metric: "requests/s",
        target: Some(Target::AtLeast(target)),
    };
    comparison.row_of_medians(rounds)
}
