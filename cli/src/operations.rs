//! Placeholder.
use crate::{context::Context, error::Result};
#[derive(Debug, clap::Subcommand)]
pub enum Command {}
pub async fn run(command: Command, _: &Context) -> Result<()> {
    match command {}
}
