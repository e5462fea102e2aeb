//! The address and the credentials of a Redis server, and a connection to it. No error contains the password.

use std::{path::PathBuf, time::Duration};

use redis::{
    Client, ClientTlsConfig, Cmd, Connection, ConnectionLike, FromRedisValue, IntoConnectionInfo, RedisError, TlsCertificates, Value,
};
use reqwest::Url;

use crate::{
    connect::options::read_text,
    error::{Error, ErrorKind, Result},
};

/// The variable, the flags and the rights that a command uses for one server. Errors name them.
#[derive(Clone, Copy)]
pub struct Login {
    pub password_variable: &'static str,
    /// The start of the TLS flags, such as `--redis` for `--redis-ca-file`.
    pub flag_prefix: &'static str,
    pub rights: &'static str,
    /// Follows the error for a malformed URL.
    pub url_hint: &'static str,
}

#[derive(Clone, Debug, clap::Args)]
pub struct TlsFiles {
    /// The CA of a rediss:// server. Default: the system's
    #[arg(long, value_name = "FILE")]
    pub redis_ca_file: Option<PathBuf>,
    /// The client certificate for a rediss:// server
    #[arg(long, value_name = "FILE", requires = "redis_key_file")]
    pub redis_cert_file: Option<PathBuf>,
    /// The key of that certificate
    #[arg(long, value_name = "FILE", requires = "redis_cert_file")]
    pub redis_key_file: Option<PathBuf>,
}

#[derive(Clone)]
pub struct RedisServer {
    login: Login,
    client: Client,
    password: Option<String>,
    timeout: Duration,
    /// Whether the URL has a database. Without one, the connection uses database 0.
    pub names_database: bool,
}

pub struct Session<'a> {
    server: &'a RedisServer,
    connection: Connection,
    /// Whether the server has HPTTL, as Redis has since 7.4.
    pub has_field_expiry: bool,
    /// Some managed services remove MEMORY.
    pub has_memory_usage: bool,
}

impl RedisServer {
    pub fn new(url: &str, tls: &TlsFiles, login: Login, timeout: Duration) -> Result<Self> {
        let Login {
            password_variable,
            flag_prefix,
            url_hint,
            ..
        } = login;
        let malformed = || {
            Error::usage(format!(
                "a URL must look like redis://[USER@]HOST[:PORT][/DATABASE], or rediss:// for TLS, with the password in {password_variable}\
                 {url_hint}"
            ))
        };

        let url = Url::parse(url).map_err(|_| malformed())?;
        if url.password().is_some() {
            return Err(Error::usage(format!(
                "other users of this machine can see a password in an argument; remove it from the URL, and set {password_variable}"
            )));
        }
        if !["redis", "rediss"].contains(&url.scheme()) || url.query().is_some() || url.fragment().is_some() {
            return Err(malformed());
        }

        let mut info = url.as_str().into_connection_info().map_err(|_| malformed())?;
        let password = std::env::var(password_variable).ok().filter(|password| !password.is_empty());
        if let Some(password) = &password {
            let settings = info.redis_settings().clone().set_password(password);
            info = info.set_redis_settings(settings);
        } else if !url.username().is_empty() {
            return Err(Error::usage(format!(
                "the URL names a user; set {password_variable} to that user's password"
            )));
        }

        let client = match tls.read(flag_prefix)? {
            Some(certificates) => Client::build_with_tls(info, certificates),
            None => Client::open(info),
        };
        Ok(RedisServer {
            login,
            client: client.map_err(|error| Error::usage(format!("cannot use the {flag_prefix}-*-file options: {error}")))?,
            password,
            timeout,
            names_database: url.path().len() > 1,
        })
    }

    pub fn name(&self) -> String {
        format!("Redis at {}", self.client.get_connection_info().addr())
    }

    /// Whether the address, the user and the password are the same.
    pub fn has_same_login(&self, other: &Self) -> bool {
        let user = |server: &Self| server.client.get_connection_info().redis_settings().username().map(str::to_owned);
        self.name() == other.name() && user(self) == user(other) && self.password == other.password
    }

    pub fn database(&self) -> i64 {
        self.client.get_connection_info().redis_settings().db()
    }

