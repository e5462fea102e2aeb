//! Handlers for `/admin/tenants`. A tenant's configuration is replicated through the log, and the response has the revision from which it
//! applies.

use axum::{
    Json,
    body::Bytes,
    extract::{Path, RawQuery, State},
    http::StatusCode,
    response::{IntoResponse, Response as HttpResponse},
};
use kvfleet_api::{
    Code,
    access::TenantAccess,
    tenant::{DeleteMode, TenantConfig, TenantLimits, TenantOptions, TenantReport, TenantRequest, Weight},
};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::{context::AdminContext, failure};
use crate::{
    config::is_dns_label,
    protocol::{json, problem::Failure},
    state::{Command, Response},
};

/// Lists all tenants, including released ones, sorted by name.
pub(super) async fn list(State(member): State<AdminContext>) -> Result<Json<Vec<TenantReport>>, Failure> {
    let point = member.group.read_barrier(member.deadline()).await?;
    Ok(Json(point.view.tenant_reports()))
}

pub(super) async fn read(State(member): State<AdminContext>, Path(name): Path<String>) -> Result<HttpResponse, Failure> {
    let point = member.group.read_barrier(member.deadline()).await?;
    match point.view.tenant_report(&name) {
        Some(report) => Ok(Json(report).into_response()),
        None => Err(Failure::new(Code::RouteNotFound, format!("there is no tenant `{name}`"))),
    }
}

pub(super) async fn put(State(member): State<AdminContext>, Path(name): Path<String>, body: Bytes) -> Result<HttpResponse, Failure> {
    let request = parse_body(&json::to_utf8(body)?)?;
    let stored = member.views.latest().tenant(&name);
    validate(&name, &request.config, stored.as_ref().map(|tenant| &tenant.config.limits))?;
    let command = Command::put_tenant(name, request);
    respond_to_change(propose_change(&member, command).await?)
}

/// Proposes a change of a tenant. Any change may end a credential, so it also waits for the members that serve local reads.
async fn propose_change(member: &AdminContext, command: Command) -> Result<Response, Failure> {
    let deadline = member.deadline();
    let response = member.group.propose(command, deadline).await?;
    let revision = match (response.tenant_report(), &response) {
        (Some(report), _) => report.revision,
        // This response has no revision.
        (None, Response::TenantDeleted { existed: true }) => {
            let barrier = member.group.read_barrier(deadline).await;
            barrier.map_or(u64::MAX, |point| point.view.revision())
        }
        (None, _) => return Ok(response),
    };
    member.group.wait_for_revocation(revision).await;
    Ok(response)
}

/// Parses the fields of a `TenantConfig`, and the optional fields `access`, `weight` and `options` next to them.
fn parse_body(body: &[u8]) -> Result<TenantRequest, Failure> {
    #[derive(Deserialize)]
    struct OptionalFields {
        access: Option<TenantAccess>,
        weight: Option<Weight>,
        options: Option<TenantOptions>,
    }
    let OptionalFields { access, weight, options } = json::parse(body)?;
    let access = access.unwrap_or_default();
    let checked = access.validate().map_err(|error| error.within("/access"));
    checked.map_err(|error| json::invalid(&error.pointer, &error.detail))?;
    let mut fields: Map<String, Value> = json::parse(body)?;
    let config = match (fields.remove("access"), fields.remove("weight"), fields.remove("options")) {
        (None, None, None) => json::parse(body)?,
        _ => json::parse(Value::Object(fields).to_string().as_bytes())?,
    };
    Ok(TenantRequest {
        config,
        access,
        weight: weight.unwrap_or_default(),
        options: options.unwrap_or_default(),
    })
}

fn respond_to_change(response: Response) -> Result<HttpResponse, Failure> {
    match (response.tenant_report(), response) {
        (Some(report), _) => Ok(Json(report).into_response()),
        (None, Response::Refused(refusal)) => Err(failure::refusal(&refusal)),
        (None, other) => Err(failure::internal(format!("unexpected response to a change of a tenant: {other:?}"))),
    }
}

