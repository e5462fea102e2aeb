//! Runs the careless clients of one tenant together against members with 512 MiB, and counts the memory of their sockets and children too.

use std::{cell::Cell, convert::Infallible, net::SocketAddr, pin::pin, process::Command, time::Duration};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt, future::join_all, stream};
use kvfleet_faults::{
    fault_cluster::{Disks, FaultCluster, FaultSpec, TENANT},
    harness,
};
use kvfleet_harness::{cases, cluster::Port, wait::TIMEOUT};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::{TcpSocket, TcpStream},
    time::{Instant, sleep, timeout},
};

const LIMIT: u64 = 512 << 20;
const ATTEMPTS: usize = 20;
/// A member closes an HTTP connection after 75 s without a request, also if its port is not full.
const MAX_HTTP_IDLE: Duration = Duration::from_secs(45);

struct Connection(BufReader<TcpStream>);

impl Connection {
    async fn open(address: SocketAddr) -> Result<Self> {
        let socket = TcpSocket::new_v4()?;
        // All sockets of the machine share one limit.
        socket.set_send_buffer_size(16 << 10)?;
        Ok(Connection(BufReader::with_capacity(1 << 10, socket.connect(address).await?)))
    }

    /// Opens `count` Redis connections.
    async fn pool(address: SocketAddr, token: &str, count: usize) -> Result<Vec<Self>> {
        let open = async |number| {
            let start = Instant::now();
            let connection = timeout(TIMEOUT, Connection::log_in(address, token)).await;
            connection
                .context("timed out logging in")?
                .with_context(|| format!("login {number} of {count} at {address}, after {:?}", start.elapsed()))
        };
        stream::iter(0..count).map(open).buffered(32).try_collect().await
    }

    /// On a busy machine, a follower may not reach its leader within the request timeout.
    async fn log_in(address: SocketAddr, token: &str) -> Result<Self> {
        loop {
            let mut connection = Connection::open(address).await?;
            match connection.expect(&format!("AUTH {token}"), "+OK").await {
                Err(error) if error.to_string().contains("-TRYAGAIN the tenant's shard has no leader") => {}
                result => return result.map(|()| connection),
            }
        }
    }

    async fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        ensure!(
            timeout(TIMEOUT, self.0.read_line(&mut line)).await?? > 0,
            "the connection was closed"
        );
        Ok(line.trim_end().to_owned())
    }

    async fn expect(&mut self, request: &str, start: &str) -> Result<()> {
        self.0.write_all(format!("{request}\r\n").as_bytes()).await?;
        let line = self.line().await.with_context(|| format!("{request:.20}"))?;
        ensure!(line.starts_with(start), "{request:.20}: {line}");
        Ok(())
    }

    /// Like `expect`, but repeats a request that timed out in the queue behind its tenant's other commands.
    async fn expect_behind_backlog(&mut self, request: &str, start: &str) -> Result<()> {
        for _ in 1..ATTEMPTS {
            match self.expect(request, start).await {
                Err(error) if error.to_string().contains("-TRYAGAIN the command timed out waiting") => {}
                result => return result,
            }
        }
        self.expect(request, start).await
    }

    async fn put(&mut self, token: &str) -> Result<()> {
        let head =
            format!("PUT /api/v1/tenants/quiet/keys/k HTTP/1.1\r\nhost: test\r\nauthorization: Bearer {token}\r\ncontent-length: 0\r\n");
        self.expect(&head, "HTTP/1.1 204").await?;
        while !self.line().await?.is_empty() {}
        Ok(())
    }
}

