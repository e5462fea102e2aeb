//! The source or the target: a connection, and what its server supports.

use std::collections::{BTreeMap, BTreeSet};

use kvfleet_redis::{escape::DATABASES, request};
use redis::{Arg, Cmd, FromRedisValue, Value, cmd};

use super::observation::{Observation, OwnCalls};
use crate::{
    connect::redis::{Bytes, NO_ARGUMENTS, Page, Pager, RedisServer, Session, command},
    error::{Error, ErrorKind, Result},
};

/// The number of keys that are read together. Each may need one of the 1,024 cursors of a connection to the Redis port.
pub const BATCH_KEYS: usize = 500;
/// The size of a value if MEMORY is not allowed.
const ASSUMED_BYTES: u64 = 64 << 10;
const PIPELINE_COMMANDS: usize = 2_000;
/// Higher databases are found only through INFO.
const MAX_PROBED_DATABASES: i64 = 256;
/// A duration is read again if the readings of the clock around it are further apart.
const MAX_TIMING_GAP_MS: i64 = 500;
const TIMING_ATTEMPTS: usize = 10;

pub struct Endpoint<'a> {
    pub server: &'a RedisServer,
    pub label: String,
    pub run_id: Option<String>,
    pub is_kvfleet: bool,
    pub is_kvrocks: bool,
    /// Redis 6 lacks PEXPIRETIME and the counters of streams.
    pub is_before_7: bool,
    /// Whether the last request failed in a way that a new connection may fix.
    pub is_broken: bool,
    own_calls: OwnCalls,
    session: Session<'a>,
    database: i64,
}

impl<'a> Endpoint<'a> {
    pub fn connect(server: &'a RedisServer, role: &str) -> Result<Self> {
        let label = format!("the {role} ({})", server.name());
        let mut endpoint = Endpoint {
            server,
            session: server.connect().map_err(|error| error.context(&label))?,
            label,
            run_id: None,
            is_kvfleet: false,
            is_kvrocks: false,
            is_before_7: false,
            is_broken: false,
            own_calls: OwnCalls::default(),
            database: server.database(),
        };
        let info = endpoint.info(None)?;
        let field = |name: &str| info.get(name).map(String::as_str);
        if field("cluster_enabled") == Some("1") {
            return Err(
                endpoint.unusable("a node of a Redis Cluster has only a part of the keys; use `kubectl kv import` for each primary")
            );
        }
        if field("redis_mode").or(field("server_mode")) == Some("sentinel") {
            let cause = "a Sentinel holds no keys; use the primary that `SENTINEL GET-MASTER-ADDR-BY-NAME` returns";
            return Err(Error::other(cause).context(&endpoint.label));
        }
        endpoint.check_role(&info)?;
        endpoint.run_id = info.get("run_id").cloned();
        endpoint.is_kvfleet = field("kvfleet_version").is_some();
        endpoint.is_kvrocks = field("kvrocks_version").is_some();
        let probe = endpoint.pipeline([command("PEXPIRETIME", b"key", NO_ARGUMENTS)])?.next();
        endpoint.is_before_7 = matches!(probe, Some(Value::ServerError(error)) if error.code() == "ERR");
        Ok(endpoint)
    }

    fn check_role(&self, info: &BTreeMap<String, String>) -> Result<()> {
        match info.get("role").map(String::as_str) {
            Some("slave" | "replica") => Err(self.unusable("it is a replica, which may lack the last writes; use its primary")),
            _ => Ok(()),
        }
    }

    /// Fails if the server has become a replica.
    pub fn observe(&mut self) -> Result<Observation> {
        let mut info = BTreeMap::new();
        // Redis 6 takes one section at a time. A section that the server refuses counts as missing evidence.
        for reply in self.pipeline(Observation::SECTIONS.map(|section| command("INFO", section.as_bytes(), NO_ARGUMENTS)))? {
            info.extend(fields(&self.require::<String>(Some(reply)).unwrap_or_default()));
        }
        self.check_role(&info)?;
        Ok(Observation::of(&info, self.own_calls))
    }

