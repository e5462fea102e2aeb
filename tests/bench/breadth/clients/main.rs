//! Calls the Rust client, or reqwest, for `Driver` in channels.py. The arguments are an endpoint and a token per tenant.

use std::{env, io};

use anyhow::{Context, Result, bail};
use kvfleet_client::data::{Client, PutOptions, ScanOptions};

struct Tenant {
    endpoint: String,
    token: String,
    client: Client,
}

impl Tenant {
    async fn call_client(&self, operation: &str, size: u32) -> Result<()> {
        match operation {
            "get" => {
                self.client.get(&format!("value:{size}")).await?.context("no record")?;
            }
            "put" => {
                self.client
                    .put("written", vec![b'x'; size as usize], &PutOptions::default())
                    .await?;
            }
            _ => {
                let options = ScanOptions {
                    prefix: Some("k/".to_owned()),
                    limit: Some(size),
                    ..ScanOptions::default()
                };
                self.client.scan(&options).await?;
            }
        }
        Ok(())
    }

    async fn call_plain(&self, http: &reqwest::Client, operation: &str, size: u32) -> Result<()> {
        let endpoint = &self.endpoint;
        let request = match operation {
            "get" => http.get(format!("{endpoint}/keys/value:{size}")),
            "put" => http.put(format!("{endpoint}/keys/written")).body(vec![b'x'; size as usize]),
            _ => http.get(format!("{endpoint}/keys?prefix=k/&limit={size}")),
        };
        let body = request.bearer_auth(&self.token).send().await?.error_for_status()?.bytes().await?;
        if operation == "scan" {
            serde_json::from_slice::<serde_json::Value>(&body)?;
        }
        Ok(())
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    // Fails only if a provider is already installed.
    let _ = kvfleet_identity::crypto_provider().install_default();
    let http = reqwest::Client::new();
    let mut tenants = Vec::new();
    let mut arguments = env::args().skip(1);
    while let Some((endpoint, token)) = arguments.next().zip(arguments.next()) {
        let client = Client::new(&endpoint, &token)?.without_retries();
        tenants.push(Tenant { endpoint, token, client });
    }

    for line in io::stdin().lines() {
        let line = line?;
        let words: Vec<_> = line.split(' ').collect();
        let [number, library, operation, size] = words.as_slice() else {
            bail!("expected TENANT LIBRARY OPERATION SIZE");
        };
        let tenant = tenants.get(number.parse::<usize>()?).context("no such tenant")?;
        let result = match *library {
            "plain" => tenant.call_plain(&http, operation, size.parse()?).await,
            _ => tenant.call_client(operation, size.parse()?).await,
        };
        match result {
            Ok(()) => println!("ok"),
            Err(error) => println!("{error}"),
        }
    }
    Ok(())
}
