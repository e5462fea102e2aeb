//! `make bench-migration`: time and peak memory of the startup migration from release 0.1.0, on one member that was killed.

use std::{
    fs,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use kvfleet_local_cluster::{group::GroupConfig, ports, process::Process};

use super::{
    cluster::{TempDir, poll_until, send_request},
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
    let directory = TempDir::new(&options.directory, "migration")?;
    let root = directory.path();
    let group = GroupConfig::new(&options.old, root, "- {name: acme, quota: {storage: 100Gi, keys: 100000000}}\n")?;
    let port = ports::find_free(5)?;
    let start = |binary: &Path, log: &str| {
        let mut command = Command::new(binary);
        command.args(group.arguments("a", &root.join("a"), &format!("a=127.0.0.1:{}", port + 4)));
        command.args(ports::listen_arguments(port));
        Process::start(&mut command, &root.join(log))
    };

    let mut old = [start(&options.old, "old.log")?];
    let token = poll_until("0.1.0 writes a token", &mut old, || group.token("acme").ok())?;
    let tenant = TenantAuth {
        name: "acme",
        token: &token,
    };
    let fill = Load {
        address: (Ipv4Addr::LOCALHOST, port).into(),
        template: Template::kvfleet(Operation::Puts, &tenant, options.records),
        connections: 64,
        threads: 1,
        mode: LoadMode::EachKey,
    };
    let (stats, (), ()) = load::run(&fill, || Ok(()))?;
    ensure!(stats.errors.is_empty(), "0.1.0 rejected writes: {:?}", stats.errors);
    drop(old);

    let started = Instant::now();
    let mut new = start(&options.new, "new.log")?;
    let log = || fs::read_to_string(root.join("new.log")).unwrap_or_default();
    wait_for(&mut new, || log().contains("the data is migrated"))?;
    let migrated = (started.elapsed(), peak_mebibytes(&new)?);
    let usage = format!("GET /api/v1/tenants/acme/usage HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer {token}\r\n\r\n");
    let mut body = String::new();
    wait_for(&mut new, || {
        body = String::from_utf8_lossy(&send_request(port, usage.as_bytes()).unwrap_or_default()).into_owned();
        !body.is_empty()
    })?;
    let serving = (started.elapsed(), peak_mebibytes(&new)?);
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

fn wait_for(process: &mut Process, mut condition: impl FnMut() -> bool) -> Result<()> {
    let started = Instant::now();
    while !condition() {
        let is_running = process.try_wait()?.is_none();
        ensure!(
            is_running && started.elapsed() < TIMEOUT,
            "the member did not start: {}",
            process.log_tail()
        );
        thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

fn peak_mebibytes(process: &Process) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{}/status", process.id()))?;
    let peak = status
        .lines()
        .find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next());
    Ok(peak.context("VmHWM")?.parse::<u64>()?.div_ceil(1024))
}
