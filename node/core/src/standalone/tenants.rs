//! Parses the file of `--tenants`. It has the fields of a Tenant resource, and omitted ones get the same defaults.
//!
//! ```yaml
//! tenants:
//! - name: acme
//!   quota: {storage: 1Gi, keys: 1000000}
//!   limits: {maxKeyLength: 512, maxValueSize: 1Mi, maxMetadataSize: 1Ki, maxListLength: 10000,
//!            maxBatchSize: 4Mi, maxBatchOperations: 1000}
//!   rateLimit: {requestsPerSecond: 1000, burst: 2000, bytesPerSecond: 10Mi}
//!   ttl: {default: 24h, max: 720h}
//!   access: ReadWrite
//!   eviction: Reject
//!   consistency: linearizable
//!   weight: 1
//!   grants: [{name: ops, admin: true}]
//! ```

use std::{
    collections::BTreeMap,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

use kvfleet_api::{
    access::TenantAccess,
    tenant::{
        Access, DefaultConsistency, Eviction, TenantConfig, TenantLimits, TenantOptions, TenantReport, Weight,
        policy::{LIMITS, Policies, Policy, ResolvedLimits},
    },
};
use kvfleet_units::encoding;
use serde::Deserialize;

use super::grants::{self, Credentials, GrantEntry, ReadFile};
use crate::{
    config::{Scalar, is_dns_label, yaml},
    state::Tenant,
};

/// The uid of all tenants from this file. It differs from that of any Tenant resource, so neither kind can take over the other's name.
const UID: &str = Tenant::STANDALONE_UID;
/// Only this much of a password file is read. It exceeds the longest password in every encoding.
const PASSWORD_FILE_BYTES: u64 = 64 << 10;

#[derive(Debug, thiserror::Error)]
pub enum TenantsFileError {
    #[error("tenants: file {}: cannot be read; check the path and its permissions", path.display())]
    Unreadable {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error("tenants: file {}: {message}", path.display())]
    Invalid {
        path: PathBuf,
        /// The field and the remedy.
        message: String,
    },
}

/// The desired configuration of one tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantSpec {
    /// The name in URLs.
    pub name: String,
    pub config: TenantConfig,
    pub access: TenantAccess,
    pub weight: Weight,
    pub options: TenantOptions,
}

impl TenantSpec {
    /// Returns a tenant without grants.
    pub fn with_limits(name: &str, limits: TenantLimits) -> TenantSpec {
        let config = TenantConfig {
            uid: UID.to_owned(),
            owner: owner(name),
            generation: 1,
            cluster_generation: 1,
            credential_generation: 1,
            previous_credential_issued_at: None,
            limits,
        };
        TenantSpec {
            name: name.to_owned(),
            config,
            access: TenantAccess::default(),
            weight: Weight::DEFAULT,
            options: TenantOptions::default(),
        }
    }
}

fn owner(name: &str) -> String {
    format!("{UID}/{name}")
}

