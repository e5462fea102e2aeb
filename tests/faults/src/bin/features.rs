//! `make features`: prints how many rows of `tests/features.md` work and are tested, and lists the others.

use std::path::Path;

use anyhow::{Context, Result};
use kvfleet_proof::features::report;

fn main() -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .context("the crate has no parent directory")?;
    print!("{}", report(root)?);
    Ok(())
}
