//! A model of the manual's rules for defaults, ceilings and overrides. It shares no code with the operator.

use std::collections::BTreeMap;

use fastrand::Rng;
use serde_json::{Value, json};

pub const TENANTS: [&str; 2] = ["acme", "beta"];

/// From the widest to the strictest.
const ACCESS: [&str; 3] = ["ReadWrite", "ReadOnly", "Suspended"];
const NO_LIMIT: u64 = u64::MAX;
const RATE: &str = "rateLimit.requestsPerSecond";
const BURST: &str = "rateLimit.burst";

/// The path in a manifest, the pointer in the members' report, the built-in default, and the step between the values that edits choose.
const FIELDS: [(&str, &str, u64, u64); 9] = [
    ("quota.storage", "/config/limits/quotaStorage", 1 << 30, 1 << 29),
    ("quota.keys", "/config/limits/quotaKeys", 1_000_000, 400_000),
    ("limits.maxKeyLength", "/config/limits/maxKeyLength", 512, 200),
    ("ttl.default", "/config/limits/ttlDefaultMs", NO_LIMIT, 60_000),
    ("ttl.max", "/config/limits/ttlMaxMs", NO_LIMIT, 60_000),
    (RATE, "/config/limits/rateLimit/requestsPerSecond", 1_000_000, 100),
    (BURST, "/config/limits/rateLimit/burst", 1_000_000, 150),
    (
        "rateLimit.bytesPerSecond",
        "/config/limits/rateLimit/bytesPerSecond",
        NO_LIMIT,
        1 << 20,
    ),
    ("weight", "/weight", 1, 1),
];

/// The fields that one part of a manifest sets. `access` is an index into [`ACCESS`].
type Values = BTreeMap<&'static str, u64>;

#[derive(Debug, Default)]
pub struct Policy {
    defaults: Values,
    ceilings: Values,
    overrides: BTreeMap<&'static str, Values>,
    specs: BTreeMap<&'static str, Values>,
}

impl Policy {
    /// Sets or removes up to three fields of the defaults, the ceilings, an override or a Tenant. The schema accepts the result.
    pub fn edit(&mut self, rng: &mut Rng) {
        let tenant = TENANTS[rng.usize(..TENANTS.len())];
        let (values, has_access) = match rng.u8(..7) {
            0 => (&mut self.defaults, false),
            1 | 2 => (&mut self.ceilings, false),
            3 => (self.overrides.entry(tenant).or_default(), true),
            _ => (self.specs.entry(tenant).or_default(), true),
        };
        if rng.u8(..8) == 0 {
            return values.clear();
        }

        for _ in 0..rng.u8(1..=3) {
            let (path, _, _, step) = FIELDS[rng.usize(..FIELDS.len())];
            match rng.u8(..8) {
                0 if has_access => values.insert("access", rng.u64(..3)),
                0 | 1 => values.remove(path),
                _ => values.insert(path, step * rng.u64(1..=5)),
            };
        }
        if values.get("ttl.max").is_some_and(|max| values.get("ttl.default") > Some(max)) {
            values.remove("ttl.default");
        }
    }

    /// Returns the part of the KvCluster's spec that the model determines.
    pub fn cluster_spec(&self) -> Value {
        let entry = |(tenant, values): (&&str, &Values)| {
            let mut entry = manifest(values);
            entry["tenant"] = json!(tenant);
            entry
        };
        let overrides: Vec<_> = self.overrides.iter().map(entry).collect();
        json!({ "tenancy": { "defaults": manifest(&self.defaults), "ceilings": manifest(&self.ceilings), "overrides": overrides } })
    }

    pub fn tenant_spec(&self, tenant: &str) -> Value {
        self.specs.get(tenant).map_or(json!({}), manifest)
    }

    /// Whether the Tenant stays within the ceilings that no override replaces.
    pub fn accepts(&self, tenant: &str) -> bool {
        let is_within = |path| self.imposed(tenant, path).is_some() || self.own(tenant, path) <= Some(self.ceiling(path));
        let max_ttl = self.value(tenant, "ttl.max");
        let is_max_imposed = self.imposed(tenant, "ttl.max") == Some(max_ttl) && self.own(tenant, "ttl.max") != Some(max_ttl);
        let default_ttl = self.own(tenant, "ttl.default").min(Some(self.highest(tenant, "ttl.default")));
        FIELDS.iter().all(|(path, ..)| is_within(path)) && (is_max_imposed || default_ttl <= Some(max_ttl))
    }

