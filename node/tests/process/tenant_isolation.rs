//! One tenant takes what it can get of a real member: memory, the disk, connections. The member stays small, and the other tenant is served.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    time::{Duration, Instant},
};

use crate::{
    http::{self, Response, Tenant},
    member::{Member, bootstrap_args, eventually, free_ports, generate_certs},
    time_limit,
};

const MIB: u64 = 1 << 20;

/// One member with the tenants `busy` and `other`.
struct Shard {
    member: Member,
    data: SocketAddr,
    busy: Tenant,
    other: Tenant,
    // Dropped last: the process writes into it until it is gone.
    _directory: tempfile::TempDir,
}

impl Shard {
    fn start() -> Shard {
        let directory = tempfile::tempdir().expect("a directory");
        let home = directory.path();
        let cluster = generate_certs(&home.join("certs"));
        let tenants = "tenants:\n- {name: busy, limits: {maxValueSize: 8Mi}, rateLimit: {requestsPerSecond: 1000000}}\n- {name: other}\n";
        std::fs::write(home.join("tenants.yaml"), tenants).expect("written");
        let base_port = free_ports(5);
        let mut extra_args = bootstrap_args("a", base_port);
        extra_args.push("--log-level=debug".to_owned());
        Shard {
            member: Member::in_cluster(home, &cluster, ["a", "a"], base_port, &extra_args),
            data: ([127, 0, 0, 1], base_port).into(),
            busy: Tenant::load(home, "busy"),
            other: Tenant::load(home, "other"),
            _directory: directory,
        }
    }

    /// A call of `busy` below its path.
    fn request(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]) -> Response {
        self.busy.request(self.data, method, path, headers, body).expect("an answer")
    }

    /// A PUT of the other tenant, and how long it took.
    fn put_as_other(&self, value: &[u8]) -> (Response, Duration) {
        let started = Instant::now();
        let response = self.other.request(self.data, "PUT", "keys/k", &[], value).expect("an answer");
        (response, started.elapsed())
    }

    /// Sends the head of a request of `busy` and so much of its body, and leaves it at that.
    fn start_request(&self, head: &str, length: u64, body: &[u8]) -> TcpStream {
        let mut stream = TcpStream::connect(self.data).expect("a connection");
        let bearer = &self.busy.token;
        write!(
            stream,
            "{head} HTTP/1.1\r\nhost: test\r\nconnection: close\r\nauthorization: Bearer {bearer}\r\ncontent-length: {length}\r\n\r\n"
        )
        .expect("sent");
        stream.write_all(body).expect("sent");
        stream
    }

    /// The same for an upload of 1 MiB that has been let in, and of which one byte has come.
    fn start_slow_upload(&self, number: usize) -> TcpStream {
        let head = format!("PUT /api/v1/tenants/busy/keys/slow{number} HTTP/1.1\r\nhost: test\r\nexpect: 100-continue");
        let mut stream = TcpStream::connect(self.data).expect("a connection");
        let bearer = &self.busy.token;
        write!(stream, "{head}\r\nauthorization: Bearer {bearer}\r\ncontent-length: {MIB}\r\n\r\n").expect("sent");
        stream.set_read_timeout(Some(Duration::from_secs(15))).expect("set");
        let mut line = [0; 25];
        stream.read_exact(&mut line).expect("an answer");
        assert_eq!(&line, b"HTTP/1.1 100 Continue\r\n\r\n");
        stream.write_all(b"x").expect("sent");
        stream
    }

    /// A figure of the process, in bytes: of `status` what is resident, of `io` what it has read.
    fn proc_bytes(&self, file: &str, name: &str) -> u64 {
        let text = std::fs::read_to_string(format!("/proc/{}/{file}", self.member.pid())).expect("the process");
        let line = text
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
            .expect("the figure");
        let mut words = line.split_whitespace();
        let number: u64 = words.next().expect("a number").parse().expect("a number");
        if words.next() == Some("kB") { number << 10 } else { number }
    }

    fn bytes_read(&self) -> u64 {
        self.proc_bytes("io", "rchar")
    }

    /// Fills `busy` with values of 1 MiB that no compression makes smaller.
    fn fill(&self, count: u64) {
        let mut value = vec![0; MIB as usize];
        fastrand::Rng::with_seed(1).fill(&mut value);
        for number in 0..count {
            let put = self.request("PUT", &format!("keys/{number:04}"), &[("kv-timeout", "30s")], &value);
            assert_eq!(put.status, 201, "{put:?}");
        }
        // A member reads all its rows some seconds after its start: that is not to be mistaken for what follows.
        eventually("the end of the first scrub", || {
            self.member.stderr().contains("every row is as it was written").then_some(())
        });
    }
}

fn read_status(mut stream: TcpStream) -> u16 {
    stream.set_read_timeout(Some(Duration::from_secs(30))).expect("set");
    let mut response = Vec::new();
    let mut part = [0; 64 << 10];
    // The head is enough; the rest is taken so that the member can go on.
    while let Ok(count @ 1..) = stream.read(&mut part) {
        if response.len() < 64 {
            response.extend_from_slice(&part[..count]);
        }
    }
    http::status(&response).unwrap_or_else(|| panic!("no answer: {}", String::from_utf8_lossy(&response)))
}

