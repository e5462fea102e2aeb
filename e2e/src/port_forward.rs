//! A Service on a port of this machine, for a client that runs in the test itself.

use std::{
    io::{BufRead, BufReader},
    process::{Child, ChildStdout, Stdio},
};

use anyhow::{Context, Result};

use crate::{kubectl, namespace::Namespace};

/// `kubectl port-forward`, for as long as this value lives.
#[derive(Debug)]
pub struct PortForward {
    /// Where the port is, `127.0.0.1:port`.
    pub address: String,
    child: Child,
    /// Kept open: kubectl writes a line for each connection and ends when it cannot.
    _output: BufReader<ChildStdout>,
}

impl PortForward {
    /// Forwards to a Service.
    ///
    /// # Errors
    /// When kubectl does not say where.
    pub fn service(namespace: &Namespace, name: &str) -> Result<Self> {
        Self::port(namespace, &format!("service/{name}"), 8080)
    }

    /// Forwards to a port of `pod/name` or `service/name`.
    ///
    /// # Errors
    /// When kubectl does not say where.
    pub fn port(namespace: &Namespace, object: &str, port: u16) -> Result<Self> {
        let mut child = kubectl::command(&["--namespace", &namespace.name, "port-forward", object, &format!(":{port}")])?
            .stdout(Stdio::piped())
            .spawn()?;
        let mut output = BufReader::new(child.stdout.take().context("no output")?);
        let mut line = String::new();
        output.read_line(&mut line)?;
        let address = line.split_whitespace().find(|word| word.starts_with("127.0.0.1:"));
        Ok(PortForward {
            address: address.context(line.clone())?.to_owned(),
            child,
            _output: output,
        })
    }
}

impl Drop for PortForward {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
