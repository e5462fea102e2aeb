//! Clients without a token, and more of them than the member has room for: it lives, writes, and serves all who come.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    os::fd::AsFd,
    process::{Command, Stdio},
    sync::{
        Arc, Once,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use rustix::net::{AddressFamily, SocketType, bind, connect, ipproto, socket, sockopt};

use crate::{
    cluster::Cluster,
    http::{self, Answer, Tenant, get},
    member::{DEV, Member, PATIENCE, eventually_within},
    time_limit,
};
use kvfleet_node::runtime::descriptors;

/// What a member may open in these tests: more than it needs, and less than the strangers are.
const DESCRIPTORS: &str = "1024";
/// Strangers at a port.
const STRANGERS: usize = 1_200;
/// A page that is served without a token.
const PAGE: &str = "/api/v1/docs/errors/internal";
/// Benchmark limit for a request of a new client.
const SERVED: Duration = Duration::from_secs(3);

struct Alone {
    member: Member,
    data: SocketAddr,
    demo: Tenant,
    // Dropped last: the process writes into it until it is gone.
    _logs: tempfile::TempDir,
}

fn start() -> Alone {
    // The strangers are descriptors of this process.
    static RAISED: Once = Once::new();
    RAISED.call_once(|| {
        descriptors::raise().expect("enough files for this test");
    });
    let logs = tempfile::tempdir().expect("a directory");
    let mut more = vec!["--log-level", "info"];
    for port in ["--health-listen", "--metrics-listen", "--admin-listen"] {
        more.extend([port, "127.0.0.1:0"]);
    }
    let mut member = Member::limited(logs.path(), "dev", DESCRIPTORS, &more);
    let (data, demo) = member.demo();
    Alone {
        member,
        data,
        demo,
        _logs: logs,
    }
}

impl Alone {
    fn call(&self, method: &str, key: &str, body: &[u8]) -> std::io::Result<Answer> {
        self.demo.ask(self.data, method, &format!("keys/{key}"), &[], body)
    }

    /// A new client writes and reads; how long the slowest of its requests took.
    fn is_served(&mut self) -> Duration {
        let mut slowest = Duration::ZERO;
        for (method, status) in [("PUT", 201), ("GET", 200), ("DELETE", 204)] {
            let begun = Instant::now();
            let body: &[u8] = if method == "PUT" { b"v" } else { b"" };
            let answer = self.call(method, "of-a-newcomer", body);
            self.member.assert_running();
            assert_eq!(answer.expect("an answer").status, status);
            slowest = slowest.max(begun.elapsed());
        }
        slowest
    }
}

/// `count` connections on which nothing is said.
fn silent(address: SocketAddr, count: usize) -> Vec<TcpStream> {
    let connect = || TcpStream::connect_timeout(&address, Duration::from_secs(20));
    (0..count).map(|_| connect().expect("the port takes connections")).collect()
}

/// A connection from another address of this machine.
fn from_elsewhere(address: SocketAddr) -> TcpStream {
    let socket = socket(AddressFamily::INET, SocketType::STREAM, Some(ipproto::TCP)).expect("a socket");
    let elsewhere: SocketAddr = "127.0.0.2:0".parse().expect("an address");
    bind(&socket, &elsewhere).expect("an address of this machine");
    connect(&socket, &address).expect("the port takes connections");
    socket.into()
}

/// One answer on a connection that stays.
fn ask(stream: &mut TcpStream) -> std::io::Result<u16> {
    stream.set_read_timeout(Some(Duration::from_secs(15)))?;
    stream.write_all(format!("HEAD {PAGE} HTTP/1.1\r\nhost: test\r\n\r\n").as_bytes())?;
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        stream.read_exact(&mut byte)?;
        head.extend_from_slice(&byte);
    }
    Ok(http::status(&head).unwrap_or(0))
}

#[test]
fn strangers_at_any_port_end_no_member_and_keep_nobody_out() {
    let mut alone = start();
    let mut strangers = Vec::new();
    let value = vec![b'x'; 1 << 20];
    for port in ["data", "health", "metrics", "admin"] {
        let begun = Instant::now();
        strangers.push(silent(alone.member.logged(port), STRANGERS));
        let came = begun.elapsed();
        let slowest = alone.is_served();
        println!("{port}: {STRANGERS} strangers came in {came:.2?}");
        time_limit::check(&format!("{port}: slowest request of a new client"), slowest, SERVED);
        // Enough for a further segment of the log, and for the store to write its first files.
        for number in 0..24 {
            let put = alone.call("PUT", &format!("{port}-{number}"), &value);
            alone.member.assert_running();
            assert_eq!(put.expect("an answer").status, 201, "{port}: {number}");
        }
    }
    let begun = Instant::now();
    let health = get(alone.member.logged("health"), "/readyz");
    let metrics = get(alone.member.logged("metrics"), "/metrics");
    time_limit::check("/readyz and /metrics on full ports", begun.elapsed(), 2 * SERVED);
    assert_eq!(health.status, 200);
    for port in ["data", "health", "metrics", "admin"] {
        let shed = metrics.figure(&format!("kvfleet_connections_shed_total{{port=\"{port}\"}}"));
        assert!(shed > 500, "{port}: {shed}\n{}", metrics.text());
    }
}