/// Takes `?mode=release|delete&uid=…`. Responds with 200 and the status for a released tenant, and 204 for a deleted or absent one.
pub(super) async fn delete(
    State(member): State<AdminContext>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
) -> Result<HttpResponse, Failure> {
    let (mode, uid) = parse_delete_query(query.as_deref().unwrap_or_default())?;
    let command = match mode {
        DeleteMode::Release => Command::ReleaseTenant { name, uid },
        DeleteMode::Delete => Command::DeleteTenant { name, uid },
    };
    match propose_change(&member, command).await? {
        Response::TenantDeleted { existed } => {
            Ok((StatusCode::NO_CONTENT, [(kvfleet_api::header::EXISTED, existed.to_string())]).into_response())
        }
        other => respond_to_change(other),
    }
}

fn parse_delete_query(query: &str) -> Result<(DeleteMode, String), Failure> {
    let invalid = |name: &str, detail: &str| Failure::new(Code::InvalidParameter, format!("{name}: {detail}")).pointer(name);
    let mut mode = None;
    let mut uid = None;
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let value = percent_encoding::percent_decode_str(value)
            .decode_utf8()
            .map_err(|_| invalid(name, "is not UTF-8"))?;
        match (name, value.as_ref()) {
            ("mode", "release") => mode = Some(DeleteMode::Release),
            ("mode", "delete") => mode = Some(DeleteMode::Delete),
            ("mode", _) => return Err(invalid("mode", "must be `release` (keep the data) or `delete` (destroy it)")),
            ("uid", "") => return Err(invalid("uid", "must be the Tenant's uid")),
            ("uid", value) => uid = Some(value.to_owned()),
            (other, _) => return Err(invalid(other, "is unknown; the parameters are mode and uid")),
        }
    }
    let mode = mode.ok_or_else(|| invalid("mode", "is required: `release` (keep the data) or `delete` (destroy it)"))?;
    let uid = uid.ok_or_else(|| {
        invalid(
            "uid",
            "is required: the Tenant's uid, which protects a later Tenant of the same name",
        )
    })?;
    Ok((mode, uid))
}

/// Rejects an invalid configuration before it reaches the log. The operator validates it too, but may be older than this member.
///
/// `stored` has the limits that this shard, another shard or a backup already holds for the tenant.
pub(super) fn validate(name: &str, config: &TenantConfig, stored: Option<&TenantLimits>) -> Result<(), Failure> {
    let invalid = |pointer: &str, detail: &str| Err(Failure::new(Code::InvalidBody, format!("{pointer} {detail}")).pointer(pointer));

    if !is_dns_label(name) {
        let detail = "a tenant's name is a DNS label: lower-case letters, digits and `-`, at most 63 characters";
        return Err(Failure::new(Code::InvalidParameter, detail));
    }
    if config.uid.is_empty() {
        return invalid("/uid", "must not be empty");
    }
    if config.owner.is_empty() {
        return invalid("/owner", "must be `<namespace>/<name>` of the Tenant");
    }
    if config.credential_generation == 0 {
        return invalid("/credentialGeneration", "starts at 1");
    }

    let checked = config.limits.check(stored);
    checked.or_else(|error| invalid(&format!("/limits{}", error.pointer), &error.problem))
}

#[cfg(test)]
mod tests {
    use kvfleet_api::tenant::policy::{LIMITS, Limit, Unit};
    use serde_json::json;

    use super::*;

    /// Compares a value with the bounds in the generated CRD. Those of a quantity or a duration are in its CEL rule.
    fn schema_allows(spec: &Value, limit: &Limit, value: u64) -> bool {
        let (section, name) = limit.split_path();
        let field = &spec["properties"][section]["properties"][name];
        let bound = |keyword: &str, before: &str| {
            let Some(rule) = field["x-kubernetes-validations"][0]["rule"].as_str() else {
                return field[keyword].as_u64().expect(limit.path);
            };
            let text = rule.split_once(before).expect(rule).1;
            limit.unit.parse(text.split([' ', '\'']).next().unwrap()).unwrap()
        };
        let range = match limit.unit {
            Unit::Milliseconds => bound("minimum", "n >= int(duration('")..=bound("maximum", "n <= int(duration('"),
            Unit::Count | Unit::Bytes => bound("minimum", "int(self) >= ")..=bound("maximum", "int(self) <= "),
        };
        range.contains(&value)
    }