    pub fn has_field_expiry(&self) -> bool {
        !self.is_kvfleet && self.session.has_field_expiry
    }

    pub fn unusable(&self, cause: &str) -> Error {
        Error::usage(cause).context(&self.label)
    }

    /// Whether both connections reach the same Redis or the same tenant, also through different addresses or credentials.
    pub fn is_same_server(&mut self, other: &mut Self) -> Result<bool> {
        if !self.is_kvfleet || !other.is_kvfleet {
            return Ok(self.run_id.is_some() && self.run_id == other.run_id);
        }
        let name = format!("kubectl-kv-{}-{}", std::process::id(), self.now_ms()?);
        self.query::<()>(cmd("CLIENT").arg("SETNAME").arg(&name))?;
        let reply = other.pipeline([command("CLIENT", b"LIST", NO_ARGUMENTS)])?.next();
        // A credential that cannot read all keys may not list the clients.
        Ok(other.require::<String>(reply).is_ok_and(|clients| clients.contains(&name)))
    }

    pub fn check_for_writes(&mut self) -> Result<()> {
        if self.is_before_7 {
            return Err(self.unusable("a target needs Redis 7.0 or later"));
        }
        if self.setting("maxmemory-policy")?.is_some_and(|policy| policy != "noeviction") {
            return Err(self.unusable(
                "it could evict keys that were already checked; until the switch, set `eviction: Reject` in a Tenant, \
                 or `maxmemory-policy noeviction` in Redis",
            ));
        }
        Ok(())
    }

    pub fn reconnect(&mut self) -> Result<()> {
        self.session = self.server.connect().map_err(|error| error.context(&self.label))?;
        self.database = self.server.database();
        self.is_broken = false;
        Ok(())
    }

    /// Returns a reply for each command. A reply is an error only if that concerns the command itself.
    pub fn pipeline(&mut self, commands: impl IntoIterator<Item = Cmd>) -> Result<std::vec::IntoIter<Value>> {
        let mut commands = commands.into_iter().peekable();
        let mut replies = Vec::new();
        while commands.peek().is_some() {
            let received = self.session.pipeline(commands.by_ref().take(PIPELINE_COMMANDS));
            match received.and_then(|part| part.iter().try_for_each(check_state).map(|()| part)) {
                Ok(part) => replies.extend(part),
                Err(error) => {
                    self.is_broken = error.kind != ErrorKind::Denied;
                    return Err(error.context(&self.label));
                }
            }
        }
        Ok(replies.into_iter())
    }

    /// Converts a reply. Returns `None` if its key or group has been deleted or replaced.
    pub fn convert<T: FromRedisValue>(&self, reply: Option<Value>) -> Result<Option<T>> {
        match reply {
            Some(Value::Nil) => Ok(None),
            reply => self.session.convert(reply).map_err(|error| error.context(&self.label)),
        }
    }

    pub fn require<T: FromRedisValue>(&self, reply: Option<Value>) -> Result<T> {
        self.convert(reply)?
            .ok_or_else(|| Error::other("a reply is empty").context(&self.label))
    }

    fn query<T: FromRedisValue>(&mut self, command: &Cmd) -> Result<T> {
        let reply = self.pipeline([command.clone()])?.next();
        self.require(reply)
    }

    /// Sends a command without arguments for each key.
    pub fn each<T: FromRedisValue>(&mut self, words: &str, keys: &[impl AsRef<[u8]>]) -> Result<Vec<T>> {
        let replies = self.pipeline(keys.iter().map(|key| command(words, key.as_ref(), NO_ARGUMENTS)))?;
        replies.map(|reply| self.require(Some(reply))).collect()
    }

