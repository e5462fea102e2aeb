//! Runs `clients/conformance/fault_proxy.py` in front of a member.

use std::{net::TcpStream, process::Command, time::Duration};

use anyhow::{Result, ensure};
use kvfleet_client::data::Client;
use kvfleet_harness::{
    cluster::{Cluster, Port},
    ports,
    process::Process,
    wait,
};
use serde_json::{Value as Json, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::runner::{SCENARIOS, TIMEOUT};

pub struct FaultProxy {
    _process: Process,
    /// The next port never responds.
    port: u16,
}

impl FaultProxy {
    pub fn start(cluster: &Cluster) -> Result<Self> {
        let port = ports::find_free(2)?;
        let mut command = Command::new("python3");
        command.arg(format!("{SCENARIOS}/fault_proxy.py"));
        command.args([cluster.address(0, Port::Data).port(), port, port + 1].map(|port| port.to_string()));
        let _process = Process::start(&mut command, &cluster.path("fault-proxy.log"))?;
        wait::blocking(TIMEOUT, || TcpStream::connect(("127.0.0.1", port)).ok())?;
        Ok(FaultProxy { _process, port })
    }

    /// Returns a client with a scenario's settings.
    pub fn client(&self, tenant: &str, token: &str, settings: &Json) -> Result<Client> {
        let names = settings["endpoints"].as_array().cloned().unwrap_or_else(|| vec![json!("proxy")]);
        let endpoint = |name: &Json| format!("http://127.0.0.1:{}/api/v1/tenants/{tenant}", self.port + u16::from(name == "dead"));
        let mut client = Client::builder_with_endpoints(names.iter().map(endpoint)).token(token).build()?;
        if let Some(seconds) = settings["timeout"].as_f64() {
            client = client.with_attempt_timeout(Duration::from_secs_f64(seconds + 1.0));
        }
        if let Some(seconds) = settings["retries"].as_u64() {
            client = client.with_retries(Duration::from_secs(seconds));
        }
        Ok(client)
    }

    pub async fn set_fault(&self, name: &str) -> Result<()> {
        let mut control = tokio::net::TcpStream::connect(("127.0.0.1", self.port)).await?;
        control.write_all(format!("POST /fault/{name} HTTP/1.1\r\n\r\n").as_bytes()).await?;
        let mut response = String::new();
        control.read_to_string(&mut response).await?;
        ensure!(response.starts_with("HTTP/1.1 200"), "{response}");
        Ok(())
    }
}