#[test]
#[ignore = "slow"]
fn careless_tenant_exhausts_neither_memory_nor_connections() {
    let pid = std::process::id().to_string();
    let raised = Command::new("prlimit").args(["--pid", &pid, "--nofile=16384:"]).status().unwrap();
    assert!(raised.success(), "prlimit (util-linux) failed");
    let spec = FaultSpec {
        arguments: vec!["--redis-listen=0.0.0.0:6379".to_owned()],
        memory_limit: Some(LIMIT),
        tenants: "- name: quiet\n".to_owned(),
        ..FaultSpec::three(Disks::Shared)
    };
    harness::on_cluster_exclusive(spec, async |cluster| {
        cluster.tenant_client("quiet", 0, TIMEOUT).await?;
        let leader = cluster.leader().await?;
        let token = cluster.group.token("quiet")?;
        let members = [leader, (leader + 1) % 3].map(|index| SocketAddr::new(cluster.address(index, Port::Data).ip(), 6379));
        let mut idle = Connection::pool(members[0], &token, 10).await?;
        idle.extend(Connection::pool(members[1], &token, 10).await?);
        let mut active = idle.remove(0);
        active.expect("SET k v", "+OK").await?;
        let mut rest = Connection::open(cluster.address(leader, Port::Data)).await?;
        rest.put(&token).await?;

        let careless = cluster.group.token(TENANT)?;
        let peak = Cell::new(0);
        let loads = async {
            let mut leak = pin!(Connection::pool(members[0], &careless, 9_000));
            let _leaked = loop {
                let leaked = timeout(MAX_HTTP_IDLE, &mut leak).await;
                rest.put(&token).await.context("the quiet tenant's idle HTTP connection")?;
                if let Ok(leaked) = leaked {
                    break leaked?;
                }
            };
            run_loads(members, &careless).await
        };
        tokio::select! {
            result = Box::pin(loads) => result?,
            Err(error) = keep_writing(&mut active) => return Err(error.context("the quiet tenant")),
            Err(error) = watch_memory(cluster, &peak) => return Err(error),
        }
        println!("peak memory of a member: {} MiB", peak.get() >> 20);
        for connection in &mut idle {
            connection.expect("SET k v", "+OK").await.context("the quiet tenant's idle pool")?;
        }
        let status = std::fs::read_to_string(format!("/proc/{}/status", cluster.member(leader).process()?.id()))?;
        ensure!(status.contains("THP_enabled:\t0"), "the member may use huge pages");
        cluster.ensure_all_running()
    });
}

async fn keep_writing(connection: &mut Connection) -> Result<Infallible> {
    let mut count = 0;
    loop {
        count += 1;
        connection.expect("INCR count", &format!(":{count}")).await?;
        sleep(Duration::from_millis(200)).await;
    }
}

async fn watch_memory(cluster: &FaultCluster, peak: &Cell<u64>) -> Result<Infallible> {
    loop {
        for cgroup in &cluster.cgroups {
            let [processes, sockets] = cgroup.unreclaimable()?;
            ensure!(
                processes + sockets < LIMIT,
                "a member takes {} MiB, and its sockets {} MiB",
                processes >> 20,
                sockets >> 20
            );
            peak.set(peak.get().max(processes + sockets));
        }
        sleep(Duration::from_millis(20)).await;
    }
}

/// `members` are the leader and a follower.
async fn run_loads(members: [SocketAddr; 2], token: &str) -> Result<()> {
    let mut subscribers = Connection::pool(members[0], token, 200).await?;
    subscribers.extend(Connection::pool(members[1], token, 100).await?);
    for subscriber in &mut subscribers {
        subscriber.expect("SUBSCRIBE news", "*3").await?;
    }
    let mut publisher = Connection::pool(members[0], token, 1).await?.remove(0);
    let message = format!("*3\r\n$7\r\nPUBLISH\r\n$4\r\nnews\r\n$10000\r\n{}", "x".repeat(10_000));
    for _ in 0..600 {
        publisher.expect(&message, ":").await?;
    }
    let script = "EVAL \"local t = {} for i = 1, 12 do t[i] = string.rep(i % 10, 1e6 + i) end return #t\" 0";
    let mut pipelines = Connection::pool(members[0], token, 3_000).await?;
    let counted = join_all(pipelines.iter_mut().enumerate().map(count));
    let (ran, counted) = tokio::join!(publisher.expect_behind_backlog(script, ":12"), counted);
    ran?;
    let refused: usize = counted.into_iter().sum::<Result<_>>()?;
    println!("{refused} pipelined commands were refused");

    // Behind a blocked pop, the member reads nothing. It may close these connections.
    let flood = format!("BLPOP nothing 0\r\n{}", "INCR unread\r\n".repeat(50_000));
    join_all(
        pipelines
            .iter_mut()
            .map(|connection| timeout(Duration::from_secs(5), connection.0.write_all(flood.as_bytes()))),
    )
    .await;
    Ok(())
}

/// Sends 1,000 increments, and checks the first replies. Returns the number of errors.
async fn count((number, connection): (usize, &mut Connection)) -> Result<usize> {
    let command = format!("*2\r\n$4\r\nINCR\r\n$6\r\nc:{number:04}\r\n");
    connection.0.write_all(command.repeat(1_000).as_bytes()).await?;
    let mut refused = 0;
    for sent in 1..=cases::scaled(5_usize).min(1_000) {
        let reply = connection.line().await?;
        refused += usize::from(reply.starts_with('-'));
        ensure!(
            reply.starts_with('-') || reply == format!(":{}", sent - refused),
            "reply {sent} is {reply}"
        );
    }
    Ok(refused)
}