    /// Returns each reply with the server's time in milliseconds, to which the durations in it refer.
    pub fn timed(&mut self, commands: impl Iterator<Item = Cmd>) -> Result<Vec<(i64, Option<Value>)>> {
        // Some servers refuse every transaction while their memory is full.
        let between_times = |command: &Cmd| [cmd("TIME"), command.clone(), cmd("TIME")];
        let parse = |server: &Self, replies: &mut std::vec::IntoIter<Value>| {
            let start = milliseconds(server.require(replies.next())?);
            let reply = replies.next();
            let end = milliseconds(server.require(replies.next())?);
            Ok::<_, Error>((end - start <= MAX_TIMING_GAP_MS).then_some((start.midpoint(end), reply)))
        };
        let commands = Vec::from_iter(commands);
        let mut replies = self.pipeline(commands.iter().flat_map(between_times))?;
        let mut results = Vec::new();
        for command in &commands {
            let mut result = parse(self, &mut replies)?;
            for _ in 1..TIMING_ATTEMPTS {
                if result.is_none() {
                    let mut again = self.pipeline(between_times(command))?;
                    result = parse(self, &mut again)?;
                }
            }
            results.push(result.ok_or_else(|| Error::unavailable("it is too busy to report exact times").context(&self.label))?);
        }
        Ok(results)
    }

    pub fn page(&self, pager: &mut Pager, reply: Value) -> Result<Option<Page>> {
        pager.accept(&self.session, reply).map_err(|error| error.context(&self.label))
    }

    /// Estimates the bytes of each value.
    pub fn sizes(&mut self, keys: &[Bytes]) -> Result<Vec<u64>> {
        if !self.session.has_memory_usage {
            return Ok(vec![ASSUMED_BYTES; keys.len()]);
        }
        let replies = self.pipeline(keys.iter().map(|key| command("MEMORY USAGE", key, NO_ARGUMENTS)))?;
        Ok(replies
            .map(|reply| self.convert(Some(reply)).map_or(ASSUMED_BYTES, Option::unwrap_or_default))
            .collect())
    }

    pub fn now_ms(&mut self) -> Result<i64> {
        self.query(&cmd("TIME")).map(milliseconds)
    }

    fn info(&mut self, section: Option<&str>) -> Result<BTreeMap<String, String>> {
        let text: String = self.query(cmd("INFO").arg(section))?;
        Ok(fields(&text).collect())
    }

    /// Returns `None` if the server does not reveal the setting.
    pub fn setting(&mut self, name: &str) -> Result<Option<String>> {
        let reply = self.pipeline([command("CONFIG GET", name.as_bytes(), NO_ARGUMENTS)])?.next();
        let words = self.require::<Vec<String>>(reply).ok();
        self.own_calls.config += u64::from(words.is_some());
        Ok(words.and_then(|mut words| words.pop()))
    }

    /// Returns the databases that may hold keys.
    pub fn databases(&mut self) -> Result<Vec<i64>> {
        // The INFO of the Redis port may be a few seconds old.
        if self.is_kvfleet {
            return Ok((0..DATABASES).map(i64::from).collect());
        }
        let listed = self.info(Some("keyspace"))?;
        let mut databases: BTreeSet<_> = listed.keys().filter_map(|name| name.strip_prefix("db")?.parse().ok()).collect();
        // Some servers list none of their databases.
        if databases.is_empty() && !self.has_database(i32::MAX.into())? {
            for database in 1..MAX_PROBED_DATABASES {
                if !self.has_database(database)? {
                    break;
                }
                databases.extend((self.count_keys(database)? > 0).then_some(database));
            }
        }
        databases.insert(0);
        Ok(databases.into_iter().collect())
    }

    pub fn has_other_databases(&mut self) -> Result<bool> {
        let own = format!("db{}", self.server.database());
        Ok(self
            .info(Some("keyspace"))?
            .keys()
            .any(|name| name.starts_with("db") && *name != own))
    }

    /// A server with a single database may accept every number.
    pub fn has_database(&mut self, database: i64) -> Result<bool> {
        match self.pipeline([cmd("SELECT").arg(database).clone()])?.next() {
            Some(Value::ServerError(error)) if error.code() == "ERR" => return Ok(false),
            reply => self.require::<()>(reply)?,
        }
        self.database = database;
        Ok(true)
    }

