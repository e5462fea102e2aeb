//! A blocking client of kvfleet's Redis port, for commands whose replies are checked.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
};

use anyhow::{Context, Result, bail, ensure};
use kvfleet_harness::{cluster::Port, wait};

use crate::{
    cluster::Cluster,
    request::redis_command,
    response::redis::{self, Reply},
};

/// Unusable after an error, because replies may be unread.
pub struct RedisClient(TcpStream);

impl RedisClient {
    /// Connects to the leader as the tenant `acme`.
    pub fn connect(cluster: &Cluster) -> Result<Self> {
        Self::connect_with(cluster, &cluster.token)
    }

    pub fn connect_with(cluster: &Cluster, token: &str) -> Result<Self> {
        let mut client = Self::open(cluster.leader_address(Port::Redis))?;
        client.expect(&format!("AUTH {token}"), "OK")?;
        Ok(client)
    }

    /// Connects without a login.
    pub fn open(address: SocketAddr) -> Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(wait::TIMEOUT))?;
        stream.set_write_timeout(Some(wait::TIMEOUT))?;
        Ok(RedisClient(stream))
    }

    /// Sends a command, and fails unless the words of its reply are `expected`.
    pub fn expect(&mut self, command: &str, expected: &str) -> Result<()> {
        let reply = self.call(command)?.join(" ");
        ensure!(reply == expected, "{command:.80}: expected {expected}, got {reply}");
        Ok(())
    }

    /// Sends a pipeline with one command per line, whose words are separated by spaces.
    pub fn call(&mut self, lines: &str) -> Result<Vec<String>> {
        let encode = |line: &str| redis_command(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        let commands: Vec<_> = lines.lines().map(encode).collect();
        self.send(&commands).with_context(|| format!("{lines:.40}"))
    }

    /// Sends encoded commands, and returns the strings and numbers of all replies, with arrays flattened. Fails on an error reply.
    pub fn send(&mut self, commands: &[Vec<u8>]) -> Result<Vec<String>> {
        self.0.write_all(&commands.concat())?;
        let mut missing = commands.len();
        let mut words = Vec::new();
        let mut received = Vec::new();
        let mut chunk = [0; 16 << 10];
        while missing > 0 {
            let length = self.0.read(&mut chunk)?;
            ensure!(length > 0, "the member closed the connection");
            received.extend_from_slice(chunk.get(..length).unwrap_or_default());
            let mut unparsed = received.as_slice();
            while let Some((reply, rest)) = redis::parse(unparsed)? {
                unparsed = rest;
                missing = missing.checked_sub(1).context("more replies than commands")?;
                match reply {
                    Reply::Error(error) => bail!("{}", String::from_utf8_lossy(error)),
                    Reply::Status(text) | Reply::Bulk(text) => words.push(String::from_utf8_lossy(text).into_owned()),
                    Reply::Integer(number) => words.push(number.to_string()),
                    Reply::Array(length) => missing += length,
                }
            }
            received = unparsed.to_vec();
        }
        Ok(words)
    }
}