#[test]
fn those_who_never_read_are_let_go() {
    let mut alone = start();
    let request = format!("GET {PAGE} HTTP/1.1\r\nhost: test\r\n\r\n");
    // Their answers are more than a socket holds.
    let pipelined = request.repeat(2_000);
    let mut never_read = Vec::new();
    for _ in 0..STRANGERS {
        let socket = socket(AddressFamily::INET, SocketType::STREAM, Some(ipproto::TCP)).expect("a socket");
        sockopt::set_socket_recv_buffer_size(socket.as_fd(), 4_096).expect("a small window");
        connect(&socket, &alone.data).expect("the port takes connections");
        let mut stream = TcpStream::from(socket);
        stream.set_nonblocking(true).expect("set");
        // As much as it takes; one that was let go already takes nothing.
        let _ = stream.write(pipelined.as_bytes());
        never_read.push(stream);
    }
    // It is seen after a second that a client does not read.
    let begun = Instant::now();
    eventually_within(6 * PATIENCE, "a newcomer is served", || alone.call("GET", "a", b"").ok());
    let first = begun.elapsed();
    let slowest = alone.is_served();
    time_limit::check("first response to a new client", first, PATIENCE);
    time_limit::check("slowest request of a new client", slowest, SERVED);
}

#[test]
fn an_address_that_crowds_a_port_pushes_no_other_out() {
    let alone = start();
    let mut other = from_elsewhere(alone.data);
    assert_eq!(ask(&mut other).expect("an answer"), 200);
    // Each of them asks, and stays: the other client has been idle for longer than any.
    let mut crowd = silent(alone.data, STRANGERS);
    for stranger in &mut crowd {
        // Those that were let go meanwhile get no answer.
        let _ = ask(stranger);
    }
    assert_eq!(ask(&mut other).expect("its connection is still there"), 200);
}

#[test]
fn a_process_that_may_open_too_few_files_says_so() {
    let logs = tempfile::tempdir().expect("a directory");
    let mut member = Member::limited(logs.path(), "few", "300", &[]);
    assert_eq!(member.wait().code(), Some(1));
    let errors = member.errors();
    assert!(errors.contains("may open 300 files, and needs at least 512"), "{errors}");
    // A low soft limit is no such case: it is raised.
    let mut member = Member::limited(logs.path(), "soft", "2000 && ulimit -S -n 300", &[]);
    member.curl_line();
    assert_eq!(member.end().0.code(), Some(0));
}

/// What reads standard error stands still: lines are lost, and nothing waits.
#[test]
fn a_log_that_is_not_read_holds_up_no_request_and_no_end() {
    let logs = tempfile::tempdir().expect("a directory");
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvnode"));
    command.args(DEV).args(["--log-level", "debug"]).current_dir(logs.path());
    let mut member = Member::start_with_log(logs.path(), "unread", &mut command, Stdio::piped());
    let (data, demo) = member.demo();
    let begun = Instant::now();
    // 64 KiB fill the pipe.
    for token in ["nonsense", &demo.token].repeat(600) {
        let tenant = Tenant {
            token: token.to_owned(),
            ..demo.clone()
        };
        let answer = tenant.ask(data, "GET", "keys/absent", &[], b"").expect("an answer");
        assert!(matches!(answer.status, 401 | 404), "{answer:?}");
    }
    time_limit::check("1,200 requests with a blocked log", begun.elapsed(), Duration::from_secs(60));
    assert_eq!(member.end().0.code(), Some(0));
}

/// Callers of the peer port that show no certificate, as many as it takes and always new ones, keep no member from its group.
#[test]
fn strangers_at_the_peer_ports_keep_no_member_from_its_group() {
    let mut cluster = Cluster::start();
    let stop = Arc::new(AtomicBool::new(false));
    let addresses = [0, 1, 2].map(|number| cluster.port(number, 4));
    let crowds = addresses.map(|address| {
        let stop = Arc::clone(&stop);
        std::thread::spawn(move || {
            let mut crowd = std::collections::VecDeque::new();
            while !stop.load(Ordering::Relaxed) {
                // The one that is killed has no port for a while.
                match TcpStream::connect_timeout(&address, Duration::from_millis(200)) {
                    Ok(stream) => crowd.push_back(stream),
                    Err(_) => std::thread::sleep(Duration::from_millis(10)),
                }
                if crowd.len() > 600 {
                    crowd.pop_front();
                    std::thread::sleep(Duration::from_millis(5));
                }
            }
        })
    });
    let follower = (0..3).find(|number| *number != cluster.leader()).expect("two of them");
    cluster.kill(follower);
    cluster.start_member(follower);
    cluster.wait_ready(follower);
    let put = cluster.call(follower, "PUT", "through-it", "v").expect("an answer");
    stop.store(true, Ordering::Relaxed);
    assert_eq!(put.status, 201, "{put:?}");
    for crowd in crowds {
        crowd.join().expect("it ends");
    }
}
