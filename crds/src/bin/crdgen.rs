//! Prints the CustomResourceDefinitions as YAML. With `--write` or `--check`, writes or verifies the generated files in a checkout: the
//! chart's templates, plain copies for `kubectl apply`, and the reference pages.

use std::{env, fs, io, path::Path, process::ExitCode};

use kvfleet_crds::{definition, reference};

const USAGE: &str = "usage: crdgen                  print the definitions as YAML
       crdgen --write [DIR]    write the generated files below DIR, a checkout (default: here)
       crdgen --check [DIR]    fail if they differ from what would be written";

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("unknown arguments `{0}`\n{USAGE}")]
    Usage(String),
    #[error("could not render the definitions as yaml")]
    Render(#[from] serde_yaml::Error),
    #[error("could not write `{path}`: check that the directory is a checkout of kvfleet")]
    Write { path: String, source: io::Error },
    #[error("not up to date: {}; run `crdgen --write`", .0.join(", "))]
    Stale(Vec<String>),
}

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprint!("crdgen: {error}");
            let mut source = std::error::Error::source(&error);
            while let Some(cause) = source {
                eprint!(": {cause}");
                source = cause.source();
            }
            eprintln!();
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<(), Error> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match words.as_slice() {
        ["--help" | "-h"] => println!("{USAGE}"),
        [] => {
            for definition in definition::all() {
                print!("---\n{}", definition::to_yaml(&definition)?);
            }
        }
        ["--write"] => write(Path::new("."))?,
        ["--write", root] => write(Path::new(root))?,
        ["--check"] => check(Path::new("."))?,
        ["--check", root] => check(Path::new(root))?,
        other => return Err(Error::Usage(other.join(" "))),
    }
    Ok(())
}

fn write(root: &Path) -> Result<(), Error> {
    for (path, content) in definition::files(reference::page)? {
        let target = root.join(&path);
        let folder = target.parent().map_or(Ok(()), fs::create_dir_all);
        let written = folder.and_then(|()| fs::write(&target, content));
        written.map_err(|source| Error::Write { path, source })?;
    }
    Ok(())
}

fn check(root: &Path) -> Result<(), Error> {
    let mut files = definition::files(reference::page)?;
    files.retain(|(path, content)| !fs::read_to_string(root.join(path)).is_ok_and(|found| found == *content));
    if files.is_empty() {
        Ok(())
    } else {
        Err(Error::Stale(files.into_iter().map(|(path, _)| path).collect()))
    }
}