#[test]
fn unread_json_pages_use_bounded_memory() {
    let shard = Shard::start();
    for number in 0..8 {
        let text = [("content-type", "text/plain")];
        let put = shard.request("PUT", &format!("keys/{number}"), &text, &vec![1; MIB as usize]);
        assert_eq!(put.status, 201, "{put:?}");
    }
    let before = shard.proc_bytes("status", "VmRSS");
    // No one reads until all have asked: what has been made stays with the member.
    let head = "GET /api/v1/tenants/busy/keys?max_bytes=8388608&limit=1000&consistency=any";
    let pages: Vec<TcpStream> = (0..64)
        .map(|_| shard.start_request(&format!("{head}&reverse=false"), 0, b""))
        .collect();
    // As many as there is room for are made, then none.
    let limit = before + 400 * MIB;
    let (mut last, mut stable_polls) = (before, 0);
    eventually("an end of the pages that are made", || {
        std::thread::sleep(Duration::from_millis(250));
        let resident = shard.proc_bytes("status", "VmRSS");
        stable_polls = if resident.abs_diff(last) < MIB { stable_polls + 1 } else { 0 };
        last = resident;
        (stable_polls == 4 || resident > limit).then_some(())
    });
    let (response, elapsed) = shard.put_as_other(&vec![b'x'; 20 << 10]);
    assert_eq!(response.status, 201, "{response:?}");
    time_limit::check("put of the other tenant beside unread pages", elapsed, Duration::from_secs(4));
    let readers: Vec<_> = pages
        .into_iter()
        .map(|stream| std::thread::spawn(move || read_status(stream)))
        .collect();
    let statuses: Vec<u16> = readers.into_iter().map(|reader| reader.join().expect("no panic")).collect();
    let served = statuses.iter().filter(|status| **status == 200).count();
    assert!(
        served > 0 && statuses.iter().all(|status| matches!(status, 200 | 503 | 504)),
        "{statuses:?}"
    );
    let peak = shard.proc_bytes("status", "VmHWM");
    let used = format!("resident {} MiB, then {} MiB at most", before / MIB, peak / MIB);
    println!("{served} of 64 pages answered; {used}");
    assert!(peak < limit, "{used}");
}

#[test]
fn slow_uploads_do_not_block_other_tenants() {
    let shard = Shard::start();
    let slow: Vec<TcpStream> = (0..128).map(|number| shard.start_slow_upload(number)).collect();
    let (response, elapsed) = shard.put_as_other(&vec![b'x'; 20 << 10]);
    assert_eq!(response.status, 201, "{response:?}");
    time_limit::check("put of the other tenant beside slow uploads", elapsed, Duration::from_secs(3));
    // What they have sent counts: all but the last byte of as many as fill its share, and the tenant gets no more.
    let partial_body = vec![b'x'; MIB as usize - 1];
    let full: Vec<TcpStream> = (0..64)
        .map(|number| shard.start_request(&format!("PUT /api/v1/tenants/busy/keys/full{number}"), MIB, &partial_body))
        .collect();
    // What stands in the kernel's buffers still does not count yet.
    let refused = eventually("a refusal", || {
        let put = shard.request("PUT", "keys/one-more", &[], &vec![b'x'; MIB as usize]);
        (put.status >= 300).then_some(put)
    });
    refused.assert_refused(503, "overloaded");
    assert_eq!(refused.header("retry-after"), Some("1"));
    assert_eq!(refused.json()["outcome"], "not-applied");
    let (response, elapsed) = shard.put_as_other(&vec![b'x'; 20 << 10]);
    assert_eq!(response.status, 204, "{response:?}");
    time_limit::check("put of the other tenant beside a full share", elapsed, Duration::from_secs(3));
    // When they are gone, so is what they held.
    drop((slow, full));
    eventually("room again", || {
        let put = shard.request("PUT", "keys/one-more", &[], &vec![b'x'; MIB as usize]);
        (put.status < 300).then_some(())
    });
}

#[test]
fn keys_only_scan_reads_little_and_stops_with_its_client() {
    const VALUES: u64 = 200;
    let shard = Shard::start();
    shard.fill(VALUES);
    let page = |query: &str| {
        let response = shard.request("GET", &format!("keys?keys_only=true&limit=1000&consistency=any{query}"), &[], b"");
        assert_eq!(response.status, 200, "{response:?}");
        response.json()
    };
    let before = shard.bytes_read();
    let (mut current, mut keys, mut pages) = (page(""), 0, 1);
    let read = shard.bytes_read() - before;
    println!("a page of keys over {VALUES} values of 1 MiB has read {} KiB", read >> 10);
    assert!(read < 24 * MIB, "{} MiB", read / MIB);
    loop {
        keys += current["items"].as_array().expect("items").len() as u64;
        let Some(cursor) = current["cursor"].as_str() else { break };
        current = page(&format!("&cursor={cursor}"));
        pages += 1;
    }
    assert_eq!(keys, VALUES, "in {pages} pages");

    // Clients that go before they are answered: the member stops reading for them.
    let path = "keys?keys_only=true&limit=1000&consistency=any";
    let started = Instant::now();
    std::thread::scope(|scope| {
        for _ in 0..50 {
            scope.spawn(|| {
                while started.elapsed() < Duration::from_secs(3) {
                    let response = shard.request("GET", path, &[("kv-timeout", "1ms")], b"");
                    assert!(matches!(response.status, 200 | 504), "{response:?}");
                }
            });
        }
    });
    let disconnected_at = Instant::now();
    eventually("a member at rest", || {
        let before = shard.bytes_read();
        // A rate needs two looks.
        std::thread::sleep(Duration::from_millis(200));
        (shard.bytes_read() - before < MIB).then_some(())
    });
    time_limit::check(
        "disk reads after the last client left",
        disconnected_at.elapsed(),
        Duration::from_secs(2),
    );
}
