//! Checks that the CRDs are complete, small enough, up to date and consistent with the Rust types.

use std::{fs, path::Path};

use kvfleet_crds::{KvBackup, KvCluster, Tenant, cluster, definition, reference, tenant::TenantPolicy};
use kvfleet_policy::LIMITS;
use serde_json::{Value, json};

fn checkout() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// Calls `visit` for the schema of every field, with its path.
fn each_field(schema: &Value, path: &str, visit: &mut impl FnMut(&str, &Value)) {
    let properties = schema.get("properties").and_then(Value::as_object);
    for (name, field) in properties.into_iter().flatten() {
        let path = format!("{path}.{name}");
        visit(&path, field);
        each_field(field, &path, visit);
    }
    if let Some(items) = schema.get("items") {
        each_field(items, &format!("{path}[]"), visit);
    }
}

#[test]
fn every_field_has_a_description() {
    for definition in definition::all() {
        let mut fields = 0;
        each_field(definition::schema(&definition), "", &mut |path, field| {
            fields += 1;
            let described = field.get("description").and_then(Value::as_str);
            assert!(described.is_some_and(|text| text.len() > 5), "{path} has no description");
        });
        assert!(fields > 20, "the walk saw only {fields} fields");
    }
}

#[test]
fn schemas_cause_no_api_server_warnings() {
    for definition in definition::all() {
        each_field(definition::schema(&definition), "", &mut |path, field| {
            let is_rule_prefix = path.contains("grants") && path.ends_with("prefix");
            assert_eq!(field.get("nullable").is_some(), is_rule_prefix, "{path}");
            assert_ne!(field.get("default"), Some(&Value::Null), "{path} has a null default");
            if let Some(format) = field.get("format").and_then(Value::as_str) {
                assert!(["int32", "int64", "date-time"].contains(&format), "{path}: {format}");
            }
        });
    }
}

#[test]
fn every_rule_has_a_message() {
    fn walk(value: &Value, rules: &mut usize) {
        match value {
            Value::Object(members) => {
                for rule in members
                    .get("x-kubernetes-validations")
                    .and_then(Value::as_array)
                    .into_iter()
                    .flatten()
                {
                    *rules += 1;
                    let message = rule.get("message").and_then(Value::as_str).unwrap_or_default();
                    assert!(message.len() > 30, "a rule has no helpful message: {rule}");
                }
                members.values().for_each(|inner| walk(inner, rules));
            }
            Value::Array(items) => items.iter().for_each(|inner| walk(inner, rules)),
            _ => {}
        }
    }
    let mut rules = 0;
    definition::all().iter().for_each(|definition| walk(definition, &mut rules));
    assert!(rules > 30, "the walk saw only {rules} rules");
}

#[test]
fn each_definition_is_under_256_kib() {
    for definition in definition::all() {
        let yaml = serde_yaml::to_string(&definition).unwrap();
        assert!(
            yaml.len() < 256 * 1024,
            "{} has {} bytes",
            definition::plural(&definition),
            yaml.len()
        );
    }
}

#[test]
fn generated_files_are_up_to_date() {
    let files = definition::files(reference::page).unwrap();
    assert_eq!(files.len(), 2 + 2 * definition::all().len());
    for (path, content) in files {
        let found = fs::read_to_string(checkout().join(&path)).unwrap_or_default();
        assert!(
            found == content,
            "{path} differs: run `cargo run -p kvfleet-crds --bin crdgen -- --write`"
        );
        let braces = content.matches("{{").count();
        assert_eq!(
            braces,
            if path.starts_with("charts/") { 3 } else { 0 },
            "{path}: braces that Helm would parse as a template"
        );
    }
}

/// The API server must fill in the same defaults as the operator.
#[test]
fn schema_defaults_match_serde_defaults() {
    fn with_defaults(schema: &Value, input: &Value) -> Value {
        let mut object = input.clone();
        for (name, field) in schema.get("properties").and_then(Value::as_object).into_iter().flatten() {
            let members = object.as_object_mut().unwrap();
            let value = members.get(name).or(field.get("default")).cloned();
            if let Some(value) = value {
                let value = if field.get("properties").is_some() {
                    with_defaults(field, &value)
                } else {
                    value
                };
                members.insert(name.clone(), value);
            }
        }
        object
    }
    let [cluster, tenant, backup, ..] = definition::all();
    let input = json!({ "storage": { "size": "1Gi" } });
    let typed: cluster::KvClusterSpec = serde_json::from_value(input.clone()).unwrap();
    let spec = definition::schema(&cluster).pointer("/properties/spec").unwrap();
    assert_eq!(serde_json::to_value(typed).unwrap(), with_defaults(spec, &input));

    let input = json!({ "clusterRef": { "name": "demo" } });
    let typed: kvfleet_crds::TenantSpec = serde_json::from_value(input.clone()).unwrap();
    let spec = definition::schema(&tenant).pointer("/properties/spec").unwrap();
    assert_eq!(serde_json::to_value(typed).unwrap(), with_defaults(spec, &input));

    let input = json!({ "clusterRef": { "name": "demo" }, "repository": { "volume": { "claimName": "backups" } } });
    let typed: kvfleet_crds::KvBackupSpec = serde_json::from_value(input.clone()).unwrap();
    let spec = definition::schema(&backup).pointer("/properties/spec").unwrap();
    assert_eq!(serde_json::to_value(typed).unwrap(), with_defaults(spec, &input));
}

