//! `kvprobe`: the in-cluster client of the e2e tests. It idles in a pod, and tests run its other commands with `kubectl exec`.

use std::{
    collections::BTreeMap,
    io::Write,
    net::TcpStream,
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use clap::{Parser, Subcommand};
use kvfleet_client::{
    data::{Client, ClientBuilder},
    without_trust,
};
use kvfleet_e2e::{injector, load, mixed_load::MixedLoad};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Waits for SIGTERM. Runs as the pod's main process.
    Idle,
    /// Serves a mutating admission webhook.
    Webhook {
        /// The server's certificate and key.
        #[arg(long)]
        pem: String,
        /// The JSON patch for every object.
        patch: String,
    },
    /// Runs as a sidecar: a TCP proxy that starts late and never exits.
    Proxy {
        /// `HOST:PORT`.
        upstream: String,
    },
    /// Sends one HTTP request, retrying until it connects, and prints {status, headers, body} as JSON.
    Http {
        /// The HTTP method.
        method: String,
        /// The full URL.
        url: String,
        /// A header, `name: value`.
        #[arg(short = 'H', long = "header")]
        headers: Vec<String>,
        /// The request body.
        #[arg(long)]
        body: Option<String>,
        /// Send a generated body of this many bytes.
        #[arg(long, conflicts_with = "body")]
        body_size: Option<usize>,
    },
    /// Sends AUTH, one Redis command and QUIT, and prints the replies in RESP2.
    Redis {
        /// `redis://USER:PASSWORD@HOST:PORT`.
        url: reqwest::Url,
        /// The command and its arguments.
        command: Vec<String>,
    },
    /// Generates write load, reads everything back, and prints the report as JSON. Prints `started` once writes are being acknowledged.
    Load {
        /// The tenant's URL.
        #[arg(long)]
        endpoint: String,
        /// The tenant's token.
        #[arg(long, env = "KVPROBE_TOKEN", hide_env_values = true)]
        token: Option<String>,
        /// A file that holds the token.
        #[arg(long)]
        token_file: Option<PathBuf>,
        /// The key prefix.
        #[arg(long, default_value = "load")]
        prefix: String,
        /// Number of concurrent writers.
        #[arg(long, default_value_t = 8)]
        workers: u32,
        /// The pause of each writer between its writes, in milliseconds.
        #[arg(long, default_value_t = 0)]
        delay_ms: u64,
        /// Duration in seconds. 0 runs until standard input is closed.
        #[arg(long, default_value_t = 10)]
        seconds: u64,
    },
    /// Generates REST and Redis load until standard input is closed, and prints like `load`. Exits at the first wrong read.
    Mixed {
        /// The tenant's URL.
        endpoint: String,
        /// `redis://USER:TOKEN@HOST:PORT`.
        url: reqwest::Url,
        /// The seed of all random choices.
        seed: u64,
    },
    /// Like `load` until standard input is closed, but follows the endpoint, the CA and the token in a mounted Secret.
    Follow {
        /// The directory of the Secret.
        secret: PathBuf,
        /// A file with the token to use instead of the Secret's.
        #[arg(long)]
        token_file: Option<PathBuf>,
        /// The key prefix.
        #[arg(long)]
        prefix: String,
    },
}

