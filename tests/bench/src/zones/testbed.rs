//! Starts one system with its records, and runs one load at a time on it.

use std::{
    net::SocketAddr,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, ensure};
use kvfleet_harness::{cluster::Port, process::Process, wait};

use super::{
    case::{Case, Interface},
    variant::Variant,
};
use crate::{
    cluster::{Cluster, System},
    kvfleet::{self, TenantKind},
    launcher::Launcher,
    load::{self, Callers, Load, LoadMode},
    request::{KEY_PLACEHOLDER, Operation, Template, TenantAuth, VALUE_PLACEHOLDER},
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

pub struct Testbed {
    cluster: Cluster,
    /// The address for clients of each member. For Redis, only that of the primary.
    addresses: Vec<SocketAddr>,
    /// Token of [`LEASE_TENANT`], which only kvfleet has.
    lease_token: Option<String>,
}

impl Testbed {
    pub fn kvfleet(launcher: &Launcher, variant: &Variant) -> Result<Testbed> {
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

        let addresses = cluster.data_ports.iter().map(|port| (cluster.address.ip(), *port).into()).collect();
        let testbed = Testbed {
            cluster,
            addresses,
            lease_token: Some(lease_token),
        };
        // A new cluster refuses Redis commands until it has raised its feature level.
        let address = kvfleet::leader_address(&testbed.cluster, Port::Redis);
        let set = testbed.template(Interface::Port, Case::Puts, Operation::Puts);
        wait::blocking(wait::TIMEOUT, || load::probe(address, set.clone()).then_some(())).context("the Redis port accepts no SET")?;

        testbed.fill(Interface::Rest, Case::Gets)?;
        testbed.fill(Interface::Rest, Case::LeaderGets)?;
        Ok(testbed)
    }

    pub fn etcd(launcher: &Launcher) -> Result<Testbed> {
        let cluster = launcher.start(System::Etcd, MEMBERS)?;
        let testbed = Testbed {
            addresses: cluster.data_ports.iter().map(|port| (cluster.address.ip(), *port).into()).collect(),
            cluster,
            lease_token: None,
        };
        testbed.fill(Interface::Etcd, Case::Gets)?;
        Ok(testbed)
    }

    pub fn redis(launcher: &Launcher) -> Result<Testbed> {
        let cluster = launcher.start(System::Redis, MEMBERS)?;
        Ok(Testbed {
            addresses: vec![cluster.address],
            cluster,
            lease_token: None,
        })
    }

    /// Writes the records that `case` reads.
    fn fill(&self, interface: Interface, case: Case) -> Result<()> {
        let load = Load {
            address: self.cluster.address,
            template: self.template(interface, case, Operation::Puts),
            connections: 64,
            threads: 2,
            mode: LoadMode::EachKey,
        };
        let (stats, ..) = load::run(&load, || Ok(()))?;
        ensure!(stats.errors.is_empty(), "failed puts before the first round: {:?}", stats.errors);
        Ok(())
    }

    /// Runs one load. Fails if any request fails.
    pub fn measure(&mut self, interface: Interface, case: Case, duration: Duration, relay: &Process) -> Result<Sample> {
        self.cluster.refresh_leader()?;
        let sample = thread::scope(|scope| {
            let puts = (case == Case::GetsBesidePuts).then(|| {
                let (load, mut callers) = self.load(interface, Case::Puts, duration);
                callers.rate = Some(BACKGROUND_RATE);
                scope.spawn(move || load::run_as(&load, &callers, || Ok(())))
            });
            let sample = self.sample(interface, case, duration, relay);

            if let Some(puts) = puts {
                let (stats, ..) = puts.join().map_err(|_| anyhow!("the thread of the puts panicked"))??;
                ensure!(stats.errors.is_empty(), "failed puts: {:?}", stats.errors);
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

        let offset = if interface == Interface::Port { Port::Redis as u16 } else { 0 };
        let members = self
            .addresses
            .iter()
            .filter(|address| !case.is_on_leader() || **address == load.address);
        let callers = Callers {
            addresses: members.map(|address| (address.ip(), address.port() + offset).into()).collect(),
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
        let mut template = match interface {
            Interface::Rest => return Template::kvfleet(operation, &TenantAuth { name, token }, KEYS),
            Interface::Etcd | Interface::Redis => return self.cluster.template(operation, KEYS),
            Interface::Port if operation.is_write() => Template::redis_pipelines(&[&[b"SET", KEY_PLACEHOLDER, VALUE_PLACEHOLDER]], 1, KEYS),
            Interface::Port => Template::redis(operation, KEYS),
        };
        template.password = Some(token.clone());
        template
    }
}
