//! Shows the health and the load of clusters.

pub mod related;
pub mod summary;

use crate::{context::Context, error::Result};
#[derive(Debug, clap::Subcommand)]
pub enum Command {}
pub async fn run(command: Command, _: &Context) -> Result<()> {
    match command {}
}
