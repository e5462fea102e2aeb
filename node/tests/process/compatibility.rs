//! Tests that the current types parse responses that a later release has extended.

use std::fmt::Debug;

use kvfleet_api::{
    Code, Problem,
    admin::{ChangeKind, ChangeStage, MemberReport, MemberState, Role, SettingsStatus},
    error::Outcome,
    tenant::{Access, Eviction, TenantReport, TenantState},
    usage::Usage,
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::{
    admin::{Admin, start_with, tenant},
    http::admin_request_with,
};

fn highest_rate() -> Value {
    json!({"requestsPerSecond": 1_000_000, "burst": 1_000_000, "bytesPerSecond": null})
}

fn get(admin: &Admin, path: &str) -> Value {
    let response = match path {
        "usage" => admin.demo.request(admin.data, "GET", path, &[], b""),
        _ => admin_request_with(admin.address, &admin.as_operator, "GET", path, &[], None),
    };
    response.expect("a response").json()
}

#[test]
fn missing_rate_limit_defaults_to_highest() {
    let admin = start_with(&[]);
    let put = admin.operator("PUT", "/admin/tenants/acme", Some(tenant(1, 4096)));
    assert_eq!(put.json()["config"]["limits"]["rateLimit"], highest_rate(), "{put:?}");
    assert_eq!(get(&admin, "usage")["limits"]["rateLimit"], highest_rate());
}

/// Adds an unknown field to every object. `grantRevisions` is a map by name, and has no fields.
fn extend(value: &mut Value) {
    match value {
        Value::Object(object) => {
            let fields = object.iter_mut().filter(|(name, _)| *name != "grantRevisions");
            fields.for_each(|(_, value)| extend(value));
            object.insert("addedLater".to_owned(), json!({"list": [1, null]}));
        }
        Value::Array(array) => array.iter_mut().for_each(extend),
        _ => {}
    }
}

fn parse<T: DeserializeOwned>(response: &Value) -> T {
    serde_json::from_str(&response.to_string()).unwrap_or_else(|error| panic!("{error}: {response}"))
}

fn assert_tolerates_fields<T: DeserializeOwned + PartialEq + Debug>(mut response: Value) {
    let before: T = parse(&response);
    extend(&mut response);
    assert_eq!(parse::<T>(&response), before);
}

#[test]
fn unknown_fields_are_skipped_in_responses_and_refused_in_requests() {
    let admin = start_with(&[]);
    assert_tolerates_fields::<Usage>(get(&admin, "usage"));
    assert_tolerates_fields::<MemberReport>(get(&admin, "/admin/members"));
    assert_tolerates_fields::<Vec<TenantReport>>(get(&admin, "/admin/tenants"));
    assert_tolerates_fields::<SettingsStatus>(get(&admin, "/admin/settings"));
    assert_tolerates_fields::<Problem>(get(&admin, "/admin/nothing"));

    for (path, part, pointer) in [
        ("/admin/tenants/demo", "config", ""),
        ("/admin/tenants/demo", "config", "/limits"),
        ("/admin/tenants/demo", "config", "/limits/rateLimit"),
        ("/admin/settings", "settings", ""),
    ] {
        let mut body = get(&admin, path)[part].take();
        body.pointer_mut(pointer).expect(pointer)["addedLater"] = json!(1);
        let refused = admin.operator("PUT", path, Some(body));
        refused.assert_refused(400, "invalid-body");
        assert_eq!(refused.json()["pointer"], format!("{pointer}/addedLater"));
    }
}

fn with_unknown_values<T: DeserializeOwned>(mut response: Value, pointers: &[&str]) -> T {
    for pointer in pointers {
        *response.pointer_mut(pointer).expect(pointer) = json!("AddedLater");
    }
    parse(&response)
}

#[test]
fn unknown_enum_values_fall_back_in_responses_and_are_refused_in_requests() {
    let admin = start_with(&[]);
    let mut report = get(&admin, "/admin/members");
    report["change"] = json!({"kind": "Replace", "id": "7", "sinceMs": 1, "stage": "Adding"});
    let report: MemberReport = with_unknown_values(report, &["/state", "/role", "/members/0/role", "/change/kind", "/change/stage"]);
    assert_eq!(
        (report.state, report.role, report.members[0].role),
        (MemberState::Draining, Some(Role::Follower), Role::Follower)
    );
    let change = report.change.map(|change| (change.kind, change.stage));
    assert_eq!(change, Some((ChangeKind::Promote, ChangeStage::Committing)));

    let mut demo = get(&admin, "/admin/tenants/demo");
    let status: TenantReport = with_unknown_values(demo.clone(), &["/state", "/config/limits/access", "/config/limits/eviction"]);
    assert_eq!(
        (status.state, status.config.limits.access, status.config.limits.eviction),
        (TenantState::Released, Access::ReadWrite, Eviction::LeastRecentlyUsed)
    );
    let usage: Usage = with_unknown_values(get(&admin, "usage"), &["/limits/access", "/limits/eviction"]);
    assert_eq!(usage.limits, status.config.limits);

    demo["config"]["limits"]["access"] = json!("AddedLater");
    let refused = admin.operator("PUT", "/admin/tenants/demo", Some(demo["config"].take()));
    refused.assert_refused(400, "invalid-body");
}

#[test]
fn unknown_error_code_preserves_other_problem_fields() {
    let mut problem = Problem::new(Code::NotYetSupported, "finish the upgrade", "");
    problem.outcome = Some(Outcome::NotApplied);
    let response = json!(problem);
    let original: Problem = parse(&response);
    assert_eq!((original.code_text(), json!(original)), ("not-yet-supported", response.clone()));

    let unknown: Problem = with_unknown_values(response, &["/code", "/outcome"]);
    assert_eq!((unknown.code, unknown.code_text()), (Code::Internal, "AddedLater"));
    assert_eq!((unknown.status, unknown.retryable, &unknown.detail), (501, true, &original.detail));
    assert_eq!(unknown.outcome, Some(Outcome::Unknown));
}