    #[test]
    fn schema_tenants_file_and_admin_port_have_the_same_bounds() {
        let definition = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../crds/generated/tenants.yaml")).unwrap();
        let definition: Value = crate::config::yaml::parse(&definition).unwrap();
        let spec = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];

        for limit in LIMITS {
            let (min, max) = limit.range.clone().into_inner();
            for value in [min, max, max + 1].into_iter().chain(min.checked_sub(1)) {
                let case = format!("{} = {value}", limit.path);
                let is_valid = (min..=max).contains(&value);
                assert_eq!(schema_allows(spec, limit, value), is_valid, "{case}");

                let (section, name) = limit.split_path();
                let file = json!({"tenants": [{"name": "acme", section: {name: limit.unit.format(value)}}]});
                match crate::standalone::tenants::parse(&file.to_string(), &TenantLimits::default(), &|path| std::fs::read(path)) {
                    Ok(specs) => assert!(is_valid && (limit.get)(&specs[0].config.limits) == Some(value), "{case}"),
                    Err(message) => assert!(!is_valid && message.contains(limit.path), "{case}: {message}"),
                }

                let mut limits = TenantLimits::default();
                (limit.set)(&mut limits, value);
                let body = json!(crate::standalone::tenants::TenantSpec::with_limits("acme", limits).config);
                let request = parse_body(body.to_string().as_bytes()).expect(&case);
                let refused = validate("acme", &request.config, None)
                    .err()
                    .and_then(|Failure(problem)| problem.pointer);
                assert_eq!(refused, (!is_valid).then(|| format!("/limits{}", limit.pointer)), "{case}");
            }
        }
    }

    #[test]
    fn delete_requires_mode_and_uid() {
        assert_eq!(
            parse_delete_query("mode=delete&uid=a%2Fb").expect("both"),
            (DeleteMode::Delete, "a/b".to_owned())
        );
        assert_eq!(
            parse_delete_query("uid=u&mode=release").expect("both"),
            (DeleteMode::Release, "u".to_owned())
        );
        for (query, pointer) in [
            ("", "mode"),
            ("mode=delete", "uid"),
            ("mode=drop&uid=u", "mode"),
            ("mode=delete&uid=", "uid"),
            ("x=1", "x"),
        ] {
            assert_eq!(
                parse_delete_query(query).expect_err(query).0.pointer.as_deref(),
                Some(pointer),
                "{query}"
            );
        }
    }

    #[test]
    fn weight_is_optional_and_must_be_in_range() {
        let config = serde_json::json!({
            "uid": "u", "owner": "apps/acme", "generation": 1, "clusterGeneration": 1, "credentialGeneration": 1,
            "limits": kvfleet_api::tenant::TenantLimits::default(),
        });
        let weight_of = |body: &Value| parse_body(body.to_string().as_bytes()).map(|request| request.weight.get());
        let with_weight = |weight: &str| {
            let mut body = config.clone();
            body["weight"] = weight.parse().expect(weight);
            weight_of(&body)
        };
        assert_eq!(weight_of(&config).expect("no weight"), 1);
        for (text, expected) in [("null", 1), ("1", 1), ("100", 100)] {
            assert_eq!(with_weight(text).expect(text), expected);
        }
        for text in ["0", "101", "-1", "2.5", "\"high\""] {
            let Failure(problem) = with_weight(text).expect_err(text);
            assert_eq!((problem.code, problem.pointer.as_deref()), (Code::InvalidBody, Some("/weight")));
            assert!(problem.detail.contains("from 1 to 100"), "{}", problem.detail);
        }
    }
}
