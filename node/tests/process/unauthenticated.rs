//! Tests that a member stays up and keeps serving while unauthenticated clients open more connections than it can hold.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    os::fd::{AsFd, OwnedFd},
    process::Stdio,
    sync::{
        Arc, Once,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use kvfleet_harness::{process::command, wait};
use kvfleet_node_core::runtime::descriptors;
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, connect, socket_with, sockopt};

use crate::{
    harness::{Cluster, Port},
    http::{self, Response, Tenant, get},
    member::{DEV_ARGS, KVNODE, Member, TIMEOUT},
    time_limit,
};

/// The member's descriptor limit: more than it needs, but less than [`FLOOD_CONNECTIONS`].
const FD_LIMIT: &str = "1024";
/// Unauthenticated connections per port.
const FLOOD_CONNECTIONS: usize = 1_200;
/// A page that is served without a token.
const PUBLIC_PAGE: &str = "/api/v1/docs/errors/internal";
/// Benchmark limit for a request of a new client.
const LATENCY_LIMIT: Duration = Duration::from_secs(3);

struct SingleMember {
    member: Member,
    data: SocketAddr,
    demo: Tenant,
    // Dropped last, because the process writes to it until it exits.
    _logs: tempfile::TempDir,
}

fn start() -> SingleMember {
    // The flood uses descriptors of the test process too.
    static RAISED: Once = Once::new();
    RAISED.call_once(|| {
        descriptors::raise_limit().expect("enough files for this test");
    });
    let logs = tempfile::tempdir().expect("a directory");
    let mut extra_args = vec!["--log-level", "info"];
    for port in ["--health-listen", "--metrics-listen", "--admin-listen"] {
        extra_args.extend([port, "127.0.0.1:0"]);
    }
    let mut member = Member::with_fd_limit(logs.path(), "dev", FD_LIMIT, &extra_args);
    let (data, demo) = member.demo();
    SingleMember {
        member,
        data,
        demo,
        _logs: logs,
    }
}

impl SingleMember {
    fn request(&self, method: &str, key: &str, body: &[u8]) -> std::io::Result<Response> {
        self.demo.request(self.data, method, &format!("keys/{key}"), &[], body)
    }

    /// Writes, reads and deletes a key on new connections. Returns the highest latency.
    fn assert_serves_new_client(&mut self) -> Duration {
        let mut slowest = Duration::ZERO;
        for (method, status) in [("PUT", 201), ("GET", 200), ("DELETE", 204)] {
            let started = Instant::now();
            let body: &[u8] = if method == "PUT" { b"v" } else { b"" };
            let response = self.request(method, "of-a-newcomer", body);
            self.member.assert_running();
            assert_eq!(response.expect("a response").status, status);
            slowest = slowest.max(started.elapsed());
        }
        slowest
    }
}

/// Opens `count` connections that send nothing.
fn idle_connections(address: SocketAddr, count: usize) -> Vec<TcpStream> {
    let connect = || TcpStream::connect_timeout(&address, Duration::from_secs(20));
    (0..count).map(|_| connect().expect("the port takes connections")).collect()
}

/// Creates an unconnected socket. Without `CLOEXEC`, the members of concurrent tests would inherit it and run out of descriptors.
fn tcp_socket() -> OwnedFd {
    socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None).expect("a socket")
}

/// Connects from a second loopback address.
fn connect_from_other_address(address: SocketAddr) -> TcpStream {
    let socket = tcp_socket();
    let source: SocketAddr = "127.0.0.2:0".parse().expect("an address");
    bind(&socket, &source).expect("an address of this machine");
    connect(&socket, &address).expect("the port takes connections");
    socket.into()
}

/// Sends a HEAD request on a keep-alive connection, and returns the status.
fn send_head(stream: &mut TcpStream) -> std::io::Result<u16> {
    stream.set_read_timeout(Some(Duration::from_secs(15)))?;
    stream.write_all(format!("HEAD {PUBLIC_PAGE} HTTP/1.1\r\nhost: test\r\n\r\n").as_bytes())?;
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        stream.read_exact(&mut byte)?;
        head.extend_from_slice(&byte);
    }
    Ok(http::status(&head).unwrap_or(0))
}

#[test]
fn connection_flood_on_any_port_blocks_no_client() {
    let mut server = start();
    let mut floods = Vec::new();
    let value = vec![b'x'; 1 << 20];
    for port in ["data", "health", "metrics", "admin"] {
        let started = Instant::now();
        floods.push(idle_connections(server.member.logged_address(port), FLOOD_CONNECTIONS));
        let elapsed = started.elapsed();
        let slowest = server.assert_serves_new_client();
        println!("{port}: opened {FLOOD_CONNECTIONS} connections in {elapsed:.2?}");
        time_limit::check(&format!("{port}: slowest request of a new client"), slowest, LATENCY_LIMIT);
        // Enough data to need a new log segment and the store's first files.
        for number in 0..24 {
            let put = server.request("PUT", &format!("{port}-{number}"), &value);
            server.member.assert_running();
            assert_eq!(put.expect("a response").status, 201, "{port}: {number}");
        }
    }
    let started = Instant::now();
    let health = get(server.member.logged_address("health"), "/readyz");
    let metrics = get(server.member.logged_address("metrics"), "/metrics");
    time_limit::check("/readyz and /metrics on full ports", started.elapsed(), 2 * LATENCY_LIMIT);
    assert_eq!((health.status, metrics.status), (200, 200));
    // A connection is open once it is in the kernel's backlog, so the member may still be accepting the last flood.
    for port in ["data", "health", "metrics", "admin"] {
        let name = format!("kvfleet_connections_shed_total{{port=\"{port}\"}}");
        let shed = || get(server.member.logged_address("metrics"), "/metrics").metric(&name);
        let waited = wait::blocking(TIMEOUT, || (shed() > 500).then_some(()));
        assert!(waited.is_ok(), "{port}: {}", shed());
    }
}

