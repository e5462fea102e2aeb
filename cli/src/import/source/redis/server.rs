//! The address and the credentials of a Redis server, and a connection to it. No error contains the password.

use std::{path::PathBuf, time::Duration};

use redis::{
    Client, ClientTlsConfig, Cmd, Connection, ConnectionLike, FromRedisValue, IntoConnectionInfo, RedisError, TlsCertificates, Value,
};
use reqwest::Url;

use crate::{
    connect::read_text,
    error::{Error, ErrorKind, Result},
};

const PASSWORD_VARIABLE: &str = "REDISCLI_AUTH";

#[derive(Clone, Debug, clap::Args)]
pub struct TlsFiles {
    /// The CA of a rediss:// server. Default: the system's
    #[arg(long, value_name = "FILE")]
    redis_ca_file: Option<PathBuf>,
    /// The client certificate for a rediss:// server
    #[arg(long, value_name = "FILE", requires = "redis_key_file")]
    redis_cert_file: Option<PathBuf>,
    /// The key of that certificate
    #[arg(long, value_name = "FILE", requires = "redis_cert_file")]
    redis_key_file: Option<PathBuf>,
}

pub struct RedisServer {
    client: Client,
    password: Option<String>,
    timeout: Duration,
}

pub struct Session<'a> {
    server: &'a RedisServer,
    connection: Connection,
}

impl RedisServer {
    pub fn new(url: &str, tls: &TlsFiles, timeout: Duration) -> Result<Self> {
        let malformed = || {
            Error::usage(format!(
                "a URL must look like redis://[USER@]HOST[:PORT][/DATABASE], or rediss:// for TLS, with the password in {PASSWORD_VARIABLE}. \
                 For etcd and Consul, import the output of etcdctl or `consul kv export`"
            ))
        };
        let url = Url::parse(url).map_err(|_| malformed())?;
        if url.password().is_some() {
            return Err(Error::usage(format!(
                "other users of this machine can see a password in an argument; remove it from the URL, and set {PASSWORD_VARIABLE}"
            )));
        }
        if !["redis", "rediss"].contains(&url.scheme()) || url.query().is_some() || url.fragment().is_some() {
            return Err(malformed());
        }
        let mut info = url.as_str().into_connection_info().map_err(|_| malformed())?;
        let password = std::env::var(PASSWORD_VARIABLE).ok().filter(|password| !password.is_empty());
        if let Some(password) = &password {
            let settings = info.redis_settings().clone().set_password(password);
            info = info.set_redis_settings(settings);
        } else if !url.username().is_empty() {
            return Err(Error::usage(format!(
                "the URL names a user; set {PASSWORD_VARIABLE} to that user's password"
            )));
        }
        let client = match tls.read()? {
            Some(certificates) => Client::build_with_tls(info, certificates),
            None => Client::open(info),
        };
        Ok(RedisServer {
            client: client.map_err(|error| Error::usage(format!("cannot use the --redis-*-file options: {error}")))?,
            password,
            timeout,
        })
    }

    pub fn name(&self) -> String {
        format!("Redis at {}", self.client.get_connection_info().addr())
    }

    pub(super) fn database(&self) -> i64 {
        self.client.get_connection_info().redis_settings().db()
    }

    pub(super) fn connect(&self) -> Result<Session<'_>> {
        let connect = || {
            let connection = self.client.get_connection_with_timeout(self.timeout)?;
            connection.set_read_timeout(Some(self.timeout))?;
            connection.set_write_timeout(Some(self.timeout))?;
            Ok(connection)
        };
        let connection = connect().map_err(|error| self.describe(&error))?;
        Ok(Session { server: self, connection })
    }

    fn describe(&self, error: &RedisError) -> Error {
        // A server may quote the arguments of a command that it rejects, and cut them off.
        let text = error.to_string();
        let text = text.split(", with args").next().unwrap_or_default();
        let text = self
            .password
            .as_ref()
            .map_or_else(|| text.to_owned(), |password| text.replace(password, "<password>"));
        if error.kind() == redis::ErrorKind::AuthenticationFailed || text.contains("NOAUTH") || text.contains("WRONGPASS") {
            let remedy = format!("set {PASSWORD_VARIABLE} to the password, and name any user in the URL: redis://USER@HOST");
            Error::new(ErrorKind::Denied, format!("authentication failed; {remedy}"))
        } else if error.code() == Some("NOPERM") {
            Error::new(
                ErrorKind::Denied,
                format!("{text}; the user needs the rights `~* +@read +select +info`"),
            )
        } else if text.contains("CertificateRequired") {
            Error::new(
                ErrorKind::Denied,
                "it requires a client certificate; pass --redis-cert-file and --redis-key-file",
            )
        } else if text.contains("certificate") {
            Error::other(format!(
                "{text}; pass its CA with --redis-ca-file, and use a host name that its certificate lists"
            ))
        } else if error.is_timeout() {
            Error::unavailable("no response within --request-timeout; check the address, and whether it needs redis:// or rediss://")
        } else if error.is_io_error() {
            Error::unavailable(format!("{text}; check the address, and whether it needs redis:// or rediss://"))
        } else {
            Error::other(text)
        }
    }
}

impl TlsFiles {
    fn read(&self) -> Result<Option<TlsCertificates>> {
        let read = |flag, file: &Option<PathBuf>| file.as_ref().map(|file| read_text(flag, file).map(String::into_bytes)).transpose();
        let root_cert = read("--redis-ca-file", &self.redis_ca_file)?;
        let pair = read("--redis-cert-file", &self.redis_cert_file)?.zip(read("--redis-key-file", &self.redis_key_file)?);
        let client_tls = pair.map(|(client_cert, client_key)| ClientTlsConfig { client_cert, client_key });
        Ok((root_cert.is_some() || client_tls.is_some()).then_some(TlsCertificates { client_tls, root_cert }))
    }
}

impl Session<'_> {
    pub fn query<T: FromRedisValue>(&mut self, command: &Cmd) -> Result<T> {
        command.query(&mut self.connection).map_err(|error| self.server.describe(&error))
    }

    /// Sends the commands at once, and returns a reply for each. A reply may be an error.
    pub fn pipeline(&mut self, commands: impl IntoIterator<Item = Cmd>) -> Result<Vec<Value>> {
        let commands: Vec<_> = commands.into_iter().map(|command| command.get_packed_command()).collect();
        if commands.is_empty() {
            return Ok(Vec::new());
        }
        let replies = self.connection.req_packed_commands(&commands.concat(), 0, commands.len());
        replies.map_err(|error| self.server.describe(&error))
    }

    /// Converts a reply. Returns `None` if the key has changed its type since it was examined.
    pub fn convert<T: FromRedisValue>(&self, reply: Option<Value>) -> Result<Option<T>> {
        match reply.ok_or_else(|| Error::other("a reply is missing"))?.extract_error() {
            Ok(value) => T::from_redis_value(value)
                .map(Some)
                .map_err(|_| Error::other("a reply has an unexpected type")),
            Err(error) if error.code() == Some("WRONGTYPE") => Ok(None),
            Err(error) => Err(self.server.describe(&error)),
        }
    }
}
