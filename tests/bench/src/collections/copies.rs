//! The sizes of a sorted set's pages and of an increment, read from the admin port as `kvbackup` reads them.

use anyhow::{Context, Result, bail, ensure};
use kvfleet_api::{
    backup::{ControlLine, ENTRY_PREFIX, End, FullRequest, IncrementRequest, Position, ShardListing, TenantSummary},
    path::admin,
};
use kvfleet_harness::{cluster::Port, wait};
use kvfleet_identity::TlsMaterial;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::{
    data::{ELEMENT_BYTES, Kind},
    testbed::Testbed,
};
use crate::{
    kvfleet, load,
    target::{Comparison, Target},
};

const ZADDS: usize = 5_000;
const PIPELINE: usize = 100;

#[derive(Deserialize)]
struct Entry {
    key: String,
    value: Option<Box<RawValue>>,
}

/// Call it before any other collection is loaded.
pub(super) fn rows(testbed: &mut Testbed) -> Result<()> {
    let (_, before) = listing(testbed)?;
    let set = testbed.large(Kind::SortedSet)?;
    let (_, tenant) = listing(testbed)?;
    let mut request = FullRequest {
        tenant: tenant.id,
        after: None,
    };
    let mut pages = 0;
    let mut bytes = 0;
    loop {
        let lines = post(testbed, admin::COPY_FULL, Some(&request))?;
        for line in lines.lines().filter(|line| line.starts_with(ENTRY_PREFIX)) {
            let entry: Entry = serde_json::from_str(line)?;
            if entry.key.starts_with('\0') {
                pages += 1;
                bytes += entry.key.len() + entry.value.context("a page has no value")?.get().len();
            }
        }
        request.after = end(&lines)?.next;
        if request.after.is_none() {
            break;
        }
    }
    ensure!(pages > 0, "the sorted set is not paged");
    let row = Comparison {
        load: &format!("{pages} pages of a sorted set, {} elements", set.len),
        baseline: "its quota charge",
        metric: "bytes, without record headers",
        target: Some(Target::AtMost(2.5)),
    };
    println!("{}", row.render(&[(bytes as f64, (tenant.bytes - before.bytes) as f64)]));
    Ok(())
}

pub(super) fn increment(testbed: &mut Testbed) -> Result<()> {
    let set = testbed.large(Kind::SortedSet)?;
    let mut client = testbed.connect()?;
    let (from, tenant) = listing(testbed)?;
    for _ in 0..ZADDS / PIPELINE {
        client.expect(&[(); PIPELINE].map(|()| set.random_zadd()).join("\n"), &["1"; PIPELINE].join(" "))?;
    }
    let request = IncrementRequest {
        from,
        tenant: Some(tenant.id),
        ..IncrementRequest::default()
    };
    let lines = post(testbed, admin::COPY_INCREMENT, Some(&request))?;
    let first = lines.lines().next().unwrap_or_default();
    let is_whole = matches!(serde_json::from_str(first)?, ControlLine::Begin(begin) if begin.is_point() && begin.omitted.is_empty());
    ensure!(is_whole, "the increment lacks some changes: {first}");
    let row = Comparison {
        load: &format!(
            "increment of {ZADDS} ZADDs ({} records), {} elements",
            end(&lines)?.entries,
            set.len
        ),
        baseline: "the new members",
        metric: "bytes, uncompressed",
        target: Some(Target::AtMost(100.0)),
    };
    println!("{}", row.render(&[(lines.len() as f64, (ZADDS * ELEMENT_BYTES) as f64)]));
    Ok(())
}

fn end(lines: &str) -> Result<End> {
    match lines.lines().next_back().map(serde_json::from_str) {
        Some(Ok(ControlLine::End(end))) => Ok(end),
        _ => bail!("the copy is incomplete"),
    }
}

/// Returns the shard's position, and the tenant `acme`.
fn listing(testbed: &Testbed) -> Result<(Position, TenantSummary)> {
    let shard: ShardListing = serde_json::from_str(&post(testbed, admin::COPY_TENANTS, None::<&()>)?)?;
    let tenant = shard.tenants.into_iter().find(|tenant| tenant.name == "acme");
    Ok((shard.view, tenant.context("the shard has no tenant acme")?))
}

fn post(testbed: &Testbed, path: &str, body: Option<&impl Serialize>) -> Result<String> {
    let [ca, certificate, key] = ["ca.crt", "operator.crt", "operator.key"].map(|name| testbed.group.certificate(name));
    let tls = TlsMaterial::from_pem(&ca?, &certificate?, &key?)?.client(&testbed.group.id)?;
    let client = reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .no_proxy()
        .timeout(wait::TIMEOUT)
        .build()?;
    let mut request = client.post(format!("https://{}{path}", kvfleet::leader_address(&testbed.cluster, Port::Admin)));
    if let Some(body) = body {
        request = request.json(body);
    }
    load::runtime()?.block_on(async {
        let response = request.send().await?;
        let status = response.status();
        let text = response.text().await?;
        ensure!(status.is_success(), "POST {path}: {status}: {text}");
        Ok(text)
    })
}
