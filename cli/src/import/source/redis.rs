//! Reads one database of a running Redis server with SCAN. Only reading commands are sent.

mod elements;
mod key;
mod keys;
mod large;
mod stream;

use ::redis::{Value, cmd};
use indicatif::ProgressBar;
use kvfleet_redis::escape::record_key;

use self::key::Key;
use crate::{
    connect::redis::{Login, RedisServer, Session},
    error::Result,
    import::{
        record::{Position, Skip},
        sink::Sink,
    },
    output::count,
};

pub const LOGIN: Login = Login {
    password_variable: "REDISCLI_AUTH",
    flag_prefix: "--redis",
    rights: "the rights `~* +@read +select +info`",
    url_hint: ". For etcd and Consul, import the output of etcdctl or `consul kv export`",
};
const SCAN_COUNT: u64 = 500;

pub fn read(server: &RedisServer, pattern: Option<&str>, sink: &mut Sink, progress: &ProgressBar) -> Result<()> {
    let mut session = server.connect()?;
    check_scope(&mut session, server, sink, progress)?;
    let filter = pattern.map(|pattern| ("MATCH", pattern));
    let mut cursor = 0_u64;
    let mut number = 0;
    loop {
        let names: Vec<Vec<u8>>;
        (cursor, names) = session.query(cmd("SCAN").arg(cursor).arg(filter).arg("COUNT").arg(SCAN_COUNT))?;
        progress.inc(names.len() as u64);
        let keys = distinct_keys(names, &mut number, sink)?;
        keys::read(&mut session, keys, sink)?;
        if cursor == 0 {
            break;
        }
    }
    if number == 0
        && let Some(pattern) = pattern
    {
        sink.warn(format!(
            "no key matches {pattern}; --match compares the whole key, so end a prefix with *"
        ));
    }
    Ok(())
}

/// Reports the names that SCAN has returned before, and returns the others.
fn distinct_keys(names: Vec<Vec<u8>>, number: &mut u64, sink: &mut Sink) -> Result<Vec<Key>> {
    let mut keys = Vec::new();
    for bytes in names {
        *number += 1;
        let position = Position::Entry(*number);
        let name = record_key(0, &bytes);
        if sink.is_new(&name) {
            keys.push(Key { position, bytes, name });
        } else {
            sink.skip(position, &name, Skip::Repeated)?;
        }
    }
    Ok(keys)
}

/// Reports the keys that the scan cannot reach: those of other databases, of the other nodes of a cluster, and of a replica's primary.
fn check_scope(session: &mut Session<'_>, server: &RedisServer, sink: &mut Sink, progress: &ProgressBar) -> Result<()> {
    let Some(Value::BulkString(info)) = session.pipeline([cmd("INFO")])?.pop() else {
        sink.warn("INFO is not allowed, so it is unknown whether other databases or cluster nodes hold keys".to_owned());
        return Ok(());
    };
    let info = String::from_utf8_lossy(&info);
    // In kvfleet, Keyspace is empty for a credential that cannot read all keys.
    let knows_databases = info.lines().any(|line| line.starts_with("db") || line == "kvfleet_keys:0");
    for (name, value) in info.lines().filter_map(|line| line.split_once(':')) {
        if (name, value) == ("cluster_enabled", "1") {
            sink.partial("this node of a Redis Cluster has only a part of the keys; import each primary with --allow-partial")?;
        }
        match (name, value) {
            ("master_link_down_since_seconds", "-1") => {
                sink.partial("this replica has not synchronized with its primary; import the primary")?
            }
            ("master_link_down_since_seconds", _) => sink.partial(&format!(
                "this replica lost its primary {value:.20} seconds ago; import the primary"
            ))?,
            ("kvfleet_version", _) if !knows_databases => {
                sink.warn("kvfleet does not report other databases; `kubectl kv export` copies all".to_owned())
            }
            _ => {}
        }
        let keys = || value.strip_prefix("keys=")?.split(',').next()?.parse::<u64>().ok();
        match name.strip_prefix("db").and_then(|number| number.parse::<i64>().ok()).zip(keys()) {
            Some((number, keys)) if number == server.database() => progress.set_length(keys),
            Some((number, keys)) if !server.names_database => sink.partial(&format!(
                "database {number} has {}, and an import reads only one database; end the URL in /0 or /{number} to choose one, \
                 copy all with `kubectl kv redis sync`",
                count(keys, "key")
            ))?,
            Some((number, keys)) => sink.warn(format!(
                "database {number} has {}, which this import does not read; import it with a URL that ends in /{number} and with a --prefix, \
                 or copy all databases with `kubectl kv redis sync`",
                count(keys, "key")
            )),
            None => {}
        }
    }
    Ok(())
}
