//! Each case changes a healthy shard: the primary `a`, the followers `b` and `c`, and ten light tenants, over 20 seconds.

use std::sync::Arc;

use kvfleet_api::activity::{ActivityReport, Latency, Signals};
use serde_json::{Value, json};

use super::*;
use crate::{fleet::related::TenantSummary, metrics::ActivityFailure};

const SECOND_US: u64 = 1_000_000;
const MIB: u64 = 1 << 20;
const A: usize = 0;
const B: usize = 1;
const C: usize = 2;

struct Shard(Vec<ActivityReport>);

fn parse<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

fn latency(count: u64, p50_ms: u64, p99_ms: u64) -> Latency {
    parse(json!({"count": count, "p50Us": p50_ms * 1_000, "p99Us": p99_ms * 1_000}))
}

impl Shard {
    /// Its members are in different zones, and have network disks.
    fn healthy() -> Self {
        let member = |name: &str, peers: &[&str]| {
            let peer = |name| json!({"member": name, "roundTrip": latency(80, 2, 4), "fastestUs": 1_000});
            let tenant = |index| json!({"name": format!("light-{index}"), "requests": 400, "cpuUs": 40_000, "logBytes": 40_000});
            let signals = json!({
                "requests": latency(4_000, 6, 15),
                "flush": latency(2_000, 3, 8),
                "commit": if name == "a" { latency(2_000, 6, 14) } else { Latency::default() },
                "peers": peers.iter().map(peer).collect::<Vec<_>>(),
                "cpus": 4,
                "cpuUs": 2 * SECOND_US,
                "cpuWaitUs": SECOND_US / 5,
                "dataBytes": 100 * MIB,
                "memoryLimitBytes": 512 * MIB,
            });
            let recent = json!({"durationMs": 20_000, "tenants": (0..10).map(tenant).collect::<Vec<_>>(), "signals": signals});
            parse(json!({"member": name, "isLeader": name == "a", "recent": recent}))
        };
        Shard(vec![member("a", &["b", "c"]), member("b", &["a"]), member("c", &["a"])])
    }

    fn with(mut self, members: &[usize], change: impl Fn(&mut Signals)) -> Self {
        for member in members {
            change(&mut self.0[*member].recent.signals);
        }
        self
    }

    fn requests(self, members: &[usize], p50_ms: u64, p99_ms: u64) -> Self {
        self.with(members, |signals| signals.requests = latency(4_000, p50_ms, p99_ms))
    }

    fn slow(self) -> Self {
        self.requests(&[A, B, C], 50, 200)
    }

    fn flush(self, members: &[usize], p50_ms: u64, p99_ms: u64) -> Self {
        self.with(members, |signals| signals.flush = latency(300, p50_ms, p99_ms))
    }

    fn links(mut self, followers: &[usize], fastest_ms: u64, p50_ms: u64) -> Self {
        for follower in followers {
            for (member, peer) in [(A, follower - 1), (*follower, 0)] {
                let probes = &mut self.0[member].recent.signals.peers[peer];
                probes.round_trip = latency(80, p50_ms, p50_ms * 2);
                probes.fastest_us = fastest_ms * 1_000;
            }
        }
        self
    }

    fn throttled(self, members: &[usize], limit_millis: u64, percent: u64) -> Self {
        self.with(members, |signals| {
            signals.cpu_limit_millis = Some(limit_millis);
            signals.cpu_periods = 200;
            signals.cpu_throttled_periods = percent * 2;
            signals.cpu_throttled_us = percent * 2 * 300_000;
            signals.cpu_wait_us = percent * SECOND_US / 2;
        })
    }

    fn starved(self, members: &[usize]) -> Self {
        self.with(members, |signals| signals.cpu_wait_us = 40 * SECOND_US)
    }

    /// A parent cgroup that the members cannot see stops them on one CPU for `percent` of the time.
    fn throttled_by_parent(self, members: &[usize], percent: u64) -> Self {
        self.with(members, |signals| signals.cpu_throttled_us = percent * SECOND_US / 5)
    }

