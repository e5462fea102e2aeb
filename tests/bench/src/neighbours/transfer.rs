//! Exports a tenant to a file and imports it into another tenant of the same cluster. Measures throughput and memory growth.

use std::{
    fs::File,
    io::{self, Read, Seek, SeekFrom, Write},
    net::{SocketAddr, TcpStream},
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use kvfleet_harness::process::Process;

use super::NeighbourOptions;
use crate::{
    cluster::Cluster,
    kvfleet::{OTHER, token},
    load, workload,
};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Upper bound for the import's response, including its head.
const MAX_RESPONSE_BYTES: u64 = 64 << 10;

pub(super) fn run(cluster: &mut Cluster, options: &NeighbourOptions) -> Result<()> {
    workload::fill(cluster, options.records)?;
    cluster.wait_idle()?;
    let file = cluster.directory.path().join("export.ndjson");
    let acme = cluster.token.clone();
    let other = token(cluster, OTHER)?;
    let address = cluster.address;
    let connect = || TcpStream::connect(address).context("cannot connect to the leader");
    timed("export", options, &cluster.members, || export(address, &acme, &file))?;
    cluster.wait_idle()?;
    timed("import", options, &cluster.members, || {
        import(connect()?, &other, &file, options.records)
    })?;
    Ok(())
}

/// Runs `work`, and prints its duration and the peak memory growth of any member.
fn timed(label: &str, options: &NeighbourOptions, members: &[Process], work: impl FnOnce() -> Result<u64>) -> Result<()> {
    let resident = || -> Result<Vec<u64>> { members.iter().map(|member| Ok(member.usage()?.resident)).collect() };
    let before = resident()?;
    let started = Instant::now();
    let finished = AtomicBool::new(false);
    let (bytes, peak) = thread::scope(|scope| {
        let poller = scope.spawn(|| -> Result<u64> {
            let mut peak = 0;
            while !finished.load(Ordering::Relaxed) {
                let growth = resident()?
                    .into_iter()
                    .zip(&before)
                    .map(|(now, before)| now.saturating_sub(*before));
                peak = growth.max().unwrap_or_default().max(peak);
                thread::sleep(POLL_INTERVAL);
            }
            Ok(peak)
        });
        let result = work();
        finished.store(true, Ordering::Relaxed);
        let peak = poller.join().map_err(|_| anyhow::anyhow!("the memory poller panicked"))??;
        anyhow::Ok((result?, peak))
    })?;
    let seconds = started.elapsed().as_secs_f64();
    println!(
        "{label} of {} records: {seconds:.1} s, {:.0} records/s, {} MiB; peak memory growth of a member: {} MiB",
        options.records,
        options.records as f64 / seconds,
        bytes >> 20,
        peak >> 20
    );
    Ok(())
}

fn export(address: SocketAddr, token: &str, file: &Path) -> Result<u64> {
    // reqwest needs a provider even without TLS.
    let _ = kvfleet_identity::crypto_provider().install_default();
    let client = reqwest::Client::builder().no_proxy().build()?;
    let request = client.get(format!("http://{address}/api/v1/tenants/acme/export"));
    let mut lines = File::options().create(true).truncate(true).read(true).write(true).open(file)?;
    load::runtime()?.block_on(async {
        let mut response = request.bearer_auth(token).send().await?.error_for_status()?;
        while let Some(chunk) = response.chunk().await? {
            lines.write_all(&chunk)?;
        }
        anyhow::Ok(())
    })?;

    let bytes = lines.stream_position()?;
    let mut last = String::new();
    lines.seek(SeekFrom::End(-i64::try_from(bytes.min(200))?))?;
    lines.read_to_string(&mut last)?;
    ensure!(last.contains("\"end\":true"), "the export is truncated: …{last}");
    Ok(bytes)
}

pub(crate) fn import(mut stream: TcpStream, token: &str, file: &Path, records: usize) -> Result<u64> {
    let mut lines = File::open(file)?;
    let bytes = lines.metadata()?.len();
    write!(
        stream,
        "POST /api/v1/tenants/{OTHER}/import HTTP/1.0\r\nHost: 127.0.0.1\r\nAuthorization: Bearer {token}\r\n\
         Content-Type: application/x-ndjson\r\nContent-Length: {bytes}\r\n\r\n"
    )?;
    // A member that rejects the import stops reading. The reason is in its response.
    let sent = io::copy(&mut lines, &mut stream);
    let mut response = String::new();
    stream.take(MAX_RESPONSE_BYTES).read_to_string(&mut response)?;
    ensure!(response.contains(&format!("\"imported\":{records},")), "{sent:?}: {response}");
    Ok(bytes)
}
