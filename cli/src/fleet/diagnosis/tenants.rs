//! The rules that name a tenant.
//!
//! They use the cost, not the number of requests. The scheduler protects the other tenants, so the rules for scripts, large writes and
//! hot keys also apply while the shard's latency is normal.

use super::{
    evidence::{Level, ShardEvidence},
    verdict::{Cause, Diagnosis},
};
use crate::{
    fleet::{
        costs::{CostRates, TenantNames, fraction},
        page::{micros, millicores, percent, rate},
    },
    output,
};

/// Low enough to name two or three culprits at once.
const MIN_SHARE: f64 = 0.15;
const DOMINANT_SHARE: f64 = 0.5;
/// The cost from which the members' scheduler treats a tenant as heavy.
const HEAVY_CORES: f64 = 0.2;
/// The cost from which slow requests matter.
const NOTABLE_CORES: f64 = 0.1;
/// The 99th percentile of a tenant's own requests.
const SLOW_REQUEST_US: u64 = 50_000;
/// The average cost of a request. A get or a put costs well below a tenth of it.
const COSTLY_REQUEST_US: f64 = 2_000.0;

const LARGE_WRITE_BYTES: f64 = 16_384.0;
const NOTABLE_LOG_BYTES_PER_SECOND: f64 = 1_048_576.0;
/// A tenant that writes this much has large writes, however many small requests lower its average.
const HEAVY_LOG_BYTES_PER_SECOND: f64 = 16.0 * 1_048_576.0;

const HOT_KEY_SHARE: f64 = 0.5;
const HOT_KEY_REQUESTS_PER_SECOND: f64 = 100.0;
/// The share of its requests that a limit refuses, or the average number that it delays.
const LIMITED: f64 = 0.1;
/// One client that waits for `Retry-After` is refused about once per second.
const RATE_LIMITED_PER_SECOND: f64 = 0.5;

pub struct Culprit<'a> {
    pub cause: Cause,
    pub name: &'a str,
    rates: &'a CostRates,
    share: f64,
}

/// Returns the tenants that cause an incident, the costliest first.
pub fn culprits<'a>(shard: &'a ShardEvidence<'_>) -> Vec<Culprit<'a>> {
    let mut culprits = Vec::new();
    for (name, rates) in &shard.tenants {
        let share = shard.share(rates);
        if let Some(cause) = classify(rates, share, shard) {
            culprits.push(Culprit { cause, name, rates, share });
        }
    }

    // A tenant with many cheap requests suffers from the slow requests of another.
    if culprits.iter().any(|culprit| culprit.cause != Cause::RequestRate) {
        culprits.retain(|culprit| culprit.cause != Cause::RequestRate);
    }
    culprits
}

fn classify(rates: &CostRates, share: f64, shard: &ShardEvidence<'_>) -> Option<Cause> {
    if share < MIN_SHARE {
        return None;
    }
    let level = shard.level();
    let is_slow = level >= Level::Elevated || rates.p99_us >= SLOW_REQUEST_US;
    let is_heavy = rates.cores >= HEAVY_CORES;
    let log_rate = rates.log_bytes_per_second;
    let is_notable = log_rate >= NOTABLE_LOG_BYTES_PER_SECOND || rates.cores >= NOTABLE_CORES;

    // A few slow scripts need not show in the percentiles, so their average time counts too.
    let has_scripts = rates.script_cores >= NOTABLE_CORES && rates.script_cores >= rates.cores / 2.0;
    if has_scripts && (is_slow || per_request(rates.script_cores * 1e6, rates) >= COSTLY_REQUEST_US) {
        return Some(Cause::Scripts);
    }

    // A hot key with a large value also causes large writes. The key is the more exact finding.
    let hottest = rates.hottest_key_requests_per_second;
    let has_hot_key = hottest >= HOT_KEY_REQUESTS_PER_SECOND && per_request(hottest, rates) >= HOT_KEY_SHARE;
    let is_limited = rates.throttled_requests >= LIMITED || per_request(rates.refused_per_second, rates) >= LIMITED;
    let is_harmful = is_heavy || is_limited || level == Level::High || (is_notable && is_slow);
    if has_hot_key && share >= DOMINANT_SHARE && is_harmful {
        return Some(Cause::HotKey);
    }

    let has_large_writes = per_request(log_rate, rates) >= LARGE_WRITE_BYTES || log_rate >= HEAVY_LOG_BYTES_PER_SECOND;
    if is_notable && has_large_writes && is_slow {
        return Some(Cause::LargeWrites);
    }

    if share < DOMINANT_SHARE || !is_heavy {
        return None;
    }
    if per_request(rates.cores * 1e6, rates) >= COSTLY_REQUEST_US && (level == Level::High || rates.p99_us >= SLOW_REQUEST_US) {
        return Some(Cause::CostlyRequests);
    }
    let is_at_cpu_limit = level >= Level::Elevated && shard.members.iter().any(|member| member.is_throttled());
    (level == Level::High || is_at_cpu_limit).then_some(Cause::RequestRate)
}

