//! `failover`: a planned transfer of a shard's leadership.

mod bare;
mod checks;
mod handover;
mod request;

pub use self::handover::Args;
use self::handover::Handover;
use crate::{context::Context, error::Result};

pub async fn run(args: Args, context: &Context) -> Result<()> {
    let handover = match args.admin.connect(context.options.request_timeout)? {
        Some(admin) => Box::pin(bare::run(&args, &admin, context.output)).await?,
        None => Box::pin(request::run(&args, context)).await?,
    };
    let Handover {
        shard,
        previous_primary,
        primary,
        term,
    } = &handover;
    let text = if primary == previous_primary {
        format!("{primary} is already the primary of shard {shard}; nothing was changed")
    } else {
        format!("{primary} is the primary of shard {shard} in term {term}; it was {previous_primary}")
    };
    context.output.result(&handover, text)
}
