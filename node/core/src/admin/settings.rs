//! `GET` and `PUT /admin/settings`: the replicated settings, which take effect without a restart.

use axum::{Json, body::Bytes, extract::State};
use kvfleet_api::{
    Code,
    admin::{Settings, SettingsStatus},
};

use super::{context::AdminContext, failure};
use crate::{
    config::LogLevel,
    protocol::{json, problem::Failure},
    state::{Command, Response},
};

pub(super) async fn read(State(member): State<AdminContext>) -> Result<Json<SettingsStatus>, Failure> {
    let point = member.group.read_barrier(member.deadline()).await?;
    Ok(Json(point.view.settings_status()))
}

pub(super) async fn put(State(member): State<AdminContext>, body: Bytes) -> Result<Json<SettingsStatus>, Failure> {
    let settings: Settings = json::parse(&json::to_utf8(body)?)?;
    validate(&settings)?;
    match member.group.propose(Command::PutSettings(settings), member.deadline()).await? {
        Response::Settings(status) => Ok(Json(*status)),
        Response::Refused(refusal) => Err(failure::refusal(&refusal)),
        other => Err(failure::internal(format!("unexpected response to a settings update: {other:?}"))),
    }
}

/// Rejects invalid settings before they reach the log.
fn validate(settings: &Settings) -> Result<(), Failure> {
    // The pattern has no `..`, so that a new setting must be listed here.
    let Settings {
        generation: _,
        log_level,
        sweep_interval_ms,
        scan_items,
        scan_bytes,
        request_timeout_ms,
        max_request_timeout_ms,
        hold_level: _,
        idempotency_retention_ms,
        tombstone_retention_ms,
        history_retention_ms,
        long_poll_ms,
    } = settings;

    let within = |value: u64, min: u64, max: u64| (min..=max).contains(&value);
    let checks = [
        (
            "logLevel",
            log_level.parse::<LogLevel>().is_ok(),
            "must be trace, debug, info, warn or error",
        ),
        (
            "sweepIntervalMs",
            within(*sweep_interval_ms, 10, 86_400_000),
            "must be between 10 and 86400000",
        ),
        (
            "idempotencyRetentionMs",
            within(*idempotency_retention_ms, 1_000, 86_400_000),
            "must be between 1000 and 86400000",
        ),
        ("scanItems", within((*scan_items).into(), 1, 1_000), "must be between 1 and 1000"),
        ("scanBytes", within(*scan_bytes, 1_024, 8 << 20), "must be between 1024 and 8388608"),
        (
            "maxRequestTimeoutMs",
            within(*max_request_timeout_ms, 1, 60_000),
            "must be between 1 and 60000",
        ),
        (
            "requestTimeoutMs",
            within(*request_timeout_ms, 1, *max_request_timeout_ms),
            "must be at least 1 and at most maxRequestTimeoutMs",
        ),
        (
            "tombstoneRetentionMs",
            within(*tombstone_retention_ms, 60_000, Settings::TOMBSTONE_RETENTION_MAX_MS),
            "must be between 60000 and 604800000",
        ),
        (
            "historyRetentionMs",
            within(*history_retention_ms, 60_000, 604_800_000),
            "must be between 60000 and 604800000",
        ),
        (
            "longPollMs",
            within(*long_poll_ms, 1_000, 300_000),
            "must be between 1000 and 300000",
        ),
    ];

    match checks.into_iter().find(|(_, valid, _)| !valid) {
        None => Ok(()),
        Some((field, _, remedy)) => Err(Failure::new(Code::InvalidBody, format!("{field} {remedy}")).pointer(format!("/{field}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn out_of_range_settings_are_rejected() {
        type Change = fn(&mut Settings);
        validate(&Settings::default()).expect("the defaults");
        let cases: [(&str, Change); 12] = [
            ("/logLevel", |settings| settings.log_level = "loud".into()),
            ("/sweepIntervalMs", |settings| settings.sweep_interval_ms = 0),
            ("/idempotencyRetentionMs", |settings| settings.idempotency_retention_ms = 86_400_001),
            ("/scanItems", |settings| settings.scan_items = 1_001),
            ("/scanBytes", |settings| settings.scan_bytes = 9 << 20),
            ("/requestTimeoutMs", |settings| settings.request_timeout_ms = 0),
            ("/requestTimeoutMs", |settings| settings.request_timeout_ms = 70_000),
            ("/maxRequestTimeoutMs", |settings| settings.max_request_timeout_ms = 70_000),
            ("/tombstoneRetentionMs", |settings| settings.tombstone_retention_ms = 59_999),
            ("/tombstoneRetentionMs", |settings| settings.tombstone_retention_ms = 604_800_001),
            ("/historyRetentionMs", |settings| settings.history_retention_ms = 604_800_001),
            ("/longPollMs", |settings| settings.long_poll_ms = 300_001),
        ];
        for (pointer, change) in cases {
            let mut settings = Settings::default();
            change(&mut settings);
            assert_eq!(validate(&settings).expect_err(pointer).0.pointer.as_deref(), Some(pointer));
        }
    }
}
