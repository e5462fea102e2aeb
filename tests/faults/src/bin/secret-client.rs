//! Lets the access tests (tests/access) call a Rust client that follows the Secret in a directory. It writes each line of stdin,
//! reads it back and prints it, with a new connection for each request.

use anyhow::{Context, Result};
use kvfleet_client::data::{ClientBuilder, PutOptions};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let directory = std::env::args().nth(1).context("usage: secret-client DIRECTORY")?;
    let http = || reqwest::Client::builder().no_proxy().pool_max_idle_per_host(0);
    let client = ClientBuilder::from_secret(directory)?.http(http).build()?.without_retries();
    for line in std::io::stdin().lines() {
        client.put("rust", line?, &PutOptions::default()).await?;
        let item = client.get("rust").await?.context("the record is missing")?;
        println!("{}", String::from_utf8_lossy(&item.value));
    }
    Ok(())
}
