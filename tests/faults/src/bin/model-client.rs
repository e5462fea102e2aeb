//! Lets the model test (tests/model) call the Rust client.

use std::io::{self, Read, Write};

use anyhow::Result;
use clap::Parser;
use kvfleet_client::data::{Client, PutOptions, ScanOptions};

#[derive(Parser)]
struct Arguments {
    #[arg(long, env = "KVFLEET_ENDPOINT")]
    endpoint: String,
    #[arg(long, env = "KVFLEET_TOKEN")]
    token: String,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Store stdin
    Put { key: String, content_type: String },
    /// Print the key, the revision and the value of each record, each followed by a line break
    Scan,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let client = Client::new(&arguments.endpoint, &arguments.token)?.with_retries(std::time::Duration::from_secs(90));
    if let Command::Put { key, content_type } = arguments.command {
        let mut value = Vec::new();
        let content_type = Some(content_type);
        io::stdin().read_to_end(&mut value)?;
        client
            .put(
                &key,
                value,
                &PutOptions {
                    content_type,
                    ..PutOptions::default()
                },
            )
            .await?;
        return Ok(());
    }
    let mut options = ScanOptions::default();
    let mut output = io::BufWriter::new(io::stdout());
    loop {
        let page = client.scan(&options).await?;
        for record in page.items {
            writeln!(output, "{}\n{}", record.key, record.revision)?;
            output.write_all(&record.value.unwrap_or_default())?;
            writeln!(output)?;
        }
        options.cursor = page.cursor;
        if options.cursor.is_none() {
            return Ok(output.flush()?);
        }
    }
}
