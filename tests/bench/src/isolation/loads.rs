//! The kinds of load that a neighbour sends, and the records that they read.

use super::client::{BatchMode, JSON, TenantClient, VALUE_BYTES, key, text};

/// The tenant of most loads. It never reaches its rate limit.
pub(super) const BUSY: &str = "busy";
/// The tenant that exceeds its rate limit.
pub(super) const LIMITED: &str = "limited";
/// Rate limit of [`LIMITED`] in requests per second.
pub(super) const RATE_LIMIT: u32 = 200;

/// Number of small records, whose keys start with `k`. No load changes them.
pub(super) const RECORDS: usize = 20_000;
/// Records per batch and per page.
const PAGE: usize = 1_000;
const MIB: usize = 1 << 20;
/// Number of values of 1 MiB, and of JSON documents.
const LARGE_RECORDS: usize = 16;
/// Fields per JSON document. Each takes 64 bytes.
const DOCUMENT_FIELDS: usize = 4_096;
/// Number of distinct small requests per connection.
const SMALL_REQUESTS: usize = 64;

/// The highest acceptable ratios of the light tenant's p99 to its p99 alone.
#[derive(Clone, Copy)]
pub(super) struct Targets {
    pub gets: f64,
    pub puts: f64,
}

pub(super) const DEFAULT_TARGETS: Targets = Targets { gets: 3.0, puts: 3.0 };
/// A put waits for a large write that cannot be divided.
const INDIVISIBLE_TARGETS: Targets = Targets { gets: 3.0, puts: 6.0 };

/// A closed-loop load.
pub(super) struct Load {
    /// Name for `--only`.
    pub name: &'static str,
    pub title: &'static str,
    pub tenant: &'static str,
    pub connections: usize,
    /// Number of open change feeds, in addition to the connections.
    pub feeds: usize,
    /// Builds the requests that the connection with the given index repeats.
    pub requests: fn(&TenantClient, usize) -> Vec<Vec<u8>>,
    /// The status with which the load is meant to be refused.
    pub refusal: Option<u16>,
    /// Recognises, by its head and body, a response that shows that the load has its intended effect. At least one must match.
    pub intended: fn(&str) -> bool,
    pub targets: Targets,
}

const GETS: Load = Load {
    name: "gets",
    title: "small gets",
    tenant: BUSY,
    connections: 64,
    feeds: 0,
    requests: |client, _| small_gets(client, RECORDS, ""),
    refusal: None,
    intended: |response| response.starts_with("HTTP/1.1 200") && response.len() > VALUE_BYTES,
    targets: DEFAULT_TARGETS,
};

const PUTS: Load = Load {
    name: "puts",
    title: "small puts",
    requests: |client, index| small(|number| client.put(&key("w", index * SMALL_REQUESTS + number), VALUE_BYTES)),
    intended: |response| response.starts_with("HTTP/1.1 20"),
    targets: Targets { gets: 4.0, puts: 4.0 },
    ..GETS
};

