//! Tests isolation from a tenant that tries to exhaust a member's memory, disk or connections. The member's resource use stays bounded, and
//! another tenant is still served.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    time::{Duration, Instant},
};

use serde_json::json;

use crate::{
    harness::{Cluster, Port, builder},
    http::{self, Response, Tenant},
    member::eventually,
    time_limit,
};

const MIB: u64 = 1 << 20;

/// One member with the tenants `busy` and `other`.
struct Shard {
    cluster: Cluster,
    data: SocketAddr,
    busy: Tenant,
    other: Tenant,
}

impl Shard {
    fn start() -> Shard {
        let tenants = "- {name: busy, limits: {maxValueSize: 8Mi}, rateLimit: {requestsPerSecond: 1000000}}\n- {name: other}\n";
        let mut cluster = Cluster::stopped(builder(1).tenants(tenants), 1);
        cluster.spawn_ready(0, &["--log-level=debug", "--memory-limit=512Mi"]);
        Shard {
            data: cluster.address(0, Port::Data),
            busy: Tenant::load(&cluster.group, "busy"),
            other: Tenant::load(&cluster.group, "other"),
            cluster,
        }
    }

    /// Sends a request as `busy`.
    fn request(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]) -> Response {
        self.busy.request(self.data, method, path, headers, body).expect("a response")
    }

    /// Sends a PUT as `other`, and returns the response and its latency.
    fn put_as_other(&self, value: &[u8]) -> (Response, Duration) {
        let started = Instant::now();
        let response = self.other.request(self.data, "PUT", "keys/k", &[], value).expect("a response");
        (response, started.elapsed())
    }

    /// Sends the head of a request as `busy`, followed by `body`, and leaves the connection open.
    fn start_request(&self, head: &str, length: u64, body: &[u8]) -> TcpStream {
        self.start_request_with(head, &format!("content-length: {length}"), body)
    }

    fn start_request_with(&self, head: &str, header: &str, body: &[u8]) -> TcpStream {
        let mut stream = TcpStream::connect(self.data).expect("a connection");
        let bearer = &self.busy.token;
        write!(
            stream,
            "{head} HTTP/1.1\r\nhost: test\r\nconnection: close\r\nauthorization: Bearer {bearer}\r\n{header}\r\n\r\n"
        )
        .expect("sent");
        stream.write_all(body).expect("sent");
        stream
    }

    /// Starts an upload of 1 MiB, waits until it is admitted, and sends one byte.
    fn start_slow_upload(&self, number: usize) -> TcpStream {
        let head = format!("PUT /api/v1/tenants/busy/keys/slow{number} HTTP/1.1\r\nhost: test\r\nexpect: 100-continue");
        let mut stream = TcpStream::connect(self.data).expect("a connection");
        let bearer = &self.busy.token;
        write!(stream, "{head}\r\nauthorization: Bearer {bearer}\r\ncontent-length: {MIB}\r\n\r\n").expect("sent");
        stream.set_read_timeout(Some(Duration::from_secs(15))).expect("set");
        let mut line = [0; 25];
        stream.read_exact(&mut line).expect("a response");
        assert_eq!(&line, b"HTTP/1.1 100 Continue\r\n\r\n");
        stream.write_all(b"x").expect("sent");
        stream
    }

    /// Reads a field of `/proc/PID/<file>`, in bytes.
    fn proc_bytes(&self, file: &str, name: &str) -> u64 {
        let pid = self.cluster.members[0].process.as_ref().unwrap().id();
        let text = std::fs::read_to_string(format!("/proc/{pid}/{file}")).expect("the process");
        let line = text
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
            .expect("the field");
        let mut words = line.split_whitespace();
        let number: u64 = words.next().expect("a number").parse().expect("a number");
        if words.next() == Some("kB") { number << 10 } else { number }
    }

    fn bytes_read(&self) -> u64 {
        self.proc_bytes("io", "rchar")
    }

    /// Writes `count` incompressible values of 1 MiB as `busy`.
    fn fill(&self, count: u64) {
        let mut value = vec![0; MIB as usize];
        fastrand::Rng::with_seed(1).fill(&mut value);
        for number in 0..count {
            let put = self.request("PUT", &format!("keys/{number:04}"), &[("kv-timeout", "30s")], &value);
            assert_eq!(put.status, 201, "{put:?}");
        }
        // A member scrubs all rows a few seconds after startup. Wait for that, so that its reads are not measured.
        self.cluster.wait_for_log(0, "the scrub found no damage");
    }
}