    pub fn connect(&self) -> Result<Session<'_>> {
        let connect = || {
            let mut connection = self.client.get_connection_with_timeout(self.timeout)?;
            connection.set_read_timeout(Some(self.timeout))?;
            connection.set_write_timeout(Some(self.timeout))?;
            // The error for an unknown command quotes its arguments, and the client cannot parse it if they are binary. So this asks once.
            let mut supports = |words: &[&str]| {
                let reply = connection.req_command(Cmd::new().arg(words));
                reply.map(|reply| !matches!(reply, Value::ServerError(error) if error.code() == "ERR"))
            };
            // Without it, an LRU cache takes every copied key for a hot one. It needs Redis 7.2, and the copy works without it.
            supports(&["CLIENT", "NO-TOUCH", "ON"])?;
            Ok(Session {
                server: self,
                has_field_expiry: supports(&["HPTTL", "key", "FIELDS", "1", "field"])?,
                has_memory_usage: supports(&["MEMORY", "USAGE", "key"])?,
                connection,
            })
        };
        connect().map_err(|error| match self.describe(&error) {
            error if error.kind == ErrorKind::Unavailable => {
                Error::unavailable(format!("{error}; check the address, and whether it needs redis:// or rediss://"))
            }
            error => error,
        })
    }

    fn describe(&self, error: &RedisError) -> Error {
        let Login {
            password_variable,
            flag_prefix,
            rights,
            ..
        } = self.login;
        // A server may quote the arguments of a command that it rejects, and cut them off.
        let text = error.to_string();
        let text = text.split(", with args").next().unwrap_or_default();
        let text = self
            .password
            .as_ref()
            .map_or_else(|| text.to_owned(), |password| text.replace(password, "<password>"));
        if error.kind() == redis::ErrorKind::AuthenticationFailed || text.contains("NOAUTH") || text.contains("WRONGPASS") {
            let remedy = match self.password {
                None => format!("set {password_variable} to the password"),
                Some(_) => format!(
                    "set {password_variable} to the right password, or unset it if the server has none; \
                     a user other than `default` goes in the URL: redis://USER@HOST"
                ),
            };
            Error::new(ErrorKind::Denied, format!("authentication failed; {remedy}"))
        } else if error.code() == Some("NOPERM") {
            Error::new(ErrorKind::Denied, format!("{text}; the user needs {rights}"))
        } else if text.contains("CertificateRequired") {
            Error::new(
                ErrorKind::Denied,
                format!("it requires a client certificate; pass {flag_prefix}-cert-file and {flag_prefix}-key-file"),
            )
        } else if text.contains("certificate") {
            Error::other(format!(
                "{text}; pass its CA with {flag_prefix}-ca-file, and use a host name that its certificate lists"
            ))
        } else if error.kind() == redis::ErrorKind::Parse {
            Error::other("the response is not in the Redis protocol; check the port, and use rediss:// for TLS")
        } else if error.is_timeout() {
            Error::unavailable("no response within --request-timeout")
        } else if error.is_io_error() {
            Error::unavailable(format!("the connection failed: {text}"))
        } else {
            Error::other(text)
        }
    }
}

impl TlsFiles {
    fn read(&self, flag_prefix: &str) -> Result<Option<TlsCertificates>> {
        let read = |name, file: &Option<PathBuf>| {
            file.as_ref()
                .map(|file| read_text(&format!("{flag_prefix}-{name}-file"), file).map(String::into_bytes))
                .transpose()
        };
        let root_cert = read("ca", &self.redis_ca_file)?;
        let pair = read("cert", &self.redis_cert_file)?.zip(read("key", &self.redis_key_file)?);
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
        let sent = self.connection.send_packed_command(&commands.concat());
        sent.map_err(|error| self.server.describe(&error))?;
        // The client's own pipeline would wait for the timeout once for each missing reply.
        commands.iter().map(|_| self.receive()).collect()
    }

    /// Waits for the next reply or message.
    pub fn receive(&mut self) -> Result<Value> {
        self.connection.recv_response().map_err(|error| self.server.describe(&error))
    }

    /// Converts a reply. Returns `None` if the key has changed its type, or a stream or group is gone.
    pub fn convert<T: FromRedisValue>(&self, reply: Option<Value>) -> Result<Option<T>> {
        match reply.ok_or_else(|| Error::other("a reply is missing"))?.extract_error() {
            Ok(value) => T::from_redis_value(value)
                .map(Some)
                .map_err(|_| Error::other("a reply has an unexpected type")),
            Err(error) if matches!(error.code(), Some("WRONGTYPE" | "NOGROUP")) || error.detail() == Some("no such key") => Ok(None),
            Err(error) => Err(self.server.describe(&error)),
        }
    }
}
