//! JSON bodies for release 0.1.0, whose members and Rust client reject unknown fields in limits, tenant configurations and settings
//! (docs/internals/adr/0003).

use serde_json::{Map, Value, json};

use crate::{
    admin::{Settings, SettingsStatus},
    tenant::{RateLimit, TenantConfig, TenantLimits, TenantStatus},
    usage::Usage,
};

const LIMITS: [&str; 8] = [
    "quotaStorage",
    "quotaKeys",
    "maxKeyLength",
    "maxValueSize",
    "maxMetadataSize",
    "ttlDefaultMs",
    "ttlMaxMs",
    "access",
];
const CONFIG: [&str; 6] = ["uid", "owner", "generation", "clusterGeneration", "credentialGeneration", "limits"];
const SETTINGS: [&str; 7] = [
    "generation",
    "logLevel",
    "sweepIntervalMs",
    "scanItems",
    "scanBytes",
    "requestTimeoutMs",
    "maxRequestTimeoutMs",
];

/// Returns the body of `PUT /admin/tenants/{name}` without the newer limits that have their default.
///
/// Send it only to a member of 0.1.0: a member of 0.2.0 reads a missing rate limit as [`RateLimit::DEFAULT_0_2`].
pub fn tenant_request(config: &TenantConfig) -> Value {
    let mut body = json!(config);
    omit_defaults(&mut body, "/limits", &LIMITS, &json!(TenantLimits::default()));
    body
}

/// Returns the body of `PUT /admin/settings` without the newer settings that have their default. It means the same to every release.
pub fn settings_request(settings: &Settings) -> Value {
    let mut body = json!(settings);
    omit_defaults(&mut body, "", &SETTINGS, &json!(Settings::default()));
    body
}

/// Returns the response of `GET /usage` without the newer limits that have a default of this release or of 0.2.0.
///
/// Other limits stay, because the Rust client of 0.2.0 sends the same request as that of 0.1.0.
pub fn usage_response(usage: &Usage) -> Value {
    let mut defaults = TenantLimits::default();
    if usage.limits.rate_limit == RateLimit::DEFAULT_0_2 {
        defaults.rate_limit = RateLimit::DEFAULT_0_2;
    }
    let mut body = json!(usage);
    omit_defaults(&mut body, "/limits", &LIMITS, &json!(defaults));
    body
}

/// Returns a tenant's status with only the configuration that 0.1.0 knows.
pub fn tenant_response(status: &TenantStatus) -> Value {
    let mut body = json!(status);
    keep(&mut body, "/config", &CONFIG);
    keep(&mut body, "/config/limits", &LIMITS);
    body
}

/// Returns the status of the settings with only those that 0.1.0 knows.
pub fn settings_response(status: &SettingsStatus) -> Value {
    let mut body = json!(status);
    keep(&mut body, "/settings", &SETTINGS);
    body
}

fn keep(body: &mut Value, pointer: &str, known: &[&str]) {
    if let Some(object) = object_at(body, pointer) {
        object.retain(|name, _| known.contains(&name.as_str()));
    }
}

fn omit_defaults(body: &mut Value, pointer: &str, known: &[&str], defaults: &Value) {
    if let Some(object) = object_at(body, pointer) {
        object.retain(|name, value| known.contains(&name.as_str()) || defaults.get(name) != Some(value));
    }
}

fn object_at<'a>(body: &'a mut Value, pointer: &str) -> Option<&'a mut Map<String, Value>> {
    body.pointer_mut(pointer)?.as_object_mut()
}
