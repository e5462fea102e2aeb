//! Floods every port of every member with more idle connections than it accepts, while clients read and write.

use std::{
    collections::VecDeque,
    net::{Ipv4Addr, SocketAddr},
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use kvfleet_faults::{
    fault_cluster::{Disks, FaultSpec},
    harness,
    history::{Load, Recorder, Workload},
    rng::{self, SeededRng},
};
use kvfleet_harness::{cases, http, wait};

/// Metric label, port and number of flood connections. Each number exceeds the port's limit when the member may open [`MAX_OPEN_FILES`]
/// files.
const PORTS: [(&str, u16, usize); 5] = [
    ("data", 8080, 400),
    ("health", 8081, 60),
    ("metrics", 9090, 60),
    ("admin", 9443, 60),
    ("peer", 7400, 60),
];
const MAX_OPEN_FILES: u32 = 512;
/// The metrics port has about 20 slots. It sheds a scrape if that many connections arrive before the request is read, as on a busy machine.
const MAX_FAILED_SCRAPES: usize = 2;

/// Threads that keep opening idle connections and closing the oldest ones.
struct Flood {
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<usize>>,
}

impl Flood {
    fn start(members: &[Ipv4Addr]) -> Flood {
        let stop = Arc::new(AtomicBool::new(false));
        let ports = members
            .iter()
            .flat_map(|member| PORTS.map(|(_, port, count)| (SocketAddr::from((*member, port)), count)));
        let threads = ports.map(|(address, count)| {
            let stop = Arc::clone(&stop);
            std::thread::spawn(move || churn(address, count, &stop))
        });
        let threads = threads.collect();
        Flood { stop, threads }
    }

    /// Stops the flood and returns the total number of connections opened.
    fn stop(&mut self) -> usize {
        self.stop.store(true, Ordering::Relaxed);
        self.threads.drain(..).map(|thread| thread.join().unwrap()).sum()
    }
}

/// Later tests reuse the addresses, so the flood must also end if this test fails.
impl Drop for Flood {
    fn drop(&mut self) {
        self.stop();
    }
}

fn churn(address: SocketAddr, count: usize, stop: &AtomicBool) -> usize {
    let mut connections = VecDeque::new();
    let mut opened = 0;
    while !stop.load(Ordering::Relaxed) {
        if let Ok(connection) = std::net::TcpStream::connect_timeout(&address, Duration::from_secs(1)) {
            connections.push_back(connection);
            opened += 1;
        }
        if connections.len() > count {
            connections.pop_front();
            // Leave CPU time for the members and the clients.
            std::thread::sleep(Duration::from_millis(10));
        }
    }
    opened
}

/// Returns the number of connections that a member has shed on a port.
fn shed_count(member: Ipv4Addr, port: &str) -> Result<u64> {
    let text = http::get((member, 9090).into(), "/metrics")?;
    let name = format!("kvfleet_connections_shed_total{{port=\"{port}\"}} ");
    let (_, rest) = text.split_once(&name).with_context(|| format!("no {name} in {text}"))?;
    Ok(rest.lines().next().unwrap_or_default().parse()?)
}

#[test]
fn connection_flood_kills_no_member_and_loses_no_write() {
    // Each flood connection uses a file descriptor of this process.
    let pid = std::process::id().to_string();
    let raised = Command::new("prlimit").args(["--pid", &pid, "--nofile=16384:"]).status().unwrap();
    assert!(raised.success(), "prlimit (util-linux) failed");
    let seed = rng::seed();
    println!("KVFLEET_SEED={seed}");
    let spec = FaultSpec {
        max_open_files: Some(MAX_OPEN_FILES),
        ..FaultSpec::three(Disks::Shared)
    };
    harness::on_cluster_exclusive(spec, async |cluster| {
        let recorder = Recorder::default();
        let prefix = format!("flood-{seed}");
        let workload = Workload {
            timeout: Duration::from_secs(5),
            ..Workload::mixed(&prefix)
        };
        let mut load = Load::start(cluster, &workload, &SeededRng::new(seed), &recorder)?;
        load.wait_for(100).await?;
        let addresses = [0, 1, 2].map(|number| cluster.network.address(number));
        let mut flood = Flood::start(&addresses);
        load.wait_for(cases::by_size(500, 1_500)).await?;
        for member in &cluster.members {
            let log = member.full_log();
            let is_healthy = !log.contains("the process ends") && !log.contains("Too many open files");
            ensure!(is_healthy, "member {}: {log}", member.name);
        }
        let mut failed_scrapes = 0;
        for address in addresses {
            for (port, _, _) in PORTS.into_iter().filter(|(name, ..)| *name != "peer") {
                wait::until(Duration::from_secs(60), async || {
                    let shed = shed_count(address, port);
                    ensure!(!matches!(shed, Ok(0)), "{address}: {port} was never full, so this proves nothing");
                    failed_scrapes += usize::from(shed.is_err());
                    ensure!(shed.is_ok() || failed_scrapes > MAX_FAILED_SCRAPES, "{shed:?}");
                    Ok(shed.context("the metrics port does not serve during the flood"))
                })
                .await??;
            }
        }
        let opened = flood.stop();
        load.stop().await?;
        let label = format!("seed {seed}: {opened} idle connections");
        harness::verify(cluster, &prefix, &recorder, &label).await;
        Ok(())
    });
}
