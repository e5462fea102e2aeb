//! Port forwarding for clients that run in the test process.

use std::{
    io::{BufRead, BufReader},
    process::{Child, ChildStdout, Stdio},
};

use anyhow::{Context, Result};

use crate::{kubectl, namespace::Namespace};

/// A `kubectl port-forward` process, killed on drop.
#[derive(Debug)]
pub struct PortForward {
    /// The local address, `127.0.0.1:port`.
    pub address: String,
    child: Child,
    /// Kept open because kubectl writes a line per connection and exits if the write fails.
    _output: BufReader<ChildStdout>,
}

impl PortForward {
    /// Forwards to the data port of a Service.
    pub fn service(namespace: &Namespace, name: &str) -> Result<Self> {
        Self::port(namespace, &format!("service/{name}"), 8080)
    }

    /// Forwards to a port of `pod/name` or `service/name`.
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
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