    fn stalls(self, members: &[usize], count: u64, each_ms: u64) -> Self {
        self.with(members, |signals| {
            signals.stalls = count;
            signals.stalled_us = count * each_ms * 1_000;
        })
    }

    fn rate_limited(self, count: u64) -> Self {
        self.tenant(json!({"name": "eager", "requests": 1_000, "refused": count, "rateLimited": count, "cpuUs": 50_000}))
    }

    fn data(self, data_mib: u64, read_mib: u64) -> Self {
        self.with(&[A, B, C], |signals| {
            signals.data_bytes = data_mib * MIB;
            signals.disk_read_bytes = read_mib * MIB;
        })
    }

    fn tenant(mut self, cost: Value) -> Self {
        self.0[A].recent.tenants.push(parse(cost));
        self
    }

    fn batches(self) -> Self {
        self.tenant(
            json!({"name": "bulk", "requests": 60, "writeUs": 6 * SECOND_US, "logBytes": 200 * MIB, "latency": latency(60, 300, 600)}),
        )
    }

    fn scripts(self) -> Self {
        let cpu_us = 16 * SECOND_US;
        self.tenant(json!({"name": "lua", "requests": 40, "cpuUs": cpu_us, "scriptUs": cpu_us, "latency": latency(40, 400, 450)}))
    }

    fn flood(self, hottest_key_requests: u64) -> Self {
        self.tenant(json!({"name": "web", "requests": 200_000, "cpuUs": 8 * SECOND_US, "hottestKeyRequests": hottest_key_requests}))
    }

    fn without_light_tenants(mut self) -> Self {
        for report in &mut self.0 {
            report.recent.tenants.clear();
        }
        self
    }

    fn without(mut self, member: usize) -> Self {
        self.0.remove(member);
        self
    }

    fn activity(self) -> Activity {
        Activity {
            reports: self.0.into_iter().map(Arc::new).collect(),
            ..Activity::default()
        }
    }
}

/// Lists each cause with its tenant or its members.
fn causes(shard: Shard) -> String {
    let describe = |diagnosis: &Diagnosis| {
        let culprits = diagnosis.tenant.iter().chain(&diagnosis.members).cloned();
        let words: Vec<_> = [format!("{:?}", diagnosis.cause)].into_iter().chain(culprits).collect();
        words.join(" ")
    };
    let diagnoses = diagnose(&shard.activity(), &TenantNames::default());
    diagnoses.iter().map(describe).collect::<Vec<_>>().join(", ")
}