#[test]
#[ignore = "slow"]
fn clients_that_never_read_are_disconnected() {
    let mut server = start();
    let request = format!("GET {PUBLIC_PAGE} HTTP/1.1\r\nhost: test\r\n\r\n");
    // The responses exceed the socket buffers.
    let pipelined = request.repeat(2_000);
    let mut never_read = Vec::new();
    for _ in 0..FLOOD_CONNECTIONS {
        let socket = tcp_socket();
        sockopt::set_socket_recv_buffer_size(socket.as_fd(), 4_096).expect("a small window");
        connect(&socket, &server.data).expect("the port takes connections");
        let mut stream = TcpStream::from(socket);
        stream.set_nonblocking(true).expect("set");
        // Write as much as fits. This fails if the member has already closed the connection.
        let _ = stream.write(pipelined.as_bytes());
        never_read.push(stream);
    }
    // The member needs a second to detect that a client does not read.
    let started = Instant::now();
    wait::blocking(3 * TIMEOUT, || server.request("GET", "a", b"").ok()).expect("a response to a new client");
    let first = started.elapsed();
    let slowest = server.assert_serves_new_client();
    time_limit::check("first response to a new client", first, Duration::from_secs(30));
    time_limit::check("slowest request of a new client", slowest, LATENCY_LIMIT);
}

#[test]
fn flood_from_one_address_evicts_no_other_address() {
    let server = start();
    let mut other = connect_from_other_address(server.data);
    assert_eq!(send_head(&mut other).expect("a response"), 200);
    // Each connection sends a request and stays open, so the other client has been idle the longest.
    let mut flood = idle_connections(server.data, FLOOD_CONNECTIONS);
    for stream in &mut flood {
        // Connections that were closed in the meantime get no response.
        let _ = send_head(stream);
    }
    assert_eq!(send_head(&mut other).expect("its connection is still open"), 200);
}

#[test]
fn low_descriptor_limit_is_reported() {
    let logs = tempfile::tempdir().expect("a directory");
    let mut member = Member::with_fd_limit(logs.path(), "few", "300", &[]);
    assert_eq!(member.wait().code(), Some(1));
    let stderr = member.stderr();
    assert!(stderr.contains("may open 300 files, and needs at least 512"), "{stderr}");
    // A low soft limit is raised instead.
    let mut member = Member::with_fd_limit(logs.path(), "soft", "2000 && ulimit -S -n 300", &[]);
    member.curl_line();
    assert_eq!(member.terminate().0.code(), Some(0));
}

/// If nothing reads stderr, log lines are dropped instead of blocking.
#[test]
fn blocked_stderr_delays_neither_requests_nor_shutdown() {
    let logs = tempfile::tempdir().expect("a directory");
    let mut command = command(KVNODE);
    command.args(DEV_ARGS).args(["--log-level", "debug"]).current_dir(logs.path());
    let mut member = Member::start_with_log(logs.path(), "unread", &mut command, Stdio::piped());
    let (data, demo) = member.demo();
    let started = Instant::now();
    // 64 KiB fill the pipe.
    for token in ["nonsense", &demo.token].repeat(600) {
        let tenant = Tenant {
            token: token.to_owned(),
            ..demo.clone()
        };
        let response = tenant.request(data, "GET", "keys/absent", &[], b"").expect("a response");
        assert!(matches!(response.status, 401 | 404), "{response:?}");
    }
    time_limit::check("1,200 requests with a blocked log", started.elapsed(), Duration::from_secs(60));
    assert_eq!(member.terminate().0.code(), Some(0));
}

/// Floods the peer ports continuously with new connections that present no certificate.
#[test]
fn peer_port_flood_does_not_prevent_rejoining() {
    let mut cluster = Cluster::stable();
    let stop = Arc::new(AtomicBool::new(false));
    let addresses = [0, 1, 2].map(|index| cluster.address(index, Port::Peer));
    let floods = addresses.map(|address| {
        let stop = Arc::clone(&stop);
        std::thread::spawn(move || {
            let mut flood = std::collections::VecDeque::new();
            while !stop.load(Ordering::Relaxed) {
                // The killed member's port is closed for a while.
                match TcpStream::connect_timeout(&address, Duration::from_millis(200)) {
                    Ok(stream) => flood.push_back(stream),
                    Err(_) => std::thread::sleep(Duration::from_millis(10)),
                }
                if flood.len() > 600 {
                    flood.pop_front();
                    std::thread::sleep(Duration::from_millis(5));
                }
            }
        })
    });
    let follower = (cluster.leader() + 1) % 3;
    cluster.kill(follower);
    cluster.spawn_ready(follower, &[]);
    let put = cluster.request(follower, "PUT", "through-it", "v");
    stop.store(true, Ordering::Relaxed);
    assert_eq!(put.status, 201, "{put:?}");
    for flood in floods {
        flood.join().expect("it ends");
    }
}
