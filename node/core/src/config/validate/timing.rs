//! Validates the Raft timing and the other durations.

use std::time::Duration;

use crate::config::{arguments::RawValue, error::ConfigError, validated::RaftTiming, value};

/// The election timeout must cover a few lost heartbeats, or the shard would change its leader needlessly.
const HEARTBEATS_PER_ELECTION: u32 = 6;

pub(super) fn parse_drain_delay(text: &str) -> Result<Duration, String> {
    match value::duration(text)? {
        // A supervisor kills the process after its grace period, and requests in flight need some of that.
        delay if delay.as_secs() > 30 => Err("is too long: at most 30s".to_owned()),
        delay => Ok(delay),
    }
}

pub(super) fn parse_disk_timeout(text: &str) -> Result<Duration, String> {
    match value::duration(text)? {
        short if short.as_secs() < 2 => {
            Err("is too short: at least 2s, so that a leader can transfer leadership before it exits".to_owned())
        }
        timeout => Ok(timeout),
    }
}

pub(super) fn parse_retention(text: &str) -> Result<Duration, String> {
    match value::duration(text)? {
        long if long.as_secs() > 7 * 24 * 3_600 => Err("is too long: at most 168h".to_owned()),
        retention => Ok(retention),
    }
}

pub(super) fn raft_timing(heartbeat: &RawValue, election: &RawValue, max_batch: &RawValue) -> Result<RaftTiming, ConfigError> {
    let heartbeat_interval = heartbeat.parse(value::duration)?;
    let election_timeout = election.parse(value::duration)?;
    if heartbeat_interval.as_millis() < 10 {
        return Err(heartbeat.invalid("is too short: at least 10ms"));
    }
    if election_timeout < heartbeat_interval * HEARTBEATS_PER_ELECTION {
        return Err(election.invalid(format!(
            "must be at least {HEARTBEATS_PER_ELECTION} times heartbeatInterval ({}): raise it, or shorten heartbeatInterval",
            heartbeat.text
        )));
    }
    if election_timeout.as_secs() > 60 {
        return Err(election.invalid("is too long: at most 60s, or the shard stays without a leader for minutes"));
    }
    let max_batch = max_batch.parse(|text| match value::unsigned(text)? {
        count @ 1..=65_536 => Ok(count),
        _ => Err("must be between 1 and 65536".to_owned()),
    })?;
    Ok(RaftTiming {
        heartbeat_interval,
        election_timeout,
        max_batch,
    })
}