    pub fn select(&mut self, database: i64) -> Result<()> {
        if database != self.database {
            let selected = self.query::<()>(cmd("SELECT").arg(database));
            selected.map_err(|error| error.context(format!("database {database}")))?;
            self.database = database;
        }
        Ok(())
    }

    /// In Redis, the result includes expired keys that it has not yet removed.
    pub fn count_keys(&mut self, database: i64) -> Result<u64> {
        // DBSIZE reads all keys of a tenant that has several databases. The counts of INFO may be estimates, but their sum is exact.
        if self.is_kvfleet
            && let Some(line) = self.info(Some("keyspace"))?.get(&format!("db{database}"))
            && let Some(keys) = line.split(',').find_map(|field| field.strip_prefix("keys=")?.parse().ok())
        {
            return Ok(keys);
        }
        self.select(database)?;
        self.query(&cmd("DBSIZE"))
    }

    pub fn scan(&mut self, database: i64, cursor: u64) -> Result<(u64, Vec<Bytes>)> {
        self.select(database)?;
        self.query(cmd("SCAN").arg(cursor).arg("COUNT").arg(BATCH_KEYS))
    }

    /// Sends the commands of several keys, and returns the first error of each key.
    pub fn write(&mut self, edits: Vec<Vec<Cmd>>) -> Result<Vec<Option<String>>> {
        let fits = |command: &Cmd| !self.is_kvfleet || fits_redis_port(command);
        let edits: Vec<_> = edits.into_iter().map(|edit| edit.iter().all(fits).then_some(edit)).collect();
        let lengths: Vec<_> = edits.iter().map(|edit| edit.as_ref().map(Vec::len)).collect();
        self.own_calls.writes += lengths.iter().flatten().sum::<usize>() as u64;
        let mut replies = self.pipeline(edits.into_iter().flatten().flatten())?;
        let mut errors = Vec::new();
        for length in lengths {
            let mut first = length
                .is_none()
                .then(|| "a value exceeds the 16 MiB of a command; split it".to_owned());
            for reply in replies.by_ref().take(length.unwrap_or(0)) {
                match reply {
                    Value::ServerError(ref error) if !["ERR", "WRONGTYPE", "NOGROUP", "BUSYGROUP"].contains(&error.code()) => {
                        self.require::<()>(Some(reply))?;
                    }
                    Value::ServerError(error) if first.is_none() => first = Some(error.details().unwrap_or(error.code()).to_owned()),
                    _ => {}
                }
            }
            errors.push(first);
        }
        Ok(errors)
    }
}

fn fields(info: &str) -> impl Iterator<Item = (String, String)> {
    let fields = info.lines().filter_map(|line| line.split_once(':'));
    fields.map(|(name, value)| (name.to_owned(), value.to_owned()))
}

fn milliseconds((seconds, microseconds): (i64, i64)) -> i64 {
    seconds.saturating_mul(1_000).saturating_add(microseconds / 1_000)
}

/// Fails if a reply reports the state of the server instead of the result of its command.
fn check_state(reply: &Value) -> Result<()> {
    let Value::ServerError(error) = reply else { return Ok(()) };
    let details = error.details().unwrap_or_default();
    match error.code() {
        "OOM" => Err(Error::new(
            ErrorKind::Denied,
            "it is full: raise the Tenant's quota or the members' storage.size, or the maxmemory of a Redis",
        )),
        code if code == "TRYAGAIN" || details.starts_with("outcome unknown") => Err(Error::unavailable(details)),
        _ => Ok(()),
    }
}

/// The Redis port closes the connection after a command that is too large.
fn fits_redis_port(command: &Cmd) -> bool {
    let bytes = |argument| if let Arg::Simple(bytes) = argument { Some(bytes) } else { None };
    let arguments: Vec<&[u8]> = command.args_iter().filter_map(bytes).collect();
    request::size(&arguments) <= request::MAX_COMMAND_BYTES
}