const PAGES: Load = Load {
    name: "pages",
    title: "pages of 1,000",
    connections: 16,
    requests: |client, index| vec![client.get(&format!("keys?prefix=k&start={}&limit={PAGE}", key("k", index * PAGE)))],
    intended: |response| response.matches(r#""value":"#).count() == PAGE,
    ..GETS
};

const BATCHES: Load = Load {
    name: "batches",
    title: "atomic batches of 1,000 puts",
    targets: INDIVISIBLE_TARGETS,
    connections: 16,
    requests: |client, index| vec![client.batch("b", index * PAGE..(index + 1) * PAGE, BatchMode::Atomic)],
    intended: |response| response.matches(r#""status":20"#).count() == PAGE,
    ..GETS
};

/// The loads of the scenario with two weighted tenants.
pub(super) const WEIGHTED_LOADS: [&Load; 3] = [&GETS, &PAGES, &BATCHES];

/// All loads. Those that only read come first, because they leave no background work behind.
pub(super) const LOADS: &[Load] = &[
    GETS,
    Load {
        name: "connections",
        title: "small gets, each on a new connection",
        requests: |client, _| small_gets(client, RECORDS, "Connection: close\r\n"),
        intended: |response| response.starts_with("HTTP/1.1 200") && response.contains("connection: close"),
        ..GETS
    },
    Load {
        name: "batch-gets",
        title: "batch gets of 1,000 keys",
        requests: |client, index| {
            let keys: Vec<_> = (0..PAGE).map(|number| key("k", number * (RECORDS / PAGE) + index)).collect();
            vec![client.request("POST", "batch/get", JSON, serde_json::json!({"keys": keys}).to_string().as_bytes())]
        },
        ..PAGES
    },
    PAGES,
    Load {
        name: "counts",
        title: "counts over 20,000 keys",
        requests: |client, _| vec![client.get("keys?prefix=k&count=true")],
        intended: |response| response.contains(r#""count":20000"#),
        ..PAGES
    },
    Load {
        name: "large-gets",
        title: "gets of 1 MiB",
        connections: LARGE_RECORDS,
        requests: |client, index| vec![client.get(&format!("keys/{}", key("large", index)))],
        intended: |response| response.len() > MIB,
        ..GETS
    },
    Load {
        name: "compressed",
        title: "gets of 256 KiB of JSON with gzip",
        connections: LARGE_RECORDS,
        requests: |client, index| vec![client.request("GET", &document_path(index), "Accept-Encoding: gzip\r\n", &[])],
        intended: |response| response.contains("content-encoding: gzip"),
        ..GETS
    },
    Load {
        name: "export",
        title: "exports of 20,000 records",
        connections: 4,
        requests: |client, _| vec![client.get("export?prefix=k")],
        intended: |response| response.contains(r#""end":true"#) && response.contains(r#""count":20000"#),
        ..GETS
    },
    Load {
        name: "forged-token",
        title: "gets with forged tokens",
        targets: Targets { gets: 2.0, puts: 2.0 },
        requests: |client, _| small(|_| with_forged_token(client).get("keys/k00000")),
        refusal: Some(401),
        intended: |response| response.contains(r#""code":"token-invalid""#),
        ..GETS
    },
    Load {
        name: "limited-gets",
        title: "gets far above a rate limit of 200/s",
        tenant: LIMITED,
        requests: |client, _| small_gets(client, PAGE, ""),
        refusal: Some(429),
        intended: is_rate_limited,
        ..GETS
    },
    Load {
        name: "limited-puts",
        title: "puts far above a rate limit of 200/s",
        tenant: LIMITED,
        refusal: Some(429),
        intended: is_rate_limited,
        ..PUTS
    },
    PUTS,
    Load {
        name: "feeds",
        title: "small puts that 100 feeds follow",
        connections: 16,
        feeds: 100,
        requests: |client, index| small(|number| client.put(&key("f", index * SMALL_REQUESTS + number), VALUE_BYTES)),
        ..PUTS
    },
    Load {
        name: "patches",
        title: "JSON patches of 256 KiB documents",
        targets: INDIVISIBLE_TARGETS,
        connections: LARGE_RECORDS,
        requests: |client, index| {
            let headers = "Content-Type: application/json-patch+json\r\n";
            small(|number| {
                let patch = format!(
                    r#"[{{"op":"replace","path":"/{}","value":"patched-{}"}}]"#,
                    key("f", number),
                    text(44)
                );
                client.request("PATCH", &document_path(index), headers, patch.as_bytes())
            })
        },
        intended: |response| response.contains("patched-"),
        ..GETS
    },
    Load {
        name: "non-atomic-batches",
        title: "non-atomic batches of 1,000 puts",
        targets: DEFAULT_TARGETS,
        requests: |client, index| vec![client.batch("b", index * PAGE..(index + 1) * PAGE, BatchMode::NonAtomic)],
        ..BATCHES
    },
    BATCHES,
    Load {
        name: "import",
        title: "imports of 5,000 records",
        connections: 4,
        requests: |client, index| {
            let line = |number| {
                format!(
                    "{{\"key\":\"{}\",\"value\":\"{}\"}}\n",
                    key("i", index * 5_000 + number),
                    text(VALUE_BYTES)
                )
            };
            let lines: String = (0..5_000).map(line).collect();
            vec![client.request("POST", "import", "Content-Type: application/x-ndjson\r\n", lines.as_bytes())]
        },
        intended: |response| response.contains(r#""imported":5000"#),
        ..GETS
    },
    Load {
        name: "range-deletes",
        title: "range deletes of 2,000 records, and the non-atomic batches that write them",
        connections: 4,
        requests: |client, index| {
            let prefix = format!("r{index}-");
            let delete = client.request("DELETE", &format!("keys?prefix={prefix}"), "", &[]);
            let batch = |numbers| client.batch(&prefix, numbers, BatchMode::NonAtomic);
            vec![batch(0..PAGE), batch(PAGE..2 * PAGE), delete]
        },
        intended: |response| response.starts_with("HTTP/1.1 202"),
        ..GETS
    },
    Load {
        name: "large-puts",
        title: "puts of 1 MiB",
        targets: INDIVISIBLE_TARGETS,
        connections: 16,
        requests: |client, index| vec![client.put(&key("m", index), MIB), client.put(&key("m", index), MIB)],
        ..PUTS
    },
];

/// Builds the batches that write the first `count` small records.
pub(super) fn small_records(client: &TenantClient, count: usize) -> impl Iterator<Item = Vec<u8>> {
    (0..count)
        .step_by(PAGE)
        .map(move |first| client.batch("k", first..count.min(first + PAGE), BatchMode::Atomic))
}

/// Builds the puts of the values of 1 MiB and of the JSON documents.
pub(super) fn large_records(client: &TenantClient) -> impl Iterator<Item = Vec<u8>> {
    (0..LARGE_RECORDS).flat_map(move |index| {
        let fields = (0..DOCUMENT_FIELDS).map(|field| format!(r#""{}":"{}""#, key("f", field), text(13).repeat(4)));
        let document = format!("{{{}}}", fields.collect::<Vec<_>>().join(","));
        [
            client.put(&key("large", index), MIB),
            client.request("PUT", &document_path(index), JSON, document.as_bytes()),
        ]
    })
}

fn document_path(index: usize) -> String {
    format!("keys/{}", key("document", index))
}

fn small(request: impl Fn(usize) -> Vec<u8>) -> Vec<Vec<u8>> {
    (0..SMALL_REQUESTS).map(request).collect()
}

fn small_gets(client: &TenantClient, records: usize, headers: &str) -> Vec<Vec<u8>> {
    small(|_| client.request("GET", &format!("keys/{}", key("k", fastrand::usize(..records))), headers, &[]))
}

/// Replaces the start of the token's signature. The token stays well-formed, so only a full verification can reject it.
fn with_forged_token(client: &TenantClient) -> TenantClient {
    let (signed, signature) = client.token.rsplit_once('.').unwrap_or_default();
    TenantClient {
        token: format!("{signed}.{}{}", text(8), signature.get(8..).unwrap_or_default()),
        ..client.clone()
    }
}

fn is_rate_limited(response: &str) -> bool {
    response.contains(r#""code":"rate-limited""#)
}