/// Whether a stored configuration comes from a tenants file, on any shard.
pub(super) fn is_from_file(tenant: &TenantReport) -> bool {
    tenant.config.uid == UID && tenant.config.owner == owner(&tenant.name)
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct TenantsFile {
    tenants: Vec<TenantEntry>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct TenantEntry {
    name: String,
    #[serde(default)]
    quota: Section,
    #[serde(default)]
    limits: Section,
    #[serde(default)]
    ttl: Section,
    #[serde(default)]
    rate_limit: Section,
    #[serde(default)]
    access: Access,
    #[serde(default)]
    eviction: Eviction,
    #[serde(default)]
    consistency: DefaultConsistency,
    weight: Option<Scalar>,
    #[serde(default)]
    credentials: Credentials,
    #[serde(default)]
    grants: Vec<GrantEntry>,
}

/// The limits below one key, such as `quota`, by their names.
type Section = BTreeMap<String, Option<Scalar>>;

/// Reads the tenants in file order. Fails if the file is unreadable, or has an unknown field or an invalid value.
pub fn read(path: &Path, defaults: &TenantLimits) -> Result<Vec<TenantSpec>, TenantsFileError> {
    let bytes = std::fs::read(path).map_err(|source| TenantsFileError::Unreadable {
        path: path.to_owned(),
        source,
    })?;
    let text = encoding::decode(&bytes).map_err(|error| error.to_string());
    let read_file = |file: &Path| {
        let mut bytes = Vec::new();
        let file = File::open(path.parent().unwrap_or(path).join(file))?;
        file.take(PASSWORD_FILE_BYTES).read_to_end(&mut bytes).map(|_| bytes)
    };
    text.and_then(|text| parse(&text, defaults, &read_file))
        .map_err(|message| TenantsFileError::Invalid {
            path: path.to_owned(),
            message,
        })
}

pub(crate) fn parse(text: &str, defaults: &TenantLimits, read_file: ReadFile<'_>) -> Result<Vec<TenantSpec>, String> {
    let file: TenantsFile = yaml::parse(text)?;
    let mut specs: Vec<TenantSpec> = Vec::with_capacity(file.tenants.len());
    for tenant in file.tenants {
        let name = tenant.name.clone();
        if specs.iter().any(|other| other.name == name) {
            return Err(format!("tenants: `{name}` is listed twice: give each tenant its own name"));
        }
        specs.push(resolve(tenant, defaults, read_file).map_err(|problem| format!("tenant `{name}`: {problem}"))?);
    }
    Ok(specs)
}

fn resolve(tenant: TenantEntry, defaults: &TenantLimits, read_file: ReadFile<'_>) -> Result<TenantSpec, String> {
    let name = tenant.name;
    if !is_dns_label(&name) {
        return Err("name: must be a DNS label: lower-case letters, digits and `-`, at most 63 characters".to_owned());
    }

    let mut policies = Policies::default();
    for (name, section) in [
        ("quota", tenant.quota),
        ("limits", tenant.limits),
        ("ttl", tenant.ttl),
        ("rateLimit", tenant.rate_limit),
    ] {
        read_section(name, section, &mut policies.own)?;
    }
    let accepted = policies.resolve(defaults).and_then(ResolvedLimits::accept);
    let mut limits = accepted.map_err(|error| error.to_string())?;
    limits.access = tenant.access;
    limits.eviction = tenant.eviction;

    let mut spec = TenantSpec::with_limits(&name, limits);
    spec.access = grants::resolve(&name, &tenant.credentials, tenant.grants, read_file).map_err(|error| error.to_string())?;
    spec.weight = parse_weight(tenant.weight)?;
    if !policies.sets_value_size() {
        spec.options = TenantOptions::for_default_value_size(defaults);
    }
    spec.options.consistency = tenant.consistency;
    Ok(spec)
}

fn parse_weight(raw: Option<Scalar>) -> Result<Weight, String> {
    let Some(Scalar(text)) = raw else { return Ok(Weight::DEFAULT) };
    let weight = text.trim().parse().ok().and_then(Weight::new);
    weight.ok_or_else(|| format!("weight: `{text}` must be {}", Weight::EXPECTED))
}

/// Adds the fields that have a value to `policy`. Fails if a field is not a limit.
fn read_section(name: &str, section: Section, policy: &mut Policy) -> Result<(), String> {
    let paths = LIMITS.iter().map(|limit| limit.split_path());
    let known: Vec<_> = paths.filter(|(section, _)| *section == name).map(|(_, field)| field).collect();
    for (field, value) in section {
        if !known.contains(&field.as_str()) {
            return Err(format!("{name}: unknown field `{field}`, expected one of {}", known.join(", ")));
        }
        policy.extend(value.map(|Scalar(text)| (format!("{name}.{field}"), text)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use kvfleet_api::{
        access::{Grant, Holder, Permissions, Rule},
        tenant::RateLimit,
    };

    use super::*;

    fn parse(text: &str) -> Result<Vec<TenantSpec>, String> {
        super::parse(text, &TenantLimits::default(), &|file| std::fs::read(file))
    }

    #[test]
    fn omitted_fields_get_defaults() {
        let specs = parse("tenants: [{name: acme}]").expect("a name is enough");
        assert_eq!(specs.len(), 1);
        assert_eq!(specs[0].name, "acme");
        assert_eq!(specs[0].config.limits, TenantLimits::default());
        assert_eq!(specs[0].config.limits.rate_limit, RateLimit::HIGHEST);
    }

    #[test]
    fn access_and_eviction_are_read_and_empty_fields_are_omitted() {
        let text = "tenants:\n- name: acme\n  quota:\n  limits: {maxFeeds: null}\n  access: ReadOnly\n  eviction: LeastRecentlyUsed\n";
        let expected = TenantLimits {
            access: Access::ReadOnly,
            eviction: Eviction::LeastRecentlyUsed,
            ..TenantLimits::default()
        };
        assert_eq!(parse(text).expect("good")[0].config.limits, expected);
    }

    #[test]
    fn grants_are_read_with_their_holders() {
        let text = "tenants:\n- name: acme\n  credentials: {token: false}\n  grants:\n  \
                    - {name: ops, admin: true, expiresAt: 1970-01-02T01:00:00+01:00}\n  \
                    - {name: web, serviceAccount: shop/web, rules: [{scopes: [read, write], prefix: carts/}]}\n  \
                    - {name: devs, oidc: {issuer: corp, claim: team, value: 7}, rules: [{scopes: [read]}]}\n";
        let account = Holder::ServiceAccount {
            namespace: "shop".to_owned(),
            name: "web".to_owned(),
        };
        let [issuer, claim, value] = ["corp", "team", "7"].map(str::to_owned);
        let mut expected = TenantAccess::new(vec![
            Grant::new("ops", Holder::Token, Permissions::admin()),
            Grant::new("web", account, Permissions::rules([Rule::read_write("carts/")])),
            Grant::new("devs", Holder::Oidc { issuer, claim, value }, Permissions::rules([Rule::read("")])),
        ]);
        expected.own_token = false;
        expected.grants[0].expires_at = Some(86_400);
        assert_eq!(parse(text).expect("good")[0].access, expected);
        assert!(parse("tenants: [{name: acme}]").expect("good")[0].access.is_default());
    }

    #[test]
    fn invalid_grant_is_named_in_the_error() {
        for (fields, expected) in [
            ("name: b", "grants[1].rules: give 1 to 16 rules"),
            ("name: a, admin: true", "grants[1].name: an earlier grant"),
            ("name: ../b, admin: true", "grants[1].name: must have"),
            ("name: b, admin: true, secretName: s", "grants[1].secretName: needs Kubernetes"),
            (
                "name: b, admin: true, serviceAccount: web",
                "grants[1].serviceAccount: must have the form",
            ),
            ("name: b, admin: true, serviceAccount: /web", "grants[1].serviceAccount"),
            (
                "name: b, admin: true, serviceAccount: a/b, oidc: {issuer: i, claim: c, value: v}",
                "grants[1].oidc: set either",
            ),
            ("name: b, admin: true, expiresAt: tomorrow", "grants[1].expiresAt"),
            ("name: b, rules: [{scopes: [delete]}]", "grants[1].rules[0].scopes"),
            (
                "name: b, rules: [{scopes: [read], prefix: }]",
                "grants[1].rules[0].prefix: has no value",
            ),
        ] {
            let text = format!("tenants: [{{name: acme, grants: [{{name: a, admin: true}}, {{{fields}}}]}}]");
            let message = parse(&text).expect_err(fields);
            assert!(message.contains(expected), "{fields}: {message}");
        }
    }

    #[test]
    fn burst_defaults_to_two_seconds_of_requests() {
        for (rate, burst) in [(1, 2), (1_000, 2_000), (1_000_000, 1_000_000)] {
            let specs = parse(&format!("tenants: [{{name: acme, rateLimit: {{requestsPerSecond: {rate}}}}}]")).expect("good");
            assert_eq!(specs[0].config.limits.rate_limit.burst, burst);
        }
    }

    #[test]
    fn quantities_match_the_tenant_resource() {
        for storage in ["1G", "1e9", "'1e9'", "1000000000"] {
            let specs = parse(&format!("tenants: [{{name: acme, quota: {{storage: {storage}}}}}]")).expect(storage);
            assert_eq!(specs[0].config.limits.quota_storage, 1_000_000_000, "{storage}");
        }
    }

    #[test]
    fn invalid_field_is_named_in_the_error() {
        let cases = [
            ("tenants: [{name: acme, qouta: {}}]", "qouta"),
            ("tenants: [{name: acme, quota: {bytes: 1}}]", "bytes"),
            ("tenants: [{name: Acme}]", "name: must be a DNS label"),
            ("tenants: [{name: a}, {name: a}]", "twice"),
            (
                "tenants: [{name: a, quota: {storage: 1gb}}]",
                "quota.storage: `1gb` is not a quantity",
            ),
            (
                "tenants: [{name: a, limits: {maxValueSize: 9Mi}}]",
                "limits.maxValueSize: `9Mi` must be between",
            ),
            ("tenants: [{name: a, limits: {maxKeyLength: 0}}]", "limits.maxKeyLength"),
            ("tenants: [{name: a, ttl: {default: 1}}]", "ttl.default: `1` is not a duration"),
            ("tenants: [{name: a, quota: {keys: -1}}]", "quota.keys: `-1` is not a count"),
            ("tenants: [{name: a, ttl: {max: 500ms}}]", "ttl.max: `500ms` must be between"),
            (
                "tenants: [{name: a, ttl: {max: 0s}}]",
                "`0s` must be between 1s and 87600h, or leave it out",
            ),
            (
                "tenants: [{name: a, ttl: {default: 2h, max: 1h}}]",
                "ttl.default: is longer than ttl.max",
            ),
            (
                "tenants: [{name: a, rateLimit: {requestsPerSecond: 0}}]",
                "rateLimit.requestsPerSecond: `0` must be between 1",
            ),
            ("tenants: [{name: a, access: None}]", "ReadWrite"),
            ("tenant: []", "tenant"),
        ];
        for (text, expected) in cases {
            let message = parse(text).expect_err(text);
            assert!(message.contains(expected), "{text}: {message}");
        }
    }

    #[test]
    fn weight_is_optional_and_must_be_in_range() {
        let weight = |field: &str| parse(&format!("tenants: [{{name: a, {field}}}]")).map(|specs| specs[0].weight.get());
        for (field, expected) in [("", 1), ("weight: 1", 1), ("weight: 100", 100), ("weight: ' 7'", 7)] {
            assert_eq!(weight(field), Ok(expected), "{field}");
        }
        for text in ["0", "101", "-1", "1.5", "50%"] {
            let message = weight(&format!("weight: {text}")).expect_err(text);
            assert!(
                message.contains(&format!("weight: `{text}` must be a whole number from 1 to 100")),
                "{message}"
            );
        }
    }
}
