//! Entry point of the operator: parses the command line and calls the library.

use std::{
    io::{self, Read as _, Write as _},
    path::Path,
};

use anyhow::Context as _;
use clap::Parser;
use kvfleet_operator::{
    check,
    cluster::preview::preview,
    config::{Arguments, Command, Config},
    error::chain,
    lift_finalizers, logging, relay, run,
    runtime::api_client,
};
use kvfleet_units::encoding;
use tokio::signal::unix::{SignalKind, signal};

/// The caches hold mostly short strings. glibc uses at least 32 bytes for each, and retains the memory freed after a burst of work.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

// One thread is enough: the operator is I/O-bound, and threads cost memory.
#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let Arguments {
        common,
        run: arguments,
        command,
    } = Arguments::parse();
    logging::init(common.log_level, common.log_format);

    let mut terminate = signal(SignalKind::terminate()).context("cannot listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot listen for SIGINT")?;
    let shutdown = async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    };

    match command.unwrap_or(Command::Run) {
        Command::Run => run(Config::new(common, arguments)?, kubernetes().await?, shutdown).await?,
        Command::Relay { to, listen } => tokio::select! {
            result = relay::run(listen, &to) => result.with_context(|| format!("cannot listen on {listen}"))?,
            () = shutdown => {}
        },
        Command::Plan { filename, namespace } => {
            let kubernetes = kubernetes().await?;
            let name = format!("{} (--filename)", filename.display());
            let bytes = read_file_or_stdin(&filename).with_context(|| format!("cannot read {name}"))?;
            let manifest = encoding::decode(&bytes).map_err(|problem| anyhow::anyhow!("{name} {problem}"))?;
            let namespace = namespace.unwrap_or_else(|| kubernetes.default_namespace.clone());
            let client = api_client::for_command(kubernetes)?;
            let config = Config::for_preview(common, arguments)?;
            tokio::select! {
                steps = preview(&client, &config, &namespace, &manifest) => {
                    let steps = steps.map_err(|error| anyhow::Error::msg(chain(&error)))?;
                    writeln!(io::stdout(), "{steps}")?;
                }
                () = shutdown => anyhow::bail!("stopped before the plan was complete"),
            }
        }
        Command::CheckDefinitions => check::crds(&kubernetes().await?.try_into()?, check::TIMEOUT).await?,
        Command::Check => check::installation(&kubernetes().await?.try_into()?, &Config::new(common, arguments)?, check::TIMEOUT).await?,
        Command::LiftFinalizers { job } => {
            let client = api_client::for_command(kubernetes().await?)?;
            let lifted = tokio::select! {
                lifted = lift_finalizers::run_with_retries(&client, &common.watch_namespaces) => lifted?,
                () = shutdown => anyhow::bail!("stopped before all Tenants were processed"),
            };
            tracing::info!(lifted, "removed the finalizer from all Tenants; their data is kept");
            if let Some(job) = job {
                lift_finalizers::complete_job(&client, &job).await;
            }
        }
    }
    Ok(())
}

async fn kubernetes() -> anyhow::Result<kube::Config> {
    let config = kube::Config::infer().await;
    config.context("cannot find an API server: run in a pod, or set KUBECONFIG")
}

fn read_file_or_stdin(path: &Path) -> io::Result<Vec<u8>> {
    if path != Path::new("-") {
        return std::fs::read(path);
    }
    let mut bytes = Vec::new();
    io::stdin().read_to_end(&mut bytes)?;
    Ok(bytes)
}