/// An object that was stored under other rules must still deserialize, so that one bad object does not hide the others.
#[test]
fn deserialization_accepts_invalid_values() {
    let cluster: KvCluster = serde_json::from_value(json!({
        "apiVersion": "kvfleet.dev/v1alpha1", "kind": "KvCluster", "metadata": { "name": "Odd" },
        "spec": { "storage": { "size": -5, "later": true }, "replicas": 4, "replication": { "heartbeatInterval": "soon" } },
    }))
    .unwrap();
    assert!(cluster.spec.storage.size.bytes().is_err());
    assert!(cluster.spec.replication.heartbeat_interval.get().is_err());
    assert_eq!(cluster.spec.replication.election_timeout.as_str(), "900ms");
}

/// Each example uses only existing, correctly spelled fields, so its values survive a round trip through the types.
#[test]
fn examples_round_trip() {
    fn contains(whole: &Value, part: &Value, path: &str) {
        match part {
            Value::Object(members) => members.iter().for_each(|(name, inner)| {
                let found = whole.get(name).unwrap_or_else(|| panic!("{path}.{name} is not a field"));
                contains(found, inner, &format!("{path}.{name}"));
            }),
            Value::Array(items) => items.iter().enumerate().for_each(|(index, inner)| {
                contains(whole.get(index).unwrap(), inner, &format!("{path}[{index}]"));
            }),
            scalar => assert_eq!(whole, scalar, "{path}"),
        }
    }
    let mut documents = 0;
    for entry in fs::read_dir(checkout().join("examples")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|extension| extension != "yaml") {
            continue;
        }
        for document in serde_yaml::Deserializer::from_str(&fs::read_to_string(&path).unwrap()) {
            let input: Value = serde::Deserialize::deserialize(document).unwrap();
            let name = path.display().to_string();
            let read = match input.get("kind").and_then(Value::as_str) {
                Some("KvCluster") => serde_json::to_value(serde_json::from_value::<KvCluster>(input.clone()).unwrap()),
                Some("Tenant") => serde_json::to_value(serde_json::from_value::<Tenant>(input.clone()).unwrap()),
                Some("KvBackup") => serde_json::to_value(serde_json::from_value::<KvBackup>(input.clone()).unwrap()),
                Some("KvRestore") => serde_json::to_value(serde_json::from_value::<kvfleet_crds::KvRestore>(input.clone()).unwrap()),
                Some("Namespace") => continue,
                other => panic!("{name}: unexpected kind {other:?}"),
            };
            contains(&read.unwrap(), &input, &name);

            // The sections of the limits are maps, which keep an unknown field.
            let tenant = (input["kind"] == "Tenant").then_some(&input["spec"]);
            let tenancy = ["/spec/tenancy/defaults", "/spec/tenancy/ceilings"].map(|pointer| input.pointer(pointer));
            for policy in tenancy.into_iter().chain([tenant]).flatten() {
                let policy: TenantPolicy = serde_json::from_value(policy.clone()).unwrap();
                for path in policy.values().into_keys().filter(|path| path != "weight") {
                    assert!(LIMITS.iter().any(|limit| limit.path == path), "{name}: {path} is not a field");
                }
            }
            documents += 1;
        }
    }
    assert!(documents >= 6, "the examples hold only {documents} documents");
}

/// A failed pattern makes the API server quote the regular expression, whereas a rule has a readable message.
#[test]
fn no_field_is_validated_by_a_bare_pattern() {
    for definition in definition::all() {
        assert!(
            !definition.to_string().contains("\"pattern\":"),
            "{}",
            definition::plural(&definition)
        );
    }
}

#[test]
fn kubectl_get_shows_the_reason_without_wide_output() {
    for definition in definition::all() {
        let columns = definition["spec"]["versions"][0]["additionalPrinterColumns"].as_array().unwrap();
        let reason = columns.iter().find(|column| column["name"] == "Reason").unwrap();
        assert_eq!(reason["priority"].as_i64().unwrap_or(0), 0, "{}", definition::plural(&definition));
    }
}

#[test]
fn only_a_tenant_takes_its_defaults_from_the_cluster() {
    let page = reference::page(&definition::all());
    let row = |field: &str| page.lines().find(|line| line.starts_with(&format!("| `{field}` |"))).unwrap();
    assert!(row("quota.keys").ends_with("Default: the cluster's, or else 1000000. |"));
    assert!(row("tenancy.defaults.quota.keys").ends_with("Default: 1000000. |"));
    assert!(row("tenancy.ceilings.quota.keys").ends_with("Default: no ceiling. |"));
    for line in page.lines().filter(|line| line.starts_with("| `tenancy.")) {
        assert!(!line.contains("Default: the cluster's"), "{line}");
    }
}
