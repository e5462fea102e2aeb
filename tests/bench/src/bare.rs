//! Baseline server: an axum handler that responds to every GET with 256 bytes. It runs in its own process and gives an upper bound for read
//! throughput.

use std::{env, net::Ipv4Addr, path::Path, process::Command};

use anyhow::Result;
use axum::{Router, body::Bytes, routing};
use kvfleet_harness::{ports, process::Process};

use super::{
    cluster::{Cluster, System, temp_dir},
    request::VALUE_BYTES,
};

/// Hidden `kvbench` subcommand that runs the server.
pub const COMMAND: &str = "serve-bare";

/// Serves on `port` until the process is killed.
pub fn serve(port: u16) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(async {
        let value = Bytes::from_static(&[b'v'; VALUE_BYTES]);
        let router = Router::new().route("/api/v1/tenants/{tenant}/keys/{*key}", routing::get(move || async move { value }));
        let listener = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;
        axum::serve(listener, router).await?;
        Ok(())
    })
}

/// Starts the server as a child process and waits until it serves requests.
pub fn start(parent: &Path) -> Result<Cluster> {
    let directory = temp_dir(parent, "bare")?;
    let port = ports::find_free(1)?;
    let mut command = Command::new(env::current_exe()?);
    command.args([COMMAND, &port.to_string()]);
    let members = vec![Process::start(&mut command, &directory.path().join("bare.log"))?];
    Cluster::from_members(System::Bare, members, directory, String::new(), move |_| Some(port))
}