#[test]
#[rustfmt::skip]
fn cause_and_culprit_follow_from_the_evidence() {
    let healthy = Shard::healthy;
    let all = &[A, B, C];
    let scripts_among_gets = json!({"name": "lua", "requests": 5_000, "cpuUs": 16 * SECOND_US, "scriptUs": 15 * SECOND_US});
    let quick_scripts = json!({"name": "lua", "requests": 200_000, "cpuUs": 8 * SECOND_US, "scriptUs": 6 * SECOND_US});
    let scans = json!({"name": "report", "requests": 100, "cpuUs": 10 * SECOND_US, "latency": latency(100, 100, 150)});
    let polled_key = json!({"name": "web", "requests": 10_000, "cpuUs": SECOND_US + 500_000, "hottestKeyRequests": 10_000});
    let large_key =
        json!({"name": "web", "requests": 10_000, "cpuUs": 3 * SECOND_US, "logBytes": 200 * MIB, "hottestKeyRequests": 10_000});
    let limited_key = json!({"name": "web", "requests": 40_000, "refused": 20_000, "cpuUs": 2 * SECOND_US, "hottestKeyRequests": 20_000});

    let cases = [
        // No incident.
        ("zones and network disks", healthy(), "None"),
        ("a busy shard", healthy().requests(all, 12, 60), "None"),
        ("an idle shard with one slow request", healthy().with(all, |signals| signals.requests = latency(3, 400, 900)), "None"),
        ("one slow request among fifty", healthy().with(all, |signals| signals.requests = latency(50, 2, 900)), "None"),
        ("a busy tenant with fast requests", healthy().flood(100), "None"),
        ("many quick scripts", healthy().tenant(quick_scripts), "None"),
        ("a key that is polled cheaply", healthy().tenant(polled_key), "None"),
        ("bursts that reach the CPU limit", healthy().requests(all, 12, 60).throttled(all, 1_000, 5), "None"),
        ("a slow follower disk without requests", healthy().flush(&[B], 80, 120), "None"),
        ("a slow link to a follower without requests", healthy().links(&[C], 50, 52), "None"),
        ("a throttled follower without requests", healthy().throttled(&[C], 100, 90), "None"),
        ("data beyond memory that is served quickly", healthy().data(4_096, 400), "None"),
        ("a few short stalls", healthy().stalls(all, 19, 100), "None"),
        ("one stall that is over", healthy().stalls(&[B], 1, 4_000), "None"),
        ("bursts that reach a parent's CPU limit", healthy().requests(all, 12, 60).throttled_by_parent(all, 19), "None"),
        ("a few refusals by the rate limit", healthy().rate_limited(9), "None"),
        ("refusals by a quota", healthy().tenant(json!({"name": "full", "requests": 900, "refused": 800})), "None"),
        // Tenants.
        ("a tenant at its rate limit", healthy().rate_limited(10), "RateLimit eager"),
        ("a rate limit does not explain high latency", healthy().slow().rate_limited(800), "Unclear, RateLimit eager"),
        ("large batches", healthy().slow().batches(), "LargeWrites bulk"),
        ("large batches slow all flushes", healthy().slow().batches().flush(all, 40, 200), "LargeWrites bulk"),
        ("large batches slow a follower's flushes", healthy().slow().batches().flush(&[B, C], 40, 200), "LargeWrites bulk"),
        ("large batches delay probes", healthy().slow().batches().links(&[B, C], 1, 40), "LargeWrites bulk"),
        ("large batches reach the CPU limit", healthy().slow().batches().throttled(all, 400, 80), "LargeWrites bulk"),
        ("large batches cause compactions", healthy().slow().batches().data(4_096, 400), "LargeWrites bulk"),
        ("slow scripts beside protected neighbours", healthy().scripts(), "Scripts lua"),
        ("slow scripts among the tenant's own gets", healthy().tenant(scripts_among_gets), "Scripts lua"),
        ("slow scripts occupy the node", healthy().slow().scripts().starved(all), "Scripts lua"),
        ("two culprits beside a busy tenant", healthy().slow().scripts().batches().flood(100), "Scripts lua, LargeWrites bulk"),
        ("two culprits", healthy().slow().scripts().batches(), "Scripts lua, LargeWrites bulk"),
        ("a hot key beside protected neighbours", healthy().flood(190_000), "HotKey web"),
        ("a hot key at the rate limit", healthy().tenant(limited_key), "HotKey web"),
        ("a hot key with a large value", healthy().requests(all, 4, 80).tenant(large_key.clone()), "HotKey web"),
        ("the same key with fast requests", healthy().tenant(large_key), "None"),
        ("scans", healthy().tenant(scans), "CostlyRequests report"),
        ("many requests", healthy().slow().flood(100), "RequestRate web"),
        ("many requests reach a large CPU limit", healthy().slow().flood(100).throttled(&[A], 2_000, 60), "RequestRate web"),
        // Disks.
        ("the primary's disk", healthy().slow().flush(&[A], 50, 60), "Disk a"),
        ("the primary's disk behind many fast reads",
            healthy().flush(&[A], 50, 60).with(&[A], |signals| signals.commit = latency(20, 55, 70)), "Disk a"),
        ("the primary's disk stalls", healthy().requests(all, 6, 400).flush(&[A], 3, 400), "Disk a"),
        ("the primary's disk on a busy node", healthy().slow().flush(&[A], 50, 60).starved(all), "Disk a"),
        ("the primary's disk beside the busiest tenant", healthy().slow().flood(100).flush(&[A], 50, 60), "Disk a"),
        ("the primary's disk beside large batches", healthy().slow().batches().flush(&[A], 90, 200), "Disk a, LargeWrites bulk"),
        ("a follower's disk delays its own reads", healthy().flush(&[B], 80, 120).requests(&[B], 80, 160), "Disk b"),
        ("both followers' disks delay commits", healthy().slow().flush(&[B, C], 50, 60), "Disk b c"),
        ("all disks", healthy().slow().flush(all, 50, 60), "Disk a b c"),
        ("a hanging disk", healthy().with(&[B], |signals| signals.pending_flush_us = 5 * SECOND_US), "Disk b"),
        // CPU.
        ("the CPU limit", healthy().requests(all, 8, 80).throttled(all, 200, 60), "CpuLimit a b c"),
        ("the CPU limit delays flushes and probes",
            healthy().slow().throttled(&[A], 100, 95).flush(&[A], 60, 190).links(&[B, C], 1, 70), "CpuLimit a"),
        ("a small CPU limit beside the busiest tenant", healthy().slow().flood(100).throttled(&[A], 250, 90), "CpuLimit a"),
        ("the CPU limit with only one tenant",
            healthy().slow().without_light_tenants().flood(100).throttled(&[A], 1_000, 90), "CpuLimit a"),
        ("a busy node delays flushes and probes", healthy().slow().starved(&[A]).flush(&[A], 14, 150).links(&[B, C], 1, 30), "NodeCpu a"),
        ("a parent's CPU limit", healthy().slow().starved(&[A]).throttled_by_parent(&[A], 20), "CpuLimit a"),
        // Stalls.
        ("a stalling follower with fast requests", healthy().stalls(&[B], 20, 100), "Stall b"),
        ("stalls delay flushes and probes", healthy().stalls(&[B], 20, 650).flush(&[B], 3, 700).links(&[B], 1, 300), "Stall b"),
        ("a stalling follower on a busy node",
            healthy().stalls(&[B], 20, 650).with(&[B], |signals| signals.cpu_wait_us = 15 * SECOND_US), "Stall b"),
        ("one stall that requests have met", healthy().slow().stalls(&[A], 1, 4_000), "Stall a"),
        ("a CPU limit causes stalls", healthy().stalls(&[B], 100, 90).throttled(&[B], 50, 95), "CpuLimit b"),
        ("a busy node causes stalls", healthy().stalls(&[B], 50, 100).starved(&[B]), "NodeCpu b"),
        // Network.
        ("the primary's links", healthy().slow().links(&[B, C], 40, 42), "Network a b c"),
        ("the primary's links on a busy node", healthy().slow().links(&[B, C], 40, 50).starved(all), "Network a b c"),
        ("the primary's links without its report", healthy().slow().links(&[B, C], 40, 42).without(A), "Network a b c"),
        ("a follower's link delays its own requests", healthy().links(&[C], 50, 52).requests(&[C], 55, 110), "Network a c"),
        ("links with a varying delay", healthy().slow().links(&[B, C], 1, 40), "Network a b c"),
        // Memory.
        ("data beyond memory", healthy().slow().data(4_096, 400), "Memory a b c"),
        ("data beyond memory slows all flushes", healthy().slow().data(4_096, 400).flush(all, 30, 90), "Memory a b c"),
        // No rule applies.
        ("no evidence", healthy().slow(), "Unclear"),
        ("data beyond memory that is not read", healthy().slow().data(4_096, 0), "Unclear"),
        ("a follower's disk does not explain slow commits", healthy().slow().flush(&[B], 80, 120), "Unclear"),
        ("one follower's link does not explain slow commits", healthy().slow().links(&[C], 50, 52), "Unclear"),
    ];

    let outcomes = cases.into_iter().map(|(name, shard, expected)| (name, causes(shard), expected));
    let wrong: Vec<_> = outcomes.filter(|(_, actual, expected)| actual != expected).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
#[rustfmt::skip]
fn health_is_degraded_unless_only_the_culprit_waits() {
    let healthy = Shard::healthy;
    let waiting = |name| json!({"name": name, "requests": 400, "latency": latency(400, 40, 200)});
    let one_waits = || healthy().slow().tenant(waiting("first"));
    let cases = [
        ("no incident", healthy(), false),
        ("a rate limit", healthy().rate_limited(800), false),
        ("a culprit beside protected neighbours", healthy().slow().batches(), false),
        ("a culprit that delays a neighbour", healthy().slow().batches().tenant(waiting("victim")), true),
        ("the only tenant", healthy().slow().without_light_tenants().flood(100), true),
        ("a member's fault", healthy().stalls(&[B], 20, 650), true),
        ("an unclear cause", healthy().slow(), true),
        ("an unclear cause of one tenant", one_waits(), false),
        ("an unclear cause of two tenants", one_waits().tenant(waiting("second")), true),
        ("an unclear cause of the only tenant", healthy().slow().without_light_tenants().tenant(waiting("first")), true),
        ("an unclear cause of slow commits", one_waits().with(&[A], |signals| signals.commit = latency(2_000, 40, 200)), true),
    ];

    for (name, shard, expected) in cases {
        let diagnoses = diagnose(&shard.activity(), &TenantNames::default());
        assert_eq!(diagnoses.iter().any(|diagnosis| diagnosis.degrades_health), expected, "{name}");
    }
}

fn lines(activity: &Activity, names: &TenantNames) -> Vec<String> {
    diagnose(activity, names).iter().map(ToString::to_string).collect()
}

#[test]
fn tenant_is_named_through_its_uid_if_the_caller_may_list_it() {
    let cost = json!({"uid": "u1", "requests": 40, "cpuUs": 16 * SECOND_US, "scriptUs": 16 * SECOND_US});
    let activity = Shard::healthy().tenant(cost).activity();
    let tenant = TenantSummary {
        name: "shop-lua".to_owned(),
        namespace: Some("shop".to_owned()),
        object: Some("lua".to_owned()),
        shard: Some(0),
        uids: vec!["u1".to_owned()],
        ..TenantSummary::default()
    };

    let named = lines(&activity, &TenantNames::of([&tenant])).concat();
    assert!(named.starts_with("tenant shop-lua runs slow scripts: 93% of the cost"), "{named}");
    assert!(named.contains("`kubectl kv slowlog -t lua -n shop`"), "{named}");
    assert!(named.ends_with("in spec.tenancy.overrides of the KvCluster"), "{named}");

    let unnamed = lines(&activity, &TenantNames::default()).concat();
    assert!(unnamed.starts_with("tenant uid:u1 ") && !unnamed.contains("slowlog"), "{unnamed}");
}

#[test]
fn each_shard_is_diagnosed_by_itself() {
    let mut second = Shard::healthy().slow().flush(&[A], 50, 60);
    for report in &mut second.0 {
        report.shard = 1;
    }
    second.0.extend(Shard::healthy().0);

    let lines = lines(&second.activity(), &TenantNames::default());
    assert_eq!(lines.len(), 1);
    assert!(lines[0].starts_with("shard 1: slow disk on a (primary)"), "{lines:?}");
    assert!(lines[0].contains("failover --shard 1"), "{lines:?}");
}

#[test]
fn absent_reports_are_named() {
    let names = TenantNames::default();
    let mut partial = Shard::healthy().slow().without(A).activity();
    partial.failures.push(ActivityFailure {
        member: "a".to_owned(),
        cause: "no response".to_owned(),
    });
    assert!(lines(&partial, &names).concat().contains("no report from a"));

    partial.reports.clear();
    let text = lines(&partial, &names).concat();
    assert!(
        text.starts_with("not diagnosed: no member has sent a report (a: no response)"),
        "{text}"
    );
}
