//! A blocking HTTP client for health probes, metrics and status pages.

use std::{
    io::{self, Write},
    net::{SocketAddr, TcpStream},
};

use anyhow::{Context, Result, ensure};

use crate::wait::TIMEOUT;

/// Sends a GET on a new connection, and returns the body. Fails unless the status is 200.
pub fn get(address: SocketAddr, path: &str) -> Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    // With HTTP/1.0 the body is not chunked, and ends with the connection.
    stream.write_all(format!("GET {path} HTTP/1.0\r\nhost: localhost\r\n\r\n").as_bytes())?;
    let response = io::read_to_string(stream)?;
    ensure!(response.split(' ').nth(1) == Some("200"), "GET {path}: {response}");
    Ok(response.split_once("\r\n\r\n").context("the response has no body")?.1.to_owned())
}
