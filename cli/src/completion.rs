//! Placeholder.
use crate::{
    context::Context,
    error::{Error, Result},
};
#[derive(Debug, clap::Args)]
pub struct Args {}
pub fn respond(_: fn() -> clap::Command) -> Option<std::process::ExitCode> {
    None
}
pub fn run(_: &Args, _: &Context) -> Result<()> {
    Err(Error::other("not built"))
}