#[tokio::main]
async fn main() -> Result<()> {
    match Arguments::parse().command {
        Command::Idle => {
            signal(SignalKind::terminate())?.recv().await;
        }
        Command::Webhook { pem, patch } => injector::serve(&pem, &patch)?,
        Command::Proxy { upstream } => injector::proxy(&upstream).await?,
        Command::Http {
            method,
            url,
            headers,
            body,
            body_size,
        } => http(&method, &url, &headers, body, body_size).await?,
        Command::Redis { url, command } => redis(&url, &command)?,
        Command::Load {
            endpoint,
            token,
            token_file,
            prefix,
            workers,
            delay_ms,
            seconds,
        } => {
            let token = match (token, token_file) {
                (Some(token), _) => token,
                (None, Some(file)) => std::fs::read_to_string(&file).with_context(|| format!("{} cannot be read", file.display()))?,
                (None, None) => anyhow::bail!("--token, KVPROBE_TOKEN or --token-file is required"),
            };
            let connect = || Ok(Client::new(&endpoint, &token)?);
            let report = load::run(connect, &prefix, workers, delay_ms, wait_for_end(seconds), || println!("started")).await?;
            println!("{}", serde_json::to_string(&report)?);
        }
        Command::Mixed { endpoint, url, seed } => {
            let load = MixedLoad {
                endpoint: &endpoint,
                redis: url.socket_addrs(|| None)?.pop().context("the host has no address")?,
                token: url.password().context("the URL has no password")?,
            };
            let report = Box::pin(load.run(seed, wait_for_end(0), || println!("started"))).await?;
            println!("{}", serde_json::to_string(&report)?);
        }
        Command::Follow {
            secret,
            token_file,
            prefix,
        } => {
            let token_file = token_file.unwrap_or_else(|| secret.join("token"));
            let connect = || Ok(ClientBuilder::from_secret(&secret)?.token_file(&token_file).build()?);
            let report = load::run_in_rounds(connect, &prefix, 1, wait_for_end(0), || println!("started")).await?;
            println!("{}", serde_json::to_string(&report)?);
        }
    }
    Ok(())
}

async fn wait_for_end(seconds: u64) {
    match seconds {
        0 => {
            // A blocking task would keep the process from exiting after an error.
            let reader = std::thread::spawn(|| std::io::copy(&mut std::io::stdin(), &mut std::io::sink()));
            while !reader.is_finished() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        _ => tokio::time::sleep(Duration::from_secs(seconds)).await,
    }
}

fn redis(url: &reqwest::Url, command: &[String]) -> Result<()> {
    let address = url.socket_addrs(|| None)?.pop().context("the host has no address")?;
    let mut stream = TcpStream::connect_timeout(&address, Duration::from_secs(2))?;
    stream.set_read_timeout(Some(Duration::from_secs(30)))?;
    let auth = vec!["AUTH", url.username(), url.password().context("the URL has no password")?];
    let mut request = Vec::new();
    for words in [auth, command.iter().map(String::as_str).collect(), vec!["QUIT"]] {
        write!(request, "*{}\r\n", words.len())?;
        for word in words {
            write!(request, "${}\r\n{word}\r\n", word.len())?;
        }
    }
    stream.write_all(&request)?;
    print!("{}", std::io::read_to_string(stream)?);
    Ok(())
}

async fn http(method: &str, url: &str, headers: &[String], body: Option<String>, body_size: Option<usize>) -> Result<()> {
    let client = reqwest::Client::builder()
        // Packets are dropped until kube-proxy has programmed the Service. A short timeout allows an early retry.
        .connect_timeout(Duration::from_secs(1))
        .timeout(Duration::from_secs(30))
        .tls_backend_preconfigured(without_trust()?)
        .build()?;
    let mut request = client.request(method.parse()?, url);
    for header in headers {
        let (name, value) = header.split_once(':').context("a header is `name: value`")?;
        request = request.header(name.trim(), value.trim());
    }
    let body = body_size.map(|size| vec![b'x'; size]).or(body.map(String::into_bytes));
    let request = request.body(body.unwrap_or_default()).build()?;
    // A new Service takes a second or two to reach kube-proxy. A request that never connected was not sent, so retrying is safe.
    let deadline = Instant::now() + Duration::from_secs(20);
    let response = loop {
        let attempt = request.try_clone().context("the request cannot be repeated")?;
        match client.execute(attempt).await {
            Err(error) if error.is_connect() && Instant::now() < deadline => tokio::time::sleep(Duration::from_millis(100)).await,
            result => break result?,
        }
    };
    let status = response.status().as_u16();
    let headers: BTreeMap<String, String> = response
        .headers()
        .iter()
        .map(|(name, value)| (name.to_string(), String::from_utf8_lossy(value.as_bytes()).into_owned()))
        .collect();
    let body = String::from_utf8_lossy(&response.bytes().await?).into_owned();
    println!("{}", json!({"status": status, "headers": headers, "body": body}));
    Ok(())
}
