//! Builds Tenant objects from the settings in a backup. Applied after a restore, they adopt the restored tenants.

use std::collections::BTreeSet;

use kvfleet_api::{
    access::{Grant, Holder},
    backup::TenantSettings,
    tenant::{
        TenantOptions, TenantState,
        policy::{LIMITS, Unit},
    },
};
use serde_json::{Value, json};

use crate::{
    clock,
    error::{Error, Result},
    merge::{Keep, MergePlan, Merger, TempSpace},
    recovery::{Availability, Backup},
};

/// Leaves space for a grant's name in the 253 characters of a Secret's.
const SECRET_PREFIX_CHARS: usize = 170;

/// The KvCluster that the Tenants refer to.
#[derive(Clone, Debug)]
pub struct ClusterRef {
    pub name: String,
    /// `None` for each Tenant's own namespace.
    pub namespace: Option<String>,
}

impl ClusterRef {
    /// Parses `NAME` or `NAMESPACE/NAME`.
    pub fn parse(text: &str) -> Result<Self> {
        let (namespace, name) = text
            .trim()
            .split_once('/')
            .map_or((None, text.trim()), |(left, name)| (Some(left), name));
        let is_label = |text: &str| {
            let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
            (1..=63).contains(&text.len()) && text.bytes().all(is_allowed) && text.trim_matches('-') == text
        };
        if !is_label(name) || !namespace.is_none_or(is_label) {
            return Err(Error::invalid(format!(
                "--cluster {text:?} is invalid; give the KvCluster as NAME or NAMESPACE/NAME, such as kv/prod"
            )));
        }
        let name = name.to_owned();
        let namespace = namespace.map(str::to_owned);
        Ok(ClusterRef { name, namespace })
    }
}

/// Passes each Tenant to `emit` as a YAML document. Without `names`, these are the tenants that were active at the time.
///
/// # Errors
/// If a tenant's settings cannot be read, the others are still emitted.
pub async fn write(
    backup: &Backup,
    names: &[String],
    time_ms: Option<u64>,
    cluster: &ClusterRef,
    temp: &TempSpace,
    mut emit: impl FnMut(String) -> Result<()>,
) -> Result<()> {
    backup.check_history()?;
    if time_ms.is_none() && names.is_empty() {
        backup.check_lost_tenants()?;
    }

    let mut plan = MergePlan::default();
    let mut chains = Vec::new();
    let mut errors = Vec::new();
    for name in names.iter().map(|name| name.trim()).collect::<BTreeSet<_>>() {
        chains.push((name, plan.add(&backup.catalog.select(name, time_ms)?, Keep::Settings)));
    }
    if names.is_empty() {
        let inventory = backup.inventory(time_ms).await?;
        let unnamed = inventory.listed.iter().filter(|listed| listed.name.is_none());
        errors.extend(unnamed.map(|listed| listed.no_backup()).chain(inventory.unreadable));
        for name in inventory.names {
            match backup.availability(name, time_ms) {
                Ok(Availability::Recoverable(chain)) => chains.push((name, plan.add(&chain, Keep::Settings))),
                Ok(Availability::TooNew(error)) | Err(error) => errors.push(error),
            }
        }
    }

    let merger = Merger::read(&backup.source, plan, temp).await?;
    for (name, chain) in chains {
        match merger.settings(chain).await {
            Ok((settings, _)) if settings.state == TenantState::Released && names.is_empty() => {
                tracing::info!(tenant = name, "skipped, because its Tenant had been deleted; --tenant includes it");
            }
            Ok((settings, options)) => emit(document(&tenant(name, &settings, options, cluster)))?,
            Err(error) if error.reason.is_transient() => return Err(error),
            Err(error) => errors.push(error),
        }
    }

    // The first error is returned, so only the others are logged.
    errors.dedup();
    errors
        .iter()
        .skip(1)
        .for_each(|error| tracing::error!(reason = ?error.reason, "{error}"));
    errors.into_iter().next().map_or(Ok(()), Err)
}

/// Quotes every string, because kubectl reads YAML 1.1, in which a plain `no` or `1_000` is not a string.
fn document(object: &Value) -> String {
    let yaml = serde_saphyr::to_string_with_options(object, serde_saphyr::ser_options! { quote_all: true });
    format!("---\n{}", yaml.expect("JSON values serialise").trim_end())
}

