//! Entry point of `kvnode`: parses the arguments, then runs a subcommand or the member.

use std::{error::Error, process::ExitCode};

use anyhow::Context as _;
use kvfleet_identity::ClusterId;
use kvfleet_node::{
    dump_log,
    lifecycle::{self, Signals, with_sources},
    lua, migration, panics,
};
use kvfleet_node_core::{
    config::{Arguments, CertificateArguments, Config, DumpLogArguments, JoinTokenArguments, SalvageArguments, Subcommand},
    data_dir, logging,
    runtime::Runtimes,
    salvage,
    standalone::{certificates, join_token},
};

/// A write allocates and frees on several threads, which makes glibc's arenas cost a tenth of a loaded leader's CPU time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Exit code for an invalid configuration or argument. Matches clap's.
const USAGE_EXIT_CODE: u8 = 2;

fn main() -> ExitCode {
    if std::env::args_os().skip(1).eq(["lua"]) {
        return lua::run_child();
    }
    let signals = match Signals::install().context("cannot listen for SIGTERM") {
        Ok(signals) => signals,
        Err(error) => return fail(error.as_ref()),
    };
    let (mut arguments, matches) = Arguments::from_environment();
    match arguments.subcommand.take() {
        Some(Subcommand::Certs(certificates)) => return generate_certs(&certificates),
        Some(Subcommand::DumpLog(dump)) => return run_dump_log(&dump),
        Some(Subcommand::JoinToken(token)) => return print_join_token(&token),
        Some(Subcommand::Salvage(arguments)) => return run_salvage(&arguments),
        None => {}
    }
    let print_config = arguments.print_config;
    match Config::load(arguments, &matches) {
        Ok((_, printed)) if print_config => {
            print!("{printed}");
            ExitCode::SUCCESS
        }
        Ok((config, _)) => run(config, signals),
        Err(error) => {
            eprintln!("kvnode: {}", with_sources(&error));
            ExitCode::from(USAGE_EXIT_CODE)
        }
    }
}

fn run(config: Config, signals: Signals) -> ExitCode {
    let level = logging::init(config.logging);
    panics::install();
    data_dir::create_files_private();
    let runtimes = match lifecycle::size_threads(&config).and_then(|()| Runtimes::start()) {
        Ok(runtimes) => runtimes,
        Err(error) => return fail(&error),
    };
    let result = runtimes.block_on(lifecycle::run(config, level, signals, runtimes.tenants()));
    runtimes.shutdown();
    match result {
        Ok(()) => {
            logging::flush();
            ExitCode::SUCCESS
        }
        Err(error) => fail(&error),
    }
}

fn generate_certs(arguments: &CertificateArguments) -> ExitCode {
    let CertificateArguments { out, cluster_id, hosts } = arguments;
    let cluster: ClusterId = match cluster_id.as_deref().map(str::parse) {
        Some(Ok(cluster)) => cluster,
        Some(Err(error)) => {
            eprintln!("kvnode: --cluster-id: {error}");
            return ExitCode::from(USAGE_EXIT_CODE);
        }
        None => match certificates::existing_cluster(out).map(|found| found.map_or_else(data_dir::new_cluster_id, Ok)) {
            Ok(Ok(cluster)) => cluster,
            Ok(Err(error)) => return fail(&error),
            Err(error) => return fail(&error),
        },
    };
    match certificates::write(out, cluster, hosts) {
        Ok(written) => {
            if !written.contains(&"ca.crt") {
                eprintln!("kvnode: added {} to {}", written.join(", "), out.display());
            }
            println!("{cluster}");
            ExitCode::SUCCESS
        }
        Err(error) => fail(&error),
    }
}

fn print_join_token(arguments: &JoinTokenArguments) -> ExitCode {
    let JoinTokenArguments {
        cluster_id,
        signing_key,
        valid_for,
    } = arguments;
    let usage_error = |problem: String| {
        eprintln!("kvnode: {problem}");
        ExitCode::from(USAGE_EXIT_CODE)
    };
    let cluster: ClusterId = match cluster_id.parse() {
        Ok(cluster) => cluster,
        Err(error) => return usage_error(format!("--cluster-id: {error}")),
    };
    let valid_for = match kvfleet_units::duration::parse(valid_for) {
        Ok(valid_for) => valid_for,
        Err(error) => return usage_error(format!("--valid-for: {error}")),
    };
    match join_token::issue(signing_key, cluster, valid_for) {
        Ok(token) => {
            println!("{token}");
            ExitCode::SUCCESS
        }
        Err(error) => fail(&error),
    }
}

fn run_dump_log(arguments: &DumpLogArguments) -> ExitCode {
    let DumpLogArguments {
        data_dir,
        from,
        to,
        values,
    } = arguments;
    match dump_log::write(
        data_dir,
        *from..=*to,
        *values,
        migration::readable_entry,
        &mut std::io::stdout().lock(),
    ) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&error),
    }
}

fn run_salvage(arguments: &SalvageArguments) -> ExitCode {
    data_dir::create_files_private();
    match salvage::write(&arguments.data_dir, &arguments.tenant, std::io::stdout().lock(), std::io::stderr()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&error),
    }
}

fn fail(error: &(dyn Error + 'static)) -> ExitCode {
    let reason = with_sources(error);
    tracing::error!(reason, "the process ends");
    logging::print_fatal(format!("kvnode: {reason}"));
    ExitCode::FAILURE
}
