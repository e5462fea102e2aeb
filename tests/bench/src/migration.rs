//! `kvbench migration`: time and peak memory of the startup migration from release 0.1.0, on one member that was killed.

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use kvfleet_harness::{
    cluster::{Binary, Cluster, Member, Port},
    wait,
};

use super::{
    cluster::temp_dir,
    kvfleet,
    load::{self, Load, LoadMode},
    request::{Operation, Template, TenantAuth, VALUE_BYTES},
};

const TARGET_TIME: Duration = Duration::from_secs(60);
const TARGET_MEBIBYTES: u64 = 256;
/// Maximum wait for the migration, and then for the first response.
const TIMEOUT: Duration = Duration::from_secs(600);

#[derive(clap::Args)]
pub struct MigrationOptions {
    /// The `kvnode` binary of release 0.1.0.
    old: PathBuf,
    /// The `kvnode` binary that performs the migration.
    new: PathBuf,
    /// Number of records to migrate.
    #[arg(long, default_value_t = 1_000_000)]
    records: usize,
    /// Directory on the disk under test.
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    directory: PathBuf,
}

/// Fills a 0.1.0 member, kills it, measures the startup of the new binary and prints the result.
///
/// # Errors
/// Fails if a record is missing afterwards, or if the time or memory target is missed.
pub fn run(options: &MigrationOptions) -> Result<()> {
    let new = Binary::from_path(&options.new)?;
    let mut cluster = Cluster::builder(1)
        .binary(Binary::from_path(&options.old)?)
        .directory(temp_dir(&options.directory, "migration")?)
        .tenants("- {name: acme, quota: {storage: 100Gi, keys: 100000000}}\n")
        .disk_reserve(None)
        .start()?;
    let token = wait::blocking(wait::TIMEOUT, || cluster.group.token("acme").ok()).context("0.1.0 writes no token")?;
    let tenant = TenantAuth {
        name: "acme",
        token: &token,
    };
    let fill = Load {
        address: cluster.address(0, Port::Data),
        template: Template::kvfleet(Operation::Puts, &tenant, options.records),
        connections: 64,
        threads: 1,
        mode: LoadMode::EachKey,
    };
    let (stats, (), ()) = load::run(&fill, || Ok(()))?;
    ensure!(stats.errors.is_empty(), "0.1.0 rejected writes: {:?}", stats.errors);
    cluster.member(0).kill()?;
    cluster.member(0).binary = new;

    let started = Instant::now();
    cluster.start_member(0)?;
    let member = cluster.member(0);
    wait_for(member, |member| member.log().find("the data is migrated"))?;
    let migrated = (started.elapsed(), peak_mebibytes(member)?);
    let body = wait_for(member, |_| kvfleet::usage(fill.address.port(), "acme", &token, "linearizable").ok())?;
    let serving = (started.elapsed(), peak_mebibytes(member)?);
    ensure!(
        body.contains(&format!("\"keys\":{{\"used\":{},", options.records)),
        "records are missing: {body}"
    );

    println!("{} records of {VALUE_BYTES} bytes", options.records);
    println!("migrated after {:.1?}, peak RSS {} MiB", migrated.0, migrated.1);
    println!("serving  after {:.1?}, peak RSS {} MiB", serving.0, serving.1);
    ensure!(
        serving.0 <= TARGET_TIME && serving.1 <= TARGET_MEBIBYTES,
        "the target is {TARGET_TIME:?} and {TARGET_MEBIBYTES} MiB"
    );
    Ok(())
}

fn wait_for<T>(member: &mut Member, poll: impl Fn(&Member) -> Option<T>) -> Result<T> {
    let result = wait::blocking(TIMEOUT, || member.ensure_running().map(|()| poll(member)).transpose());
    result.with_context(|| format!("the member did not start: {}", member.log_tail()))?
}

fn peak_mebibytes(member: &mut Member) -> Result<u64> {
    Ok(member.process()?.usage()?.peak_resident.div_ceil(1 << 20))
}
