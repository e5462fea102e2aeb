//! Starts one system with its records, and runs one load at a time on it.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow, ensure};
use kvfleet_harness::{cluster::Port, process::Process};

use super::{
    case::{Case, Interface},
    variant::Variant,
};
use crate::{
    cluster::{Cluster, System},
    kvfleet::{self, TenantKind},
    launcher::Launcher,
    load::{self, Callers, Load, LoadMode},
    request::{Operation, Template, TenantAuth},
    workload,
};

const MEMBERS: usize = 3;
const KEYS: usize = 2_000;
/// The tenant with `consistency: leader`.
const LEASE_TENANT: &str = "lease";
/// Puts per second beside the gets of [`Case::GetsBesidePuts`].
const BACKGROUND_RATE: f64 = 500.0;

/// The result of one load in one round.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    pub rate: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    /// Busy CPUs: of all members together, and of the relay.
    pub members_cpu: f64,
    pub relay_cpu: f64,
}

pub struct Subject {
    cluster: Cluster,
    /// Token of [`LEASE_TENANT`], which only kvfleet has.
    lease_token: Option<String>,
}

impl Subject {
    pub fn kvfleet(launcher: &Launcher, variant: &Variant) -> Result<Subject> {
        let launcher = Launcher {
            kvnode: variant.kvnode.clone().or_else(|| launcher.kvnode.clone()),
            ..launcher.clone()
        };
        let lease_tenant = TenantKind::Store.to_yaml(LEASE_TENANT) + "  consistency: leader\n";
        let mut local = launcher.build_kvfleet(MEMBERS, TenantKind::Store, &lease_tenant)?;
        for member in &mut local.members {
            member.env.extend(variant.env.iter().cloned());
        }
        let (mut cluster, group) = kvfleet::start_with_redis(local)?;
        let lease_token = kvfleet::wait_for_limit(&mut cluster, &group, LEASE_TENANT, "\"consistency\":\"leader\"")?;

        let subject = Subject {
            cluster,
            lease_token: Some(lease_token),
        };
        subject.fill(Case::Gets)?;
        subject.fill(Case::LeaderGets)?;
        Ok(subject)
    }

    pub fn etcd(launcher: &Launcher) -> Result<Subject> {
        let mut cluster = launcher.start(System::Etcd, MEMBERS)?;
        workload::fill(&mut cluster, KEYS)?;
        Ok(Subject {
            cluster,
            lease_token: None,
        })
    }

    pub fn redis(launcher: &Launcher) -> Result<Subject> {
        let cluster = launcher.start(System::Redis, MEMBERS)?;
        Ok(Subject {
            cluster,
            lease_token: None,
        })
    }

    /// Writes the records that `case` reads.
    fn fill(&self, case: Case) -> Result<()> {
        let load = Load {
            address: self.cluster.address,
            template: self.template(Interface::Rest, case, Operation::Puts),
            connections: 64,
            threads: 2,
            mode: LoadMode::EachKey,
        };
        load::run_checked(&load, &Callers::default()).map(drop)
    }

    /// Runs one load. Fails if any request fails.
    pub fn measure(&mut self, interface: Interface, case: Case, duration: Duration, relay: &Process) -> Result<Sample> {
        self.cluster.refresh_leader()?;
        let sample = thread::scope(|scope| {
            let puts = (case == Case::GetsBesidePuts).then(|| {
                let (load, mut callers) = self.load(interface, Case::Puts, duration);
                callers.rate = Some(BACKGROUND_RATE);
                scope.spawn(move || load::run_checked(&load, &callers))
            });
            let sample = self.sample(interface, case, duration, relay);

            if let Some(puts) = puts {
                puts.join().map_err(|_| anyhow!("the thread of the puts panicked"))??;
            }
            sample
        })?;

        // The paced loads leave too little background work to outlast the next warm-up.
        if case.rate().is_none() {
            self.cluster.wait_idle_for(Duration::from_secs(2))?;
        }
        Ok(sample)
    }

    fn sample(&self, interface: Interface, case: Case, duration: Duration, relay: &Process) -> Result<Sample> {
        let (load, callers) = self.load(interface, case, duration);
        let cpu_times = || {
            let members: f64 = self.cluster.usage()?.iter().map(|usage| usage.cpu).sum();
            Ok((members, relay.usage()?.cpu, Instant::now()))
        };
        let (stats, before, after) = load::run_as(&load, &callers, cpu_times)?;
        ensure!(stats.errors.is_empty(), "failed requests: {:?}", stats.errors);

        let elapsed = (after.2 - before.2).as_secs_f64();
        Ok(Sample {
            rate: stats.measured as f64 / duration.as_secs_f64(),
            p50_ms: stats.latencies.quantile_ms(0.5),
            p99_ms: stats.latencies.quantile_ms(0.99),
            members_cpu: (after.0 - before.0) / elapsed,
            relay_cpu: (after.1 - before.1) / elapsed,
        })
    }

    fn load(&self, interface: Interface, case: Case, duration: Duration) -> (Load, Callers) {
        let load = Load {
            address: self.cluster.address,
            template: self.template(interface, case, case.operation()),
            connections: case.clients(),
            threads: 1,
            mode: LoadMode::Timed {
                warm_up: duration / 5,
                duration,
            },
        };

        let port = if interface == Interface::Port { Port::Redis } else { Port::Data };
        // Redis has only the address of its primary.
        let addresses = if case.is_on_leader() || interface == Interface::Redis {
            vec![self.cluster.leader_address(port)]
        } else {
            self.cluster.member_addresses(port).collect()
        };
        let callers = Callers {
            addresses: addresses.into(),
            rate: case.rate(),
            ..Callers::default()
        };
        (load, callers)
    }

    /// Returns the request of `operation` for the tenant that `case` uses.
    fn template(&self, interface: Interface, case: Case, operation: Operation) -> Template {
        let (name, token) = match &self.lease_token {
            Some(token) if case == Case::LeaderGets => (LEASE_TENANT, token),
            _ => ("acme", &self.cluster.token),
        };
        match interface {
            Interface::Rest => Template::kvfleet(operation, &TenantAuth { name, token }, KEYS),
            Interface::Etcd | Interface::Redis => self.cluster.template(operation, KEYS),
            Interface::Port if operation.is_write() => Template::redis_sets(1, KEYS).with_password(token),
            Interface::Port => Template::redis(operation, KEYS).with_password(token),
        }
    }
}
