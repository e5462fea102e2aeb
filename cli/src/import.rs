//! Placeholder.
use crate::{
    context::Context,
    error::{Error, Result},
};
#[derive(Debug, clap::Args)]
pub struct Args {}
pub async fn run(_: Args, _: &Context) -> Result<()> {
    Err(Error::other("not built"))
}
