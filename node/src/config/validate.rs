//! Parses the raw settings into a [`Config`], validating each field and the constraints between fields.

use std::{path::PathBuf, time::Duration};

use super::{
    arguments::{Merged, RawValue, required},
    cluster::{parse_join_token, peer_port, reject_cluster_settings, required_in_cluster, standalone},
    error::{ConfigError, Origin},
    validated::{Addresses, Config, DataLocation, HistoryConfig, LoggingConfig, Mode, OtlpConfig, PeerPort, RaftTiming},
    value,
};
use crate::state::{Level, LevelSupport};

/// The election timeout must cover a few lost heartbeats, or the shard would change its leader needlessly.
const HEARTBEATS_PER_ELECTION: u32 = 6;

pub(super) fn validate(merged: Merged, single_node: bool) -> Result<Config, ConfigError> {
    let Merged {
        dev,
        cluster_id,
        shard,
        name,
        data_dir,
        engine,
        listen,
        health_listen,
        metrics_listen,
        admin_listen,
        peer_listen,
        peer_advertise,
        tls_dir,
        token_keys,
        heartbeat_interval,
        election_timeout,
        max_batch,
        compress_above,
        disk_reserve,
        disk_timeout,
        history_bytes,
        history_retention,
        drain_delay,
        max_level,
        hold_level,
        log_level,
        log_format,
        otlp_endpoint,
        otlp_ca_file,
        otlp_headers_file,
        members,
        bootstrap,
        discover,
        join_token,
        self_replace,
        tenants,
        signing_key,
        credentials_dir,
    } = merged;
    // These have defaults.
    let defaulted = |field, raw| required(field, raw, "always");

    let shard = defaulted("shard", shard)?.parse(parse_shard)?;
    let name = required("name", name, "in a cluster")?.parse(value::name)?;
    let dev = defaulted("dev", dev)?.parse(value::boolean)?;
    let logging = LoggingConfig {
        level: defaulted("logLevel", log_level)?.parse(str::parse)?,
        format: defaulted("logFormat", log_format)?.parse(str::parse)?,
    };
    let drain_delay = defaulted("drainDelay", drain_delay)?.parse(parse_drain_delay)?;
    let compress_above = defaulted("compressAbove", compress_above)?.parse(value::quantity)?;
    let levels = LevelSupport {
        highest: max_level.map_or(Ok(Level::NEWEST), |raw| raw.parse(value::level))?,
        hold: defaulted("holdLevel", hold_level)?.parse(value::boolean)?,
    };
    let disk_reserve = disk_reserve.map(|raw| raw.parse(value::quantity)).transpose()?;
    let history = HistoryConfig {
        bytes: history_bytes.map(|raw| raw.parse(value::quantity)).transpose()?,
        retention: history_retention.map(|raw| raw.parse(parse_retention)).transpose()?,
    };
    let raft = raft_timing(
        &defaulted("heartbeatInterval", heartbeat_interval)?,
        &defaulted("electionTimeout", election_timeout)?,
        &defaulted("maxBatch", max_batch)?,
    )?;
    let listeners = [
        defaulted("listen", listen)?,
        defaulted("healthListen", health_listen)?,
        defaulted("metricsListen", metrics_listen)?,
        defaulted("adminListen", admin_listen)?,
    ];
    check_ports(listeners.iter().chain(&peer_listen))?;
    let engine = defaulted("engine", engine)?;
    let in_memory = engine.parse(is_memory)?;
    let bootstrap = defaulted("bootstrap", bootstrap)?;
    let self_replace = defaulted("selfReplace", self_replace)?;
    let (mode, peer) = if single_node {
        let cluster_only = [
            cluster_id,
            tls_dir,
            token_keys,
            peer_listen,
            peer_advertise,
            members,
            discover,
            join_token,
            tenants,
            signing_key,
            credentials_dir,
        ];
        reject_cluster_settings(cluster_only, [bootstrap, self_replace])?;
        let data = match in_memory {
            true => data_in_memory(data_dir)?,
            false => single_node_data(data_dir, dev, &name)?,
        };
        (Mode::SingleNode { data }, None)
    } else {
        if in_memory {
            return Err(engine.invalid(
                "requires single-node mode (`kvnode --dev`, or --name without cluster settings): in a cluster, use a directory in \
                 memory, --data-dir=/dev/shm/NAME, with --self-replace, so that a member that loses it rejoins the group",
            ));
        }
        let standalone = standalone(&name, &bootstrap, members, tenants, (signing_key, credentials_dir))?;
        let peer = peer_port(&name, peer_listen, peer_advertise, &standalone.members)?;
        let mode = Mode::Cluster {
            cluster_id: required_in_cluster("clusterId", cluster_id)?
                .parse(|text| text.parse().map_err(|_| "is not a UUID; `kvnode certs` makes one".to_owned()))?,
            data_dir: required_in_cluster("dataDir", data_dir)?.parse(value::path)?,
            tls_dir: required_in_cluster("tlsDir", tls_dir)?.parse(value::path)?,
            token_keys: required_in_cluster("tokenKeys", token_keys)?.parse(value::path)?,
            self_replace: self_replace.parse(value::boolean)?,
            join_token: join_token.map(|raw| raw.parse(parse_join_token)).transpose()?,
            discover: discover.map(|raw| raw.parse(value::address)).transpose()?,
            standalone,
        };
        (mode, Some(peer))
    };
    Ok(Config {
        mode,
        shard,
        name,
        addresses: addresses(listeners, single_node, peer),
        raft,
        compress_above,
        disk_reserve,
        disk_timeout: defaulted("diskTimeout", disk_timeout)?.parse(parse_disk_timeout)?,
        history,
        levels,
        drain_delay,
        logging,
        otlp: otlp(otlp_endpoint, otlp_ca_file, otlp_headers_file)?,
    })
}

