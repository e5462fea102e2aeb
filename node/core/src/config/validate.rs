//! Parses the raw settings into a [`Config`], validating each field and the constraints between fields.

mod network;
mod storage;
mod timing;

use kvfleet_api::access::TlsMode;

use self::{
    network::{addresses, check_ports, otlp},
    storage::{data_in_memory, is_memory, parse_memory_limit, parse_page_above, parse_worker_keys, single_node_data},
    timing::{parse_disk_timeout, parse_drain_delay, parse_retention, raft_timing},
};
use super::{
    arguments::{Merged, required},
    cluster::{parse_join_token, peer_port, reject_cluster_settings, required_in_cluster, standalone},
    error::ConfigError,
    validated::{Config, HistoryConfig, Mode},
    value,
};
use crate::{
    logging::LoggingConfig,
    state::{Level, LevelSupport},
};

/// Each tenant adds 23 time series per member. The KvCluster CRD has the same bound.
const MAX_TENANT_METRICS: u16 = 100;

pub(super) fn validate(merged: Merged, single_node: bool) -> Result<Config, ConfigError> {
    let Merged {
        dev,
        cluster_id,
        shard,
        name,
        data_dir,
        engine,
        listen,
        redis_listen,
        redis_scripts,
        redis_page_above,
        redis_worker_keys,
        health_listen,
        metrics_listen,
        admin_listen,
        peer_listen,
        peer_advertise,
        tls_dir,
        tls_mode,
        token_keys,
        heartbeat_interval,
        election_timeout,
        max_batch,
        compress_above,
        memory_limit,
        disk_reserve,
        disk_timeout,
        history_bytes,
        history_retention,
        drain_delay,
        max_level,
        hold_level,
        log_level,
        log_format,
        tenant_metrics,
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
    check_ports(listeners.iter().chain(&peer_listen).chain(&redis_listen))?;
    // Not 6379, which a developer's own Redis may need.
    let redis = redis_listen
        .map(|raw| raw.text.trim().to_owned())
        .or_else(|| dev.then(|| "127.0.0.1:0".to_owned()));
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
        let data = if in_memory {
            data_in_memory(data_dir)?
        } else {
            single_node_data(data_dir, dev, &name)?
        };
        let tls = tls_mode.map(|raw| raw.parse(parse_tls_mode)).transpose()?;
        (Mode::SingleNode { data, tls }, None)
    } else {
        if let Some(raw) = tls_mode {
            return Err(raw.invalid("requires single-node mode (`kvnode --dev`): in a cluster, set `tls` in the access.json of --tls-dir"));
        }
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
        addresses: addresses(listeners, single_node, peer, redis),
        redis_scripts: defaulted("redisScripts", redis_scripts)?.parse(value::boolean)?,
        redis_page_above: redis_page_above.map(|raw| raw.parse(parse_page_above)).transpose()?,
        redis_worker_keys: defaulted("redisWorkerKeys", redis_worker_keys)?.parse(parse_worker_keys)?,
        raft,
        compress_above,
        memory_limit: memory_limit.map(|raw| raw.parse(parse_memory_limit)).transpose()?,
        disk_reserve,
        disk_timeout: defaulted("diskTimeout", disk_timeout)?.parse(parse_disk_timeout)?,
        history,
        levels,
        drain_delay,
        logging,
        tenant_metrics: defaulted("tenantMetrics", tenant_metrics)?.parse(parse_tenant_metrics)?,
        otlp: otlp(otlp_endpoint, otlp_ca_file, otlp_headers_file)?,
    })
}

fn parse_tls_mode(text: &str) -> Result<TlsMode, String> {
    match text.to_ascii_lowercase().as_str() {
        "off" => Ok(TlsMode::Off),
        "optional" => Ok(TlsMode::Optional),
        "required" => Ok(TlsMode::Required),
        _ => Err("must be Off, Optional or Required".to_owned()),
    }
}

fn parse_tenant_metrics(text: &str) -> Result<u16, String> {
    let limit = text.parse().ok().filter(|limit| *limit <= MAX_TENANT_METRICS);
    limit.ok_or_else(|| format!("must be a number of tenants from 0 (off) to {MAX_TENANT_METRICS}"))
}

fn parse_shard(text: &str) -> Result<u32, String> {
    text.parse().map_err(|_| "must be the index of a shard: 0 or more".to_owned())
}
