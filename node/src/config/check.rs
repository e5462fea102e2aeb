//! From the texts in force to a checked [`Config`]: each field alone, then what must hold between fields.

use std::{path::PathBuf, time::Duration};

use super::{
    arguments::{Given, Merged, required},
    cluster::{join_token_of, needed, peer_port, refuse, standalone},
    error::{ConfigError, Source},
    member::{Addresses, Config, Data, History, Logging, Mode, Otlp, PeerPort, RaftTiming},
    value,
};
use crate::state::{Level, Supported};

/// An election must survive a few lost heartbeats, or the shard changes its leader for nothing.
const HEARTBEATS_PER_ELECTION: u32 = 6;

pub(super) fn check(merged: Merged, alone: bool) -> Result<Config, ConfigError> {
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
    let always = |field, given| required(field, given, "always");

    let shard = always("shard", shard)?.parse(index)?;
    let name = required("name", name, "in a cluster")?.parse(value::name)?;
    let dev = always("dev", dev)?.parse(value::boolean)?;
    let logging = Logging {
        level: always("logLevel", log_level)?.parse(str::parse)?,
        format: always("logFormat", log_format)?.parse(str::parse)?,
    };
    let drain_delay = always("drainDelay", drain_delay)?.parse(delay)?;
    let compress_above = always("compressAbove", compress_above)?.parse(value::quantity)?;
    let levels = Supported {
        highest: max_level.map_or(Ok(Level::NEWEST), |given| given.parse(value::level))?,
        holds: always("holdLevel", hold_level)?.parse(value::boolean)?,
    };
    let disk_reserve = disk_reserve.map(|given| given.parse(value::quantity)).transpose()?;
    let history = History {
        bytes: history_bytes.map(|given| given.parse(value::quantity)).transpose()?,
        retention: history_retention.map(|given| given.parse(retention)).transpose()?,
    };
    let raft = timing(
        &always("heartbeatInterval", heartbeat_interval)?,
        &always("electionTimeout", election_timeout)?,
        &always("maxBatch", max_batch)?,
    )?;
    let own = [
        always("listen", listen)?,
        always("healthListen", health_listen)?,
        always("metricsListen", metrics_listen)?,
        always("adminListen", admin_listen)?,
    ];
    check_ports(own.iter().chain(&peer_listen))?;
    let engine = always("engine", engine)?;
    let in_memory = engine.parse(is_memory)?;
    let bootstrap = always("bootstrap", bootstrap)?;
    let self_replace = always("selfReplace", self_replace)?;
    let (mode, peer) = if alone {
        let of_a_cluster = [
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
        refuse(of_a_cluster, [bootstrap, self_replace])?;
        let data = match in_memory {
            true => data_in_memory(data_dir)?,
            false => data_alone(data_dir, dev, &name)?,
        };
        (Mode::Alone { data }, None)
    } else {
        if in_memory {
            return Err(engine.refuse(
                "is for a member alone (`kvnode --dev`, or --name and nothing of a cluster): in a cluster name a directory in memory, \
                 --data-dir=/dev/shm/NAME, and --self-replace, so that a member that lost it gets its place back",
            ));
        }
        let standalone = standalone(&name, &bootstrap, members, tenants, (signing_key, credentials_dir))?;
        let peer = peer_port(&name, peer_listen, peer_advertise, &standalone.members)?;
        let mode = Mode::Cluster {
            cluster_id: needed("clusterId", cluster_id)?
                .parse(|text| text.parse().map_err(|_| "is not a UUID; `kvnode certs` makes one".to_owned()))?,
            data_dir: needed("dataDir", data_dir)?.parse(value::path)?,
            tls_dir: needed("tlsDir", tls_dir)?.parse(value::path)?,
            token_keys: needed("tokenKeys", token_keys)?.parse(value::path)?,
            self_replace: self_replace.parse(value::boolean)?,
            join_token: join_token.map(|given| given.parse(join_token_of)).transpose()?,
            discover: discover.map(|given| given.parse(value::address)).transpose()?,
            standalone,
        };
        (mode, Some(peer))
    };
    Ok(Config {
        mode,
        shard,
        name,
        addresses: addresses(own, alone, peer),
        raft,
        compress_above,
        disk_reserve,
        disk_timeout: always("diskTimeout", disk_timeout)?.parse(disk_timeout_of)?,
        history,
        levels,
        drain_delay,
        logging,
        otlp: otlp(otlp_endpoint, otlp_ca_file, otlp_headers_file)?,
    })
}

fn otlp(endpoint: Option<Given>, ca_file: Option<Given>, headers_file: Option<Given>) -> Result<Option<Otlp>, ConfigError> {
    let Some(endpoint) = endpoint else {
        let unused = ca_file.or(headers_file);
        return unused.map_or(Ok(None), |given| Err(given.refuse("needs --otlp-endpoint")));
    };
    let path = |given: &Option<Given>| given.as_ref().map(|given| given.parse(value::path)).transpose();
    let otlp = Otlp {
        endpoint: endpoint.parse(value::collector)?,
        ca_file: path(&ca_file)?,
        headers_file: path(&headers_file)?,
    };
    match ca_file {
        Some(given) if !otlp.is_https() => Err(given.refuse("needs an https --otlp-endpoint")),
        _ => Ok(Some(otlp)),
    }
}

fn index(text: &str) -> Result<u32, String> {
    text.parse().map_err(|_| "must be the index of a shard: 0 or more".to_owned())
}

fn delay(text: &str) -> Result<Duration, String> {
    match value::duration(text)? {
        // A supervisor kills the process after its grace period, and requests in flight need some of that.
        delay if delay.as_secs() > 30 => Err("is too long: at most 30s".to_owned()),
        delay => Ok(delay),
    }
}

fn disk_timeout_of(text: &str) -> Result<Duration, String> {
    match value::duration(text)? {
        short if short.as_secs() < 2 => Err("is too short: at least 2s, so that a leader can hand over before it exits".to_owned()),
        timeout => Ok(timeout),
    }
}

fn retention(text: &str) -> Result<Duration, String> {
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

fn data_alone(given: Option<Given>, dev: bool, name: &str) -> Result<Data, ConfigError> {
    match given {
        Some(given) => given.parse(value::path).map(Data::Kept),
        None if dev => Ok(Data::Temporary),
        None => Ok(Data::Kept(PathBuf::from(format!("kvnode-{name}")))),
    }
}

/// A directory that is named is one to be kept.
fn data_in_memory(data_dir: Option<Given>) -> Result<Data, ConfigError> {
    match data_dir {
        None => Ok(Data::InMemory),
        Some(given) => Err(ConfigError::Conflict {
            field: given.field,
            with: "engine",
            why: "data in memory is kept in no directory that you name; drop one of the two",
        }),
    }
}

fn addresses(own: [Given; 4], alone: bool, peer: Option<PeerPort>) -> Addresses {
    let movable = own.iter().filter(|given| alone && given.origin == Source::Default);
    let movable = movable.map(|given| given.field).collect();
    let [data, health, metrics, admin] = own.map(|given| given.text.trim().to_owned());
    Addresses {
        data,
        health,
        metrics,
        admin,
        peer,
        movable,
    }
}

fn timing(heartbeat: &Given, election: &Given, max_batch: &Given) -> Result<RaftTiming, ConfigError> {
    let heartbeat_interval = heartbeat.parse(value::duration)?;
    let election_timeout = election.parse(value::duration)?;
    if heartbeat_interval.as_millis() < 10 {
        return Err(heartbeat.refuse("is too short: at least 10ms"));
    }
    if election_timeout < heartbeat_interval * HEARTBEATS_PER_ELECTION {
        return Err(election.refuse(format!(
            "must be at least {HEARTBEATS_PER_ELECTION} times heartbeatInterval ({}): raise it, or shorten heartbeatInterval",
            heartbeat.text
        )));
    }
    if election_timeout.as_secs() > 60 {
        return Err(election.refuse("is too long: at most 60s, or the shard stays without a leader for minutes"));
    }
    let max_batch = max_batch.parse(|text| match value::whole(text)? {
        count @ 1..=65_536 => Ok(count),
        _ => Err("must be between 1 and 65536".to_owned()),
    })?;
    Ok(RaftTiming {
        heartbeat_interval,
        election_timeout,
        max_batch,
    })
}

/// Checks each address, and that no two ports are one.
fn check_ports<'a>(given: impl IntoIterator<Item = &'a Given>) -> Result<(), ConfigError> {
    let mut seen: Vec<(&'static str, String)> = Vec::new();
    for port in given {
        let address = port.parse(value::address)?;
        // `[::]` takes the port in IPv4 too.
        let address = address.replace("[::]:", "0.0.0.0:");
        if let Some((other, _)) = seen.iter().find(|(_, taken)| *taken == address && !address.ends_with(":0")) {
            let why = "both listen on the same address; give each its own port";
            return Err(ConfigError::Conflict {
                field: port.field,
                with: other,
                why,
            });
        }
        seen.push((port.field, address));
    }
    Ok(())
}