    /// Describes the first value of the members' report that differs from the model.
    pub fn difference(&self, tenant: &str, report: &Value) -> Option<String> {
        let access = self.own(tenant, "access").max(self.imposed(tenant, "access")).unwrap_or(0);
        if stored_access(report) != Some(access) {
            return Some(format!("access is not {}", ACCESS[access as usize]));
        }
        stored(report).find_map(|(path, value)| {
            let expected = self.value(tenant, path);
            (value != expected).then(|| format!("{path} is {value} instead of {expected}"))
        })
    }

    /// Describes the first value of the members' report that is above its override or ceiling.
    pub fn exceeded(&self, tenant: &str, report: &Value) -> Option<String> {
        if stored_access(report) < self.imposed(tenant, "access") {
            return Some("access is wider than its override".to_owned());
        }
        stored(report).find_map(|(path, value)| (value > self.highest(tenant, path)).then(|| format!("{path} is {value}")))
    }

    fn value(&self, tenant: &str, path: &str) -> u64 {
        let built_in = match path {
            BURST => 1_000_000.min(2 * self.value(tenant, RATE)),
            _ => FIELDS.iter().find(|field| field.0 == path).unwrap().2,
        };
        let default = self.imposed(tenant, path).or(self.defaults.get(path).copied());
        let value = self
            .own(tenant, path)
            .or(default)
            .unwrap_or(built_in)
            .min(self.highest(tenant, path));
        match path {
            "ttl.default" if value != NO_LIMIT => value.min(self.value(tenant, "ttl.max")),
            _ => value,
        }
    }

    fn highest(&self, tenant: &str, path: &str) -> u64 {
        let highest = self.imposed(tenant, path).unwrap_or(self.ceiling(path));
        highest.min(self.implied_burst(tenant, path).unwrap_or(NO_LIMIT))
    }

    fn ceiling(&self, path: &str) -> u64 {
        self.ceilings.get(path).copied().unwrap_or(NO_LIMIT)
    }

    fn own(&self, tenant: &str, path: &str) -> Option<u64> {
        self.specs.get(tenant)?.get(path).copied()
    }

    fn imposed(&self, tenant: &str, path: &str) -> Option<u64> {
        let values = self.overrides.get(tenant)?;
        let is_exempt = values.get(RATE).is_some_and(|rate| *rate > self.ceiling(RATE));
        let implied = self.implied_burst(tenant, path).filter(|_| is_exempt);
        values.get(path).copied().or(implied)
    }

    fn implied_burst(&self, tenant: &str, path: &str) -> Option<u64> {
        let values = self.overrides.get(tenant)?;
        let rate = values.get(RATE).filter(|_| path == BURST && !values.contains_key(BURST));
        rate.map(|rate| 2 * rate)
    }
}

fn stored(report: &Value) -> impl Iterator<Item = (&'static str, u64)> {
    FIELDS.into_iter().map(|(path, pointer, ..)| {
        let absent = if path == "weight" { 1 } else { NO_LIMIT };
        (path, report.pointer(pointer).and_then(Value::as_u64).unwrap_or(absent))
    })
}

fn stored_access(report: &Value) -> Option<u64> {
    (0..)
        .zip(ACCESS)
        .find(|(_, name)| report["config"]["limits"]["access"] == *name)
        .map(|(index, _)| index)
}

fn manifest(values: &Values) -> Value {
    let mut manifest = json!({});
    for (&path, &value) in values {
        let written = match path {
            "access" => json!(ACCESS[value as usize]),
            "ttl.default" | "ttl.max" => json!(format!("{}s", value / 1_000)),
            "quota.storage" | "rateLimit.bytesPerSecond" => json!(format!("{}Mi", value >> 20)),
            _ => json!(value),
        };
        *path.split('.').fold(&mut manifest, |object, name| &mut object[name]) = written;
    }
    manifest
}
