//! A RESP2 connection that never sends a command twice, and reports whether a failed command may have been applied.

use std::{net::SocketAddr, time::Duration};

use anyhow::{Result, bail, ensure};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
    time::timeout,
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Ok,
    Queued,
    Integer(u64),
    /// A bulk string. The clients write only numbers.
    Value(u64),
    Nil,
    Array(Vec<Reply>),
    /// `TRYAGAIN`, or the command was not sent.
    NotApplied,
    /// `ERR outcome unknown`, a timeout or a broken connection.
    Unknown,
}

pub struct Connection {
    address: SocketAddr,
    token: String,
    timeout: Duration,
    stream: Option<BufReader<TcpStream>>,
}

impl Connection {
    pub fn new(address: SocketAddr, token: String, timeout: Duration) -> Self {
        Connection {
            address,
            token,
            timeout,
            stream: None,
        }
    }

    /// Connects and authenticates if necessary. Returns whether the connection is open.
    pub async fn open(&mut self) -> Result<bool> {
        if self.stream.is_none()
            && let Ok(Ok(stream)) = timeout(self.timeout, TcpStream::connect(self.address)).await
        {
            stream.set_nodelay(true)?;
            self.stream = Some(BufReader::new(stream));
            if self.call(&["AUTH", &self.token.clone()]).await? != Reply::Ok {
                self.stream = None;
            }
        }
        Ok(self.stream.is_some())
    }

    /// Sends a command. Does not reconnect, because that would lose a `WATCH`. Fails on a reply that no fault can explain.
    pub async fn call(&mut self, command: &[&str]) -> Result<Reply> {
        let Some(mut stream) = self.stream.take() else {
            return Ok(Reply::NotApplied);
        };
        let words: String = command.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
        let exchange = async {
            stream.write_all(format!("*{}\r\n{words}", command.len()).as_bytes()).await?;
            read_reply(&mut stream).await
        };
        match timeout(self.timeout, exchange).await {
            Ok(Ok(reply)) => {
                self.stream = Some(stream);
                Ok(reply)
            }
            Ok(Err(error)) if !error.is::<std::io::Error>() => {
                Err(error.context(format!("{} at {}", command.first().unwrap_or(&""), self.address)))
            }
            Ok(Err(_)) | Err(_) => Ok(Reply::Unknown),
        }
    }

    /// Sends a command between `MULTI` and `EXEC`, and returns the reply to `EXEC`.
    pub async fn transaction(&mut self, command: &[&str]) -> Result<Reply> {
        for (command, expected) in [(&["MULTI"][..], Reply::Ok), (command, Reply::Queued)] {
            match self.call(command).await? {
                // Without a connection, `EXEC` is not sent.
                Reply::NotApplied | Reply::Unknown => self.stream = None,
                reply => ensure!(reply == expected, "unexpected reply to {command:?}: {reply:?}"),
            }
        }
        self.call(&["EXEC"]).await
    }
}

async fn read_reply(stream: &mut BufReader<TcpStream>) -> Result<Reply> {
    let line = read_line(stream).await?;
    let Some(length) = line.strip_prefix('*').and_then(|length| length.parse::<u8>().ok()) else {
        return read_scalar(&line, stream).await;
    };
    let mut items = Vec::new();
    for _ in 0..length {
        items.push(read_scalar(&read_line(stream).await?, stream).await?);
    }
    Ok(Reply::Array(items))
}

/// Reads the rest of the reply that starts with `line`.
async fn read_scalar(line: &str, stream: &mut BufReader<TcpStream>) -> Result<Reply> {
    Ok(match line.split_at_checked(1) {
        Some(("+", "OK")) => Reply::Ok,
        Some(("+", "QUEUED")) => Reply::Queued,
        Some(("$" | "*", "-1")) => Reply::Nil,
        Some(("$", _)) => Reply::Value(read_line(stream).await?.parse()?),
        Some((":", number)) => Reply::Integer(number.parse()?),
        Some(("-", error)) if error.starts_with("TRYAGAIN") => Reply::NotApplied,
        Some(("-", error)) if error.starts_with("ERR outcome unknown") => Reply::Unknown,
        _ => bail!("no fault explains the reply `{line}`"),
    })
}

async fn read_line(stream: &mut BufReader<TcpStream>) -> std::io::Result<String> {
    let mut line = Vec::new();
    stream.read_until(b'\n', &mut line).await?;
    let line = line.strip_suffix(b"\r\n").ok_or(std::io::ErrorKind::UnexpectedEof)?;
    Ok(String::from_utf8_lossy(line).into_owned())
}
