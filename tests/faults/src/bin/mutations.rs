//! `make test-mutations`: applies each mutant in `tests/mutants` and expects its check to fail.

use std::{
    path::{Path, PathBuf},
    time::Instant,
};

use anyhow::{Context, Result};
use clap::Parser;
use kvfleet_proof::mutation::{
    copy,
    mutant::{self, Mutant},
    run::{self, CheckOutcome, Sandbox},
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

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let root = arguments.root.canonicalize().context("root")?;
    let is_selected = |mutant: &Mutant| arguments.names.is_empty() || arguments.names.iter().any(|name| mutant.name.contains(name));
    let mut mutants = mutant::load_all(&root.join("tests/mutants"), &root)?;
    if arguments.check {
        return Ok(());
    }
    mutants.retain(is_selected);
    let survivors = find_survivors(&root, &mutants)?;
    println!("{} of {} mutants caught", mutants.len() - survivors.len(), mutants.len());
    if !survivors.is_empty() || mutants.is_empty() {
        // Print one line instead of returning an error: a backtrace of this binary would not help.
        eprintln!("error: not caught: {}", survivors.join(", "));
        std::process::exit(1);
    }
    Ok(())
}

fn find_survivors(root: &Path, mutants: &[Mutant]) -> Result<Vec<String>> {
    let work_dir = run::work_dir(root);
    let sandbox = Sandbox {
        root: work_dir.join("tree"),
        target: work_dir.join("target"),
    };
    std::fs::create_dir_all(&sandbox.root)?;
    copy::sync_tree(root, &sandbox.root)?;
    for check in run::distinct_checks(mutants) {
        let started = Instant::now();
        let tests = sandbox.baseline(check)?;
        println!(
            "baseline: {} ({tests} tests, {:.0} s)",
            check.check.join(" "),
            started.elapsed().as_secs_f64()
        );
    }
    let mut survivors = Vec::new();
    for mutant in mutants {
        let started = Instant::now();
        let outcome = sandbox.mutate(mutant);
        let seconds = started.elapsed().as_secs_f64();
        match outcome {
            Ok(CheckOutcome::Failed { by }) => println!("caught   {} ({seconds:.0} s) by {by}: {}", mutant.name, mutant.proves),
            Ok(CheckOutcome::Passed { tests }) => {
                println!(
                    "SURVIVED {} ({seconds:.0} s): {tests} tests passed, so nothing shows that {}",
                    mutant.name, mutant.proves
                );
                survivors.push(mutant.name.clone());
            }
            Err(error) => {
                println!("ERROR    {} ({seconds:.0} s): {error:#}", mutant.name);
                survivors.push(mutant.name.clone());
            }
        }
    }
    Ok(survivors)
}
