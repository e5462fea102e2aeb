//! `make test-mutations`: applies each mutant in `tests/mutants` and expects its check to fail.

use std::{
    path::{self, PathBuf},
    process::ExitCode,
    sync::atomic::{AtomicUsize, Ordering},
};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use kvfleet_faults::mutation::{
    mutant::{self, Mutant},
    run,
};

#[derive(Parser)]
struct Arguments {
    /// Run only the mutants whose name contains one of these strings.
    names: Vec<String>,
    /// Only verify that every mutant applies to the code.
    #[arg(long)]
    check: bool,
    /// Root of the repository.
    #[arg(long, default_value = ".")]
    root: PathBuf,
}

fn main() -> Result<ExitCode> {
    let Arguments { names, check, root } = Arguments::parse();
    let root = root.canonicalize().context("--root")?;
    let all = mutant::load_all(&root.join("tests/mutants"), &root)?;
    for name in &names {
        ensure!(
            all.iter().any(|mutant| mutant.name.contains(name)),
            "no mutant matches {name:?}: use a name from tests/mutants"
        );
    }
    if check {
        return Ok(ExitCode::SUCCESS);
    }
    let is_selected = |mutant: &&Mutant| names.is_empty() || names.iter().any(|name| mutant.name.contains(name));
    let selected: Vec<_> = all.iter().filter(is_selected).collect();
    let target = std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), PathBuf::from);
    let directory = path::absolute(target.join("mutations"))?;
    let caught = AtomicUsize::new(0);
    println!("building in {}", directory.display());
    run::run(&root, &directory, &all, &selected, |mutant, result| match result {
        Ok(failure) => {
            caught.fetch_add(1, Ordering::Relaxed);
            println!("caught {} by {}: {:.200}", mutant.name, failure.test, failure.message);
        }
        Err(error) => println!("MISSED {}: {error:#}", mutant.name),
    })?;
    let caught = caught.into_inner();
    println!("{caught} of {} mutants caught", selected.len());
    Ok(ExitCode::from(u8::from(caught < selected.len())))
}