fn read_status(mut stream: TcpStream) -> u16 {
    stream.set_read_timeout(Some(Duration::from_secs(30))).expect("set");
    let mut response = Vec::new();
    let mut part = [0; 64 << 10];
    // Only the head matters. The rest is drained so that the member can continue.
    while let Ok(count @ 1..) = stream.read(&mut part) {
        if response.len() < 64 {
            response.extend_from_slice(&part[..count]);
        }
    }
    http::status(&response).unwrap_or_else(|| panic!("no response: {}", String::from_utf8_lossy(&response)))
}

#[test]
fn busy_tenant_is_queued_only_beside_another_and_gets_the_same_results() {
    let shard = Shard::start();
    let queued = || shard.cluster.metrics(0).metric("kvfleet_scheduler_queued_steps_total");
    let operations: Vec<_> = (0..1_000)
        .map(|key| json!({"op": "put", "key": key.to_string(), "value": "v".repeat(100)}))
        .collect();
    let batch = json!({ "ops": operations }).to_string();
    let work = || {
        let headers = [("content-type", "application/json"), ("kv-timeout", "30s")];
        let written = shard.request("POST", "batch", &headers, batch.as_bytes());
        assert_eq!(written.json()["results"].as_array().map(Vec::len), Some(1_000), "{written:?}");
        assert_eq!(shard.request("GET", "keys?count=true", &headers[1..], b"").json()["count"], 1_000);
        let export = shard.request("GET", "export", &headers[1..], b"").text();
        assert_eq!(export.matches(r#""key":"#).count(), 1_000);
    };
    (0..3).for_each(|_| work());
    assert_eq!(queued(), 0);
    eventually("the busy tenant is queued", || {
        assert!(shard.put_as_other(b"v").0.status < 300);
        std::thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(work))));
        (queued() > 0).then_some(())
    });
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
    // No client reads until all have sent their requests, so finished pages stay in the member's memory.
    let head = "GET /api/v1/tenants/busy/keys?max_bytes=8388608&limit=1000&consistency=any";
    // On a slow machine, no page is built within the default timeout.
    let mut pages = vec![shard.start_request_with(head, "kv-timeout: 30s", b"")];
    pages.extend((1..64).map(|_| shard.start_request(head, 0, b"")));
    // The member builds pages until the tenant's share of memory is used up, then stops.
    let limit = before + 400 * MIB;
    let mut last = before;
    let mut stable_polls = 0;
    eventually("stable memory use", || {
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
    println!("{served} of 64 pages served; {used}");
    assert!(peak < limit, "{used}");
}

#[test]
fn slow_uploads_do_not_block_other_tenants() {
    let shard = Shard::start();
    let slow: Vec<TcpStream> = (0..128).map(|number| shard.start_slow_upload(number)).collect();
    let (response, elapsed) = shard.put_as_other(&vec![b'x'; 20 << 10]);
    assert_eq!(response.status, 201, "{response:?}");
    time_limit::check("put of the other tenant beside slow uploads", elapsed, Duration::from_secs(3));
    // Received bytes count against the tenant's share. Fill it with uploads that lack only their last byte.
    let partial_body = vec![b'x'; MIB as usize - 1];
    let mut full = Vec::new();
    // Uploads that are rejected or time out release their memory, so each attempt starts new ones.
    let refused = eventually("a refusal", || {
        full.clear();
        full.extend((0..64).map(|number| shard.start_request(&format!("PUT /api/v1/tenants/busy/keys/full{number}"), MIB, &partial_body)));
        // Bytes that are still in kernel buffers do not count yet.
        (0..20)
            .map(|_| shard.request("PUT", "keys/one-more", &[], &vec![b'x'; MIB as usize]))
            .find(|put| put.status >= 300)
    });
    refused.assert_refused(503, "overloaded");
    assert_eq!(refused.header("retry-after"), Some("1"));
    assert_eq!(refused.json()["outcome"], "not-applied");
    let (response, elapsed) = shard.put_as_other(&vec![b'x'; 20 << 10]);
    assert_eq!(response.status, 204, "{response:?}");
    time_limit::check("put of the other tenant beside a full share", elapsed, Duration::from_secs(3));
    // Closing the uploads releases their memory.
    drop((slow, full));
    eventually("a successful put", || {
        let put = shard.request("PUT", "keys/one-more", &[], &vec![b'x'; MIB as usize]);
        (put.status < 300).then_some(())
    });
}

#[test]
#[ignore = "slow"]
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
    let mut current = page("");
    let mut keys = 0;
    let mut pages = 1;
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

    // The member stops reading for requests that have timed out.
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
    eventually("an idle member", || {
        let before = shard.bytes_read();
        // A rate needs two samples.
        std::thread::sleep(Duration::from_millis(200));
        (shard.bytes_read() - before < MIB).then_some(())
    });
    time_limit::check(
        "disk reads after the last client left",
        disconnected_at.elapsed(),
        Duration::from_secs(2),
    );
}
