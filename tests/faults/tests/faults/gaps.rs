//! Measures the gap in acknowledged writes during a failover.

use std::{io::ErrorKind, time::Duration};

use anyhow::{Context, Result, ensure};
use kvfleet_faults::{
    fault_cluster::{Disks, FaultCluster, FaultSpec, TENANT},
    harness,
    history::{Load, OpMix, OpResult, Recorder, Workload},
    rng::{self, SeededRng},
    time_limit,
};
use kvfleet_harness::{cases, cluster::Port, wait};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

/// Timeout for the other members to take over, and for a process to detect that its disk hangs.
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LeaderFailure {
    /// SIGKILL.
    Killed,
    /// SIGTERM, after which the leader transfers leadership.
    Terminated,
    /// The leader's disk hangs until after the failover.
    DiskFrozen,
}

struct FailoverStats {
    /// Longest time without an acknowledged write.
    gap: Duration,
    /// Highest latency of any request, successful or not.
    slowest: Duration,
}

#[test]
fn writes_resume_after_the_leader_is_killed() {
    measure(LeaderFailure::Killed, Duration::from_millis(600));
}

#[test]
fn a_terminated_leader_transfers_leadership_and_writes_resume() {
    measure(LeaderFailure::Terminated, Duration::from_millis(100));
}

#[test]
fn a_leader_whose_disk_freezes_exits_and_writes_resume() {
    measure(LeaderFailure::DiskFrozen, Duration::from_secs(5));
}

/// Runs failovers. `limit` is the benchmark limit for the 99th percentile of their largest gaps.
fn measure(failure: LeaderFailure, limit: Duration) {
    let runs: usize = cases::count(1, 3);
    let seed = rng::seed();
    println!("{failure:?}: KVFLEET_SEED={seed}");
    let disks = if failure == LeaderFailure::DiskFrozen {
        Disks::Volumes
    } else {
        Disks::Shared
    };
    let spec = FaultSpec {
        arguments: vec!["--disk-timeout=3s".to_owned(), "--redis-listen=0.0.0.0:6379".to_owned()],
        ..FaultSpec::three(disks)
    };
    harness::on_cluster(spec, async |cluster| {
        let rng = SeededRng::new(seed);
        let recorder = Recorder::default();
        let mut results = Vec::new();
        for number in 0..runs as u64 {
            results.push(run_failover(cluster, failure, &rng.fork(number), &recorder).await?);
        }
        let percentile = |mut values: Vec<Duration>, percent: usize| {
            values.sort_unstable();
            values[(values.len() * percent).div_ceil(100).clamp(1, values.len()) - 1]
        };
        let format_ms = |values: &[Duration], percent| format!("{} ms", percentile(values.to_vec(), percent).as_millis());
        let largest_gaps: Vec<Duration> = results.iter().map(|stats| stats.gap).collect();
        let slowest: Vec<Duration> = results.iter().map(|stats| stats.slowest).collect();
        println!(
            "{failure:?}, {runs} runs: largest gap between acknowledged writes p50 {} max {}; slowest response p50 {} max {}",
            format_ms(&largest_gaps, 50),
            format_ms(&largest_gaps, 100),
            format_ms(&slowest, 50),
            format_ms(&slowest, 100),
        );
        harness::verify(cluster, "gap-", &recorder, &format!("{failure:?}")).await;
        time_limit::check(&format!("{failure:?}: p99 of the largest gap"), percentile(largest_gaps, 99), limit);
        Ok(())
    });
}

