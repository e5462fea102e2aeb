//! Loads a member in a real cgroup, and makes it count the CPUs of a large node. Prints its peak memory and its rate.

use std::{
    cell::Cell,
    net::SocketAddr,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use kvfleet_faults::{
    fault_cluster::{Disks, FaultCluster, FaultSpec, Port, TENANT},
    harness,
    rng::{self, SeededRng},
};
use kvfleet_harness::cases;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
    time::sleep,
};

const MAX_VALUE_BYTES: usize = 1 << 20;
const KEYS_PER_CLIENT: usize = 8;

async fn read_line(stream: &mut BufReader<TcpStream>) -> Result<String> {
    let mut line = String::new();
    ensure!(stream.read_line(&mut line).await? > 0, "the connection was closed");
    Ok(line.trim_end().to_owned())
}

/// Sets and gets its own keys until `end`, with values of 64 B to 1 MiB from `bytes`. Returns the number of successful commands.
async fn run_client(address: SocketAddr, token: &str, id: u64, mut rng: SeededRng, bytes: &[u8], end: Instant) -> Result<u64> {
    let mut stream = BufReader::new(TcpStream::connect(address).await?);
    stream.get_ref().set_nodelay(true)?;
    stream.write_all(format!("AUTH {token}\r\n").as_bytes()).await?;
    ensure!(read_line(&mut stream).await? == "+OK");

    let mut stored: [Option<&[u8]>; KEYS_PER_CLIENT] = Default::default();
    let mut successes = 0;
    while Instant::now() < end {
        let slot = rng.index(KEYS_PER_CLIENT);
        let key = format!("{id:03}-{slot}");
        let expected = stored[slot].filter(|_| rng.percent(50));
        let magnitude = 64 << rng.index(14);
        let value = &bytes[..magnitude + rng.index(magnitude + 1)];
        let request = match expected {
            Some(_) => format!("GET {key}\r\n").into_bytes(),
            None => [
                format!("*3\r\n$3\r\nSET\r\n$5\r\n{key}\r\n${}\r\n", value.len()).as_bytes(),
                value,
                b"\r\n",
            ]
            .concat(),
        };
        stream.write_all(&request).await?;

        let reply = read_line(&mut stream).await?;
        if reply.starts_with("-TRYAGAIN") {
            continue;
        } else if reply.starts_with("-ERR outcome unknown") {
            stored[slot] = None;
            continue;
        } else if let Some(expected) = expected {
            ensure!(reply == format!("${}", expected.len()), "GET {key}: {reply}");
            let mut found = vec![0; expected.len() + 2];
            stream.read_exact(&mut found).await?;
            ensure!(found.starts_with(expected), "{key} has another value");
        } else {
            ensure!(reply == "+OK", "SET {key}: {reply}");
            stored[slot] = Some(value);
        }
        successes += 1;
    }
    Ok(successes)
}

async fn watch_memory(cluster: &FaultCluster, peak: &Cell<u64>) -> anyhow::Error {
    loop {
        match cluster.cgroups[0].unreclaimable() {
            Ok([anonymous, _]) => peak.set(peak.get().max(anonymous)),
            Err(error) => return error,
        }
        sleep(Duration::from_millis(10)).await;
    }
}

async fn run_load(cluster: &mut FaultCluster, cpus: usize, clients: u64) -> Result<()> {
    cluster.restart_with_cpus(0, cpus).await?;

    let seed = rng::seed();
    let mut rng = SeededRng::new(seed);
    let bytes = rng.bytes(MAX_VALUE_BYTES);
    let address = cluster.address(0, Port::Redis);
    let token = cluster.group.token(TENANT)?;
    let seconds = cases::scaled(10_u64).min(60);
    let end = Instant::now() + Duration::from_secs(seconds);
    let load = try_join_all((0..clients).map(|id| run_client(address, &token, id, rng.fork(id), &bytes, end)));
    let peak = Cell::new(0);
    let successes = tokio::select! {
        successes = load => successes,
        error = watch_memory(cluster, &peak) => Err(error),
    };

    let peak_mib = peak.get() >> 20;
    cluster
        .ensure_all_running()
        .with_context(|| format!("at {peak_mib} MiB, KVFLEET_SEED={seed}"))?;
    let rate = successes?.iter().sum::<u64>() / seconds;
    println!("{cpus} CPUs, {clients} clients: peak of {peak_mib} MiB anonymous memory, {rate} commands/s");
    Ok(())
}

/// The kernel kills a member that exceeds its limit.
#[test]
#[ignore = "slow"]
fn member_on_a_large_node_stays_within_its_memory_limit() {
    for (limit_mib, clients) in [(320, 128), (512, 300), (1_024, 300)] {
        for cpus in [64, 192] {
            let spec = FaultSpec {
                members: 1,
                arguments: vec!["--redis-listen=0.0.0.0:6379".to_owned()],
                memory_limit: Some(limit_mib << 20),
                ..FaultSpec::three(Disks::Shared)
            };
            println!("limit of {limit_mib} MiB");
            harness::on_cluster_exclusive(spec, async |cluster| run_load(cluster, cpus, clients).await);
        }
    }
}
