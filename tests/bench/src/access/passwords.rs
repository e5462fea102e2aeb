//! Compares requests with a grant's password to those with the tenant's own token, on both ports.

use std::{io::Write, time::Duration};

use anyhow::Result;
use kvfleet_harness::cluster::Port;
use tempfile::NamedTempFile;

use super::measure::{CONNECTIONS, KEYS, call, compare_rates, load_of};
use crate::{
    cluster::{Cluster, poll_until},
    kvfleet,
    load::{self, Callers, Load, LoadMode},
    request::{Operation, Template, TenantAuth},
};

const TENANT: &str = "shop";
const PASSWORD: &str = "shop_5f0c9a7e31b84d26c8e1a3f7b9d04e62";

/// Returns the tenant's entry in the tenants file, and the file with its password, which the members read when they start.
pub(super) fn tenant() -> Result<(String, NamedTempFile)> {
    let mut file = NamedTempFile::new()?;
    file.write_all(PASSWORD.as_bytes())?;
    let grant = serde_json::json!({"name": "app", "passwordFrom": {"file": file.path()}, "rules": [{"scopes": ["read", "write"]}]});
    Ok((format!("- {{name: {TENANT}, grants: [{grant}]}}\n"), file))
}

pub(super) fn run(cluster: &mut Cluster, rounds: usize) -> Result<()> {
    let rest = cluster.address;
    let redis = cluster.leader_address(Port::Redis);
    poll_until("kvfleet accepts the password", &mut cluster.members, || {
        call(rest.port(), "GET /api/v1/whoami", PASSWORD, "").ok()
    })?;
    let token = kvfleet::token(cluster, TENANT)?;
    let over_rest = |operation, token: &str| Template::kvfleet(operation, &TenantAuth { name: TENANT, token }, KEYS);
    let fill = Load {
        template: over_rest(Operation::Puts, &token),
        mode: LoadMode::EachKey,
        ..load_of(cluster, Operation::Puts, CONNECTIONS, Duration::ZERO)
    };
    load::run_checked(&fill, &Callers::default())?;
    let compare = |label: &str, address, template: &dyn Fn(&str) -> Template| {
        cluster.wait_idle()?;
        let run = |token, duration| {
            let load = Load {
                address,
                template: template(token),
                ..load_of(cluster, Operation::Gets, CONNECTIONS, duration)
            };
            load::run_checked(&load, &Callers::default())
        };
        let label = format!("a password relative to the own token, {label}");
        compare_rates(
            &label,
            rounds,
            |duration| run(token.as_str(), duration),
            |duration| run(PASSWORD, duration),
        )
    };
    for operation in [Operation::Any, Operation::Gets, Operation::Puts] {
        compare(&format!("{operation:?}"), rest, &|token| over_rest(operation, token))?;
    }
    let set = Template::redis_sets(1, KEYS);
    for (label, template) in [("Redis GET", Template::redis(Operation::Gets, KEYS)), ("Redis SET", set)] {
        compare(label, redis, &|token| template.clone().with_password(token))?;
    }
    Ok(())
}