async fn run_failover(cluster: &mut FaultCluster, failure: LeaderFailure, rng: &SeededRng, recorder: &Recorder) -> Result<FailoverStats> {
    let started = recorder.now();
    let prefix = format!("gap-{started}");
    // The leader has writers too, because their requests are the ones in flight when it fails. No request may reach this timeout.
    let workload = Workload {
        mix: OpMix::WRITES,
        timeout: Duration::from_secs(20),
        ..Workload::mixed(&prefix)
    };
    let mut load = Load::start(cluster, &workload, rng, recorder)?;
    load.wait_for(300).await?;
    let leader = cluster.leader().await?;
    let subscriber = match failure {
        LeaderFailure::DiskFrozen => Some(subscribe(cluster, leader).await?),
        _ => None,
    };
    let failed_at = recorder.now();
    match failure {
        LeaderFailure::Killed => cluster.member(leader).kill()?,
        LeaderFailure::Terminated => cluster.member(leader).signal("TERM")?,
        LeaderFailure::DiskFrozen => cluster.volumes[leader].freeze()?,
    }
    // Wait until there is a new leader and the other two members accept writes. The timeout applies to each write, so it sets no rate.
    let others: Vec<usize> = (0..cluster.size()).filter(|number| *number != leader).collect();
    let mut acknowledged = 0;
    while acknowledged <= 200 {
        acknowledged = wait::until(TIMEOUT, async || {
            let count = recorder.written_since(failed_at + 50_000_000, &others);
            ensure!(count > acknowledged, "{failure:?}: only {count} writes through the others");
            Ok(count)
        })
        .await?;
    }
    cluster.wait_for_new_leader(leader, TIMEOUT).await?;
    let recovered_at = recorder.now();
    match failure {
        LeaderFailure::Killed => {}
        LeaderFailure::Terminated => {
            let status = cluster.member(leader).wait_for_exit()?;
            ensure!(status.success(), "after SIGTERM the leader exited with {status}");
            let log = cluster.member(leader).log();
            ensure!(log.contains("leadership handed over"), "no leadership transfer in the log:\n{log}");
        }
        LeaderFailure::DiskFrozen => {
            // The process can only exit once the disk is thawed, because its threads are blocked in the kernel until then.
            wait::until(TIMEOUT, async || {
                let log = cluster.member(leader).log();
                ensure!(log.contains("the disk hangs"), "the leader has not detected its hung disk");
                Ok(())
            })
            .await?;
            ensure_sockets_closed(cluster, leader, subscriber.context("no subscriber")?).await?;
            cluster.volumes[leader].thaw()?;
            let status = cluster.member(leader).wait_for_exit()?;
            ensure!(!status.success(), "a process with a hung disk exited with {status}");
        }
    }
    load.stop().await?;
    cluster.start_member(leader)?;
    cluster.wait_all_ready().await?;

    let mut run = recorder.history().records;
    run.retain(|record| record.invoked >= started && record.invoked <= recovered_at);
    let acknowledged = run
        .iter()
        .filter(|record| matches!(record.result, OpResult::Written { .. }) && record.completed <= recovered_at);
    let mut acknowledged: Vec<u64> = acknowledged.map(|record| record.completed).collect();
    acknowledged.sort_unstable();
    let gap = acknowledged.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or(u64::MAX);
    let slowest = run.iter().map(|record| record.completed - record.invoked).max().unwrap_or(0);
    ensure!(Duration::from_nanos(slowest) < workload.timeout, "{failure:?}: a request timed out");
    Ok(FailoverStats {
        gap: Duration::from_nanos(gap),
        slowest: Duration::from_nanos(slowest),
    })
}

/// Opens a Redis connection that would wait indefinitely for a silent member.
async fn subscribe(cluster: &FaultCluster, member: usize) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(cluster.address(member, Port::Redis)).await?;
    let commands = format!("AUTH {}\r\nSUBSCRIBE news\r\n", cluster.group.token(TENANT)?);
    stream.write_all(commands.as_bytes()).await?;
    let mut replies = [0; 7];
    timeout(TIMEOUT, stream.read_exact(&mut replies)).await??;
    ensure!(&replies == b"+OK\r\n*3", "{}", replies.escape_ascii());
    Ok(stream)
}

/// Checks that a process which cannot exit has closed its connections and all its ports.
async fn ensure_sockets_closed(cluster: &FaultCluster, member: usize, mut subscriber: TcpStream) -> Result<()> {
    let mut rest = Vec::new();
    // A reset also ends the connection.
    let _ = timeout(TIMEOUT, subscriber.read_to_end(&mut rest))
        .await
        .context("the subscriber's connection is still open")?;
    for port in [Port::Data, Port::Health, Port::Metrics, Port::Admin, Port::Peer, Port::Redis] {
        let connected = TcpStream::connect(cluster.address(member, port)).await;
        let is_refused = connected.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused);
        ensure!(is_refused, "the {port:?} port is still open");
    }
    Ok(())
}