/// States every limit, because the backup does not say which came from the defaults of the former cluster. The exception is a raised
/// `maxValueSize`, because an explicit one would change which collections are paged.
fn tenant(name: &str, settings: &TenantSettings, options: TenantOptions, cluster: &ClusterRef) -> Value {
    let owner = settings.config.owner.split_once('/');
    let limits = &settings.config.limits;
    let (namespace, object_name) = owner.map_or((None, name), |(namespace, name)| (Some(namespace), name));

    let mut secrets = BTreeSet::new();
    let grants = settings.access.grants.iter();
    let grants: Vec<Value> = grants.filter_map(|declared| grant(declared, object_name, &mut secrets)).collect();

    let mut spec = json!({
        "clusterRef": {"name": cluster.name, "namespace": cluster.namespace},
        "tenantName": (object_name != name).then_some(name),
        "weight": settings.weight,
        "access": limits.access,
        "eviction": limits.eviction,
        "consistency": (!options.consistency.is_default()).then_some(options.consistency),
        "credentials": {"token": (!settings.access.own_token).then_some(false)},
        "grants": grants,
    });
    let fields = spec.as_object_mut().expect("an object");
    for limit in LIMITS {
        let is_raised = options.raised_value_size && limit.path == "limits.maxValueSize";
        let Some(value) = (limit.get)(limits).filter(|_| !is_raised) else {
            continue;
        };
        // A backup may have a quota above the maximum, which the API server would refuse.
        let value = value.min(*limit.range.end());
        let value = if limit.unit == Unit::Count {
            json!(value)
        } else {
            json!(limit.unit.format(value))
        };

        let (section, name) = limit.split_path();
        let section = fields.entry(section).or_insert_with(|| json!({}));
        section.as_object_mut().expect("an object").insert(name.to_owned(), value);
    }

    let mut object = json!({
        "apiVersion": "kvfleet.dev/v1alpha1",
        "kind": "Tenant",
        "metadata": {"name": object_name, "namespace": namespace},
        "spec": spec,
    });
    remove_empty(&mut object);
    object
}

/// The backup does not have the name of a grant's Secret, so this makes one that is not in `secrets`.
fn grant(grant: &Grant, object_name: &str, secrets: &mut BTreeSet<String>) -> Option<Value> {
    let (field, holder) = match &grant.holder {
        Holder::Token => {
            let prefix: String = object_name.chars().take(SECRET_PREFIX_CHARS).collect();
            let mut name = format!("{prefix}-{}-token", grant.name).replace(['.', '_', '@'], "-");
            if secrets.contains(&name) {
                name = format!("{name}-{}", secrets.len());
            }
            secrets.insert(name.clone());
            ("secretName", json!(name))
        }
        Holder::ServiceAccount { namespace, name } => ("serviceAccount", json!(format!("{namespace}/{name}"))),
        Holder::Oidc { issuer, claim, value } => ("oidc", json!({"issuer": issuer, "claim": claim, "value": value})),
        Holder::OidcClaims { issuer, claims } => {
            let (first, others) = claims.split_first()?;
            (
                "oidc",
                json!({"issuer": issuer, "claim": first.claim, "value": first.value, "requiredClaims": others}),
            )
        }
        _ => {
            tracing::warn!(grant = grant.name, "skipped, because this version does not know its holder");
            return None;
        }
    };
    Some(json!({
        "name": grant.name,
        field: holder,
        "admin": grant.admin.then_some(true),
        "rules": grant.rules,
        "expiresAt": grant.expires_at.map(|seconds| clock::format(seconds.saturating_mul(1_000))),
    }))
}