/// Names each tenant that is at its rate limit. The limit protects the other tenants, so this is no fault of the shard.
pub fn rate_limits(shard: &ShardEvidence<'_>, names: &TenantNames) -> Vec<Diagnosis> {
    let setting = if names.has_tenants_file {
        "the tenants file"
    } else {
        "the Tenant, or in spec.tenancy of the KvCluster if that sets the limit"
    };
    let mut diagnoses = Vec::new();
    for (name, rates) in &shard.tenants {
        if rates.rate_limited_per_second < RATE_LIMITED_PER_SECOND {
            continue;
        }
        let mut diagnosis = Diagnosis::new(
            Cause::RateLimit,
            format!("tenant {name} is at its rate limit"),
            format!(
                "{} refusals (429) or delays per second, at {} requests/s",
                rate(rates.rate_limited_per_second),
                rate(rates.requests_per_second)
            ),
            format!("If the traffic is intended, raise its rateLimit in {setting}"),
        );
        diagnosis.tenant = Some(name.clone());
        diagnoses.push(diagnosis);
    }
    diagnoses
}

fn per_request(per_second: f64, rates: &CostRates) -> f64 {
    fraction(per_second, rates.requests_per_second)
}

impl Culprit<'_> {
    pub fn diagnosis(&self, names: &TenantNames) -> Diagnosis {
        let rates = self.rates;
        let requests = rate(rates.requests_per_second);
        let (action, detail, remedy) = match self.cause {
            Cause::Scripts => (
                "runs slow scripts",
                format!(
                    "{} of CPU in scripts, its own p99 {}",
                    millicores(rates.script_cores),
                    micros(rates.p99_us)
                ),
                "shorten the scripts",
            ),
            Cause::LargeWrites => (
                "sends large writes",
                format!(
                    "{}/s to the log, on average {} per request",
                    output::bytes(rates.log_bytes_per_second as u64),
                    output::bytes(per_request(rates.log_bytes_per_second, rates) as u64)
                ),
                "send smaller writes",
            ),
            Cause::HotKey => (
                "has a hot key",
                format!(
                    "one key gets {} of its {requests} requests/s",
                    percent(per_request(rates.hottest_key_requests_per_second, rates).min(1.0))
                ),
                "cache or split the key",
            ),
            Cause::CostlyRequests => (
                "sends costly requests",
                format!(
                    "{requests} requests/s at {} each",
                    micros(per_request(rates.cores * 1e6, rates) as u64)
                ),
                "request less at once",
            ),
            _ => (
                "sends too many requests",
                format!("{requests} requests/s for {} of CPU", millicores(rates.cores)),
                "cache reads and combine writes",
            ),
        };

        let first_step = match names.flags(self.name) {
            Some(flags) => format!("See `kubectl kv slowlog {flags}`"),
            None => "Ask an administrator which Tenant has this uid".to_owned(),
        };
        let limit = match self.cause {
            Cause::LargeWrites => "bytesPerSecond",
            _ => "requestsPerSecond",
        };
        let setting = if names.has_tenants_file {
            "the tenants file"
        } else {
            "spec.tenancy.overrides of the KvCluster"
        };
        let mut diagnosis = Diagnosis::new(
            self.cause,
            format!("tenant {} {action}", self.name),
            format!("{} of the cost, {detail}", percent(self.share)),
            format!("{first_step}; {remedy}, or move the tenant to another shard. To throttle it, set its rateLimit.{limit} in {setting}"),
        );
        diagnosis.tenant = Some(self.name.to_owned());
        diagnosis
    }
}