fn otlp(endpoint: Option<RawValue>, ca_file: Option<RawValue>, headers_file: Option<RawValue>) -> Result<Option<OtlpConfig>, ConfigError> {
    let Some(endpoint) = endpoint else {
        let unused = ca_file.or(headers_file);
        return unused.map_or(Ok(None), |raw| Err(raw.invalid("needs --otlp-endpoint")));
    };
    let path = |raw: &Option<RawValue>| raw.as_ref().map(|raw| raw.parse(value::path)).transpose();
    let otlp = OtlpConfig {
        endpoint: endpoint.parse(value::collector_url)?,
        ca_file: path(&ca_file)?,
        headers_file: path(&headers_file)?,
    };
    match ca_file {
        Some(raw) if !otlp.is_https() => Err(raw.invalid("needs an https --otlp-endpoint")),
        _ => Ok(Some(otlp)),
    }
}

fn parse_shard(text: &str) -> Result<u32, String> {
    text.parse().map_err(|_| "must be the index of a shard: 0 or more".to_owned())
}

fn parse_drain_delay(text: &str) -> Result<Duration, String> {
    match value::duration(text)? {
        // A supervisor kills the process after its grace period, and requests in flight need some of that.
        delay if delay.as_secs() > 30 => Err("is too long: at most 30s".to_owned()),
        delay => Ok(delay),
    }
}

fn parse_disk_timeout(text: &str) -> Result<Duration, String> {
    match value::duration(text)? {
        short if short.as_secs() < 2 => {
            Err("is too short: at least 2s, so that a leader can transfer leadership before it exits".to_owned())
        }
        timeout => Ok(timeout),
    }
}

fn parse_retention(text: &str) -> Result<Duration, String> {
    match value::duration(text)? {
        long if long.as_secs() > 7 * 24 * 3_600 => Err("is too long: at most 168h".to_owned()),
        retention => Ok(retention),
    }
}

fn is_memory(text: &str) -> Result<bool, String> {
    match text.trim() {
        "file" => Ok(false),
        "memory" => Ok(true),
        _ => Err("must be file or memory".to_owned()),
    }
}

fn single_node_data(raw: Option<RawValue>, dev: bool, name: &str) -> Result<DataLocation, ConfigError> {
    match raw {
        Some(raw) => raw.parse(value::path).map(DataLocation::Persistent),
        None if dev => Ok(DataLocation::Temporary),
        None => Ok(DataLocation::Persistent(PathBuf::from(format!("kvnode-{name}")))),
    }
}

/// Rejects an explicit data directory, which implies that the data should persist.
fn data_in_memory(data_dir: Option<RawValue>) -> Result<DataLocation, ConfigError> {
    match data_dir {
        None => Ok(DataLocation::InMemory),
        Some(raw) => Err(ConfigError::Conflict {
            field: raw.field,
            with: "engine",
            reason: "the memory engine does not use a data directory; remove one of the two settings",
        }),
    }
}

fn addresses(listeners: [RawValue; 4], single_node: bool, peer: Option<PeerPort>) -> Addresses {
    let movable = listeners.iter().filter(|raw| single_node && raw.origin == Origin::Default);
    let movable = movable.map(|raw| raw.field).collect();
    let [data, health, metrics, admin] = listeners.map(|raw| raw.text.trim().to_owned());
    Addresses {
        data,
        health,
        metrics,
        admin,
        peer,
        movable,
    }
}

fn raft_timing(heartbeat: &RawValue, election: &RawValue, max_batch: &RawValue) -> Result<RaftTiming, ConfigError> {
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

/// Validates each listen address and rejects duplicates.
fn check_ports<'a>(raw: impl IntoIterator<Item = &'a RawValue>) -> Result<(), ConfigError> {
    let mut used: Vec<(&'static str, String)> = Vec::new();
    for port in raw {
        let address = port.parse(value::address)?;
        // `[::]` also binds the IPv4 port.
        let address = address.replace("[::]:", "0.0.0.0:");
        if let Some((other, _)) = used
            .iter()
            .find(|(_, other_address)| *other_address == address && !address.ends_with(":0"))
        {
            let reason = "both listen on the same address; give each its own port";
            return Err(ConfigError::Conflict {
                field: port.field,
                with: other,
                reason,
            });
        }
        used.push((port.field, address));
    }
    Ok(())
}
