//! Measures reads with many issued tokens, and the time until every member rejects a revoked one.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use serde_json::Value;

use super::{AdminTenant, KEYS, call, compare_rates, measure};
use crate::{
    cluster::Cluster,
    load::{Callers, Load, LoadMode},
    request::{Operation, Template, TenantAuth},
    workload::median,
};

const TOKENS_PER_TENANT: usize = 1_000;
const CONNECTIONS: usize = 64;
const REVOCATIONS: usize = 100;
const TIMEOUT: Duration = Duration::from_secs(30);

/// Creates a token that may read and write the benchmark's keys, and returns its id and its text. Waits out the rate limit.
fn create(port: u16, tenant: &AdminTenant) -> Result<(String, String)> {
    let request = format!("POST /api/v1/tenants/{}/tokens", tenant.name);
    let started = Instant::now();
    loop {
        match call(
            port,
            &request,
            &tenant.admin,
            r#"{"name":"bench","rules":[{"scopes":["read","write"],"prefix":"k"}]}"#,
        ) {
            Ok(created) => {
                let field = |name| {
                    created
                        .get(name)
                        .and_then(Value::as_str)
                        .map(str::to_owned)
                        .context("an incomplete token")
                };
                return Ok((field("id")?, field("token")?));
            }
            Err(error) if error.to_string().starts_with("429") && started.elapsed() < TIMEOUT => thread::sleep(Duration::from_millis(50)),
            Err(error) => return Err(error),
        }
    }
}

/// Each connection cycles through its share of the tokens. The baseline sends the same requests with the tenants' own tokens.
pub(super) fn reads(cluster: &Cluster, tenants: &[AdminTenant], rounds: usize) -> Result<()> {
    let ports = cluster.data_ports.clone();
    let create_all = |tenant| -> Result<Vec<_>> {
        let ports = ports.iter().cycle().take(TOKENS_PER_TENANT);
        ports.map(|port| Ok((tenant, create(*port, tenant)?.1))).collect()
    };
    let tokens = thread::scope(|scope| {
        let workers: Vec<_> = tenants.iter().map(|tenant| scope.spawn(move || create_all(tenant))).collect();
        let created = workers
            .into_iter()
            .map(|worker| worker.join().map_err(|_| anyhow!("a thread panicked"))?);
        created.collect::<Result<Vec<_>>>()
    })?
    .concat();
    for AdminTenant { name, own, .. } in tenants {
        let fill = Load {
            address: cluster.address,
            template: Template::kvfleet(Operation::Puts, &TenantAuth { name, token: own }, KEYS),
            connections: CONNECTIONS,
            threads: 1,
            mode: LoadMode::EachKey,
        };
        measure(&fill, &Callers::default())?;
    }
    cluster.wait_idle()?;
    for operation in [Operation::Any, Operation::Gets] {
        let callers = |pick: for<'t> fn(&'t AdminTenant, &'t str) -> &'t str| {
            let template = |connection| {
                let share = tokens.iter().skip(connection).step_by(CONNECTIONS);
                let auths = share.map(|(tenant, issued)| TenantAuth {
                    name: &tenant.name,
                    token: pick(tenant, issued),
                });
                Template::cycling(operation, &auths.collect::<Vec<_>>(), KEYS)
            };
            Callers {
                templates: (0..CONNECTIONS).filter_map(template).collect(),
                ..Callers::default()
            }
        };
        let own = callers(|tenant, _| &tenant.own);
        let issued = callers(|_, issued| issued);
        // The first use of a token verifies its signature and reads its row.
        measure(&super::load_of(cluster, operation, CONNECTIONS, Duration::from_secs(3)), &issued)?;
        compare_rates("10,000 tokens relative to own tokens", cluster, operation, &own, &issued, rounds)?;
    }
    Ok(())
}

/// Measures from sending the revocation until local reads with the token fail on every member.
pub(super) fn revocation(cluster: &Cluster, tenants: &[AdminTenant]) -> Result<()> {
    let ports = cluster.data_ports.clone();
    let mut delays = Vec::new();
    for tenant in tenants.iter().cycle().take(REVOCATIONS) {
        let (id, token) = create(cluster.address.port(), tenant)?;
        let base = format!("/api/v1/tenants/{}", tenant.name);
        let is_accepted = |port: u16| match call(port, &format!("GET {base}/usage?consistency=any"), &token, "") {
            Ok(_) => Ok(true),
            Err(error) if error.to_string().starts_with("401") => Ok(false),
            Err(error) => bail!(error),
        };
        for port in &ports {
            ensure!(is_accepted(*port)?, "a new token is rejected");
        }
        let started = Instant::now();
        call(cluster.address.port(), &format!("DELETE {base}/tokens/{id}"), &tenant.admin, "")?;
        for port in &ports {
            while is_accepted(*port)? {
                ensure!(started.elapsed() < TIMEOUT, "a revoked token is still accepted");
            }
        }
        delays.push(started.elapsed().as_secs_f64() * 1e3);
    }
    let longest = delays.iter().copied().fold(0.0, f64::max);
    println!(
        "revocation on all members, {REVOCATIONS} times: median {:.1} ms, longest {longest:.1} ms",
        median(delays)
    );
    Ok(())
}