/// Removes the fields that are null or empty.
fn remove_empty(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_empty),
        Value::Object(fields) => fields.retain(|_, field| {
            remove_empty(field);
            ![Value::Null, json!(""), json!([]), json!({})].contains(field)
        }),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use kvfleet_api::tenant::TenantLimits;

    use super::*;

    fn settings() -> TenantSettings {
        let mut limits = TenantLimits {
            ttl_max_ms: Some(90_000),
            max_value_size: 1_000,
            quota_keys: u64::MAX,
            ..TenantLimits::default()
        };
        limits.rate_limit.bytes_per_second = Some(1 << 20);
        let rules = json!([{"scopes": ["read"], "prefix": "no"}, {"scopes": ["write"], "prefix": ""}]);
        let settings = json!({
            "state": "Active",
            "weight": 7,
            "config": {"uid": "u", "owner": "apps/shop.eu", "generation": 3, "clusterGeneration": 1, "credentialGeneration": 1, "limits": limits},
            "access": {"ownToken": false, "grants": [
                {"name": "a.b", "holder": "token", "admin": true, "expiresAt": 60},
                {"name": "a@b", "holder": "token", "admin": true},
                {"name": "web", "holder": {"serviceAccount": {"namespace": "apps", "name": "web"}}, "rules": rules},
                {"name": "sso", "holder": {"oidc": {"issuer": "corp", "claim": "s\"\n\u{85}é", "value": "1_000"}}, "admin": true},
            ]},
        });
        serde_json::from_value(settings).unwrap()
    }

    fn assert_conforms(value: &Value, schema: &Value, path: &str) {
        assert!(schema.is_object(), "the schema has no {path}");
        let allowed = schema["enum"].as_array();
        assert!(allowed.is_none_or(|allowed| allowed.contains(value)), "{path}");
        let expected = match value {
            Value::Object(fields) => {
                for (name, field) in fields {
                    assert_conforms(field, &schema["properties"][name], &format!("{path}.{name}"));
                }
                let mut required = schema["required"].as_array().into_iter().flatten();
                assert!(required.all(|name| fields.contains_key(name.as_str().unwrap())), "{path}");
                "object"
            }
            Value::Array(items) => {
                items.iter().for_each(|item| assert_conforms(item, &schema["items"], path));
                "array"
            }
            Value::Bool(_) => "boolean",
            Value::Number(_) => "integer",
            Value::String(_) | Value::Null => "string",
        };
        assert!(schema["type"] == expected || schema["x-kubernetes-int-or-string"] == true, "{path}");
    }

    #[test]
    fn tenant_has_its_former_identity_and_conforms_to_the_schema() {
        let cluster = ClusterRef::parse(" kv/prod").unwrap();
        let mut options = TenantOptions::default();
        options.consistency = kvfleet_api::tenant::DefaultConsistency::Leader;
        let yaml = document(&tenant("shop", &settings(), options, &cluster));
        let object: Value = serde_yaml::from_str(&yaml).unwrap();
        let spec = &object["spec"];
        assert_eq!(object["metadata"], json!({"name": "shop.eu", "namespace": "apps"}));
        assert_eq!(spec["consistency"], "leader");
        assert_eq!(spec["clusterRef"], json!({"name": "prod", "namespace": "kv"}));
        assert_eq!((&spec["tenantName"], &spec["ttl"]), (&json!("shop"), &json!({"max": "90s"})));
        assert_eq!(spec["quota"], json!({"storage": "1Gi", "keys": 1_000_000_000_000_u64}));
        assert_eq!(spec["credentials"], json!({"token": false}));
        let grants = json!([
            {"name": "a.b", "secretName": "shop-eu-a-b-token", "admin": true, "expiresAt": "1970-01-01T00:01:00Z"},
            {"name": "a@b", "secretName": "shop-eu-a-b-token-1", "admin": true},
            {"name": "web", "serviceAccount": "apps/web", "rules": [{"scopes": ["read"], "prefix": "no"}, {"scopes": ["write"]}]},
            {"name": "sso", "oidc": {"issuer": "corp", "claim": "s\"\n\u{85}é", "value": "1_000"}, "admin": true},
        ]);
        assert_eq!(spec["grants"], grants);
        assert_eq!(spec["weight"], 7);
        // kubectl reads YAML 1.1, in which these would not be strings.
        assert!(yaml.contains("prefix: 'no'\n") && yaml.contains("value: '1_000'\n"), "{yaml}");

        let definition = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../crds/generated/tenants.yaml")).unwrap();
        let definition: Value = serde_yaml::from_str(&definition).unwrap();
        let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        assert_conforms(spec, &schema["properties"]["spec"], "spec");
    }

    #[test]
    fn raised_value_size_does_not_become_explicit() {
        let cluster = ClusterRef::parse("prod").unwrap();
        let mut settings = settings();
        settings.config.limits.max_value_size = 8 << 20;
        let value_size = |options| tenant("shop", &settings, options, &cluster)["spec"]["limits"]["maxValueSize"].clone();
        assert_eq!(value_size(TenantOptions::default()), "8Mi");
        assert_eq!(
            value_size(TenantOptions::for_default_value_size(&settings.config.limits)),
            Value::Null
        );
    }

    #[test]
    fn invalid_cluster_names_the_flag() {
        for text in ["", "Prod", "kv/", "a/b/c"] {
            assert!(ClusterRef::parse(text).unwrap_err().message.contains("--cluster"));
        }
    }
}
