//! Ends a long write that its request or its leader has abandoned. A sealed one is applied, and any other is discarded.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::MutexGuard,
    time::{Instant, sleep},
};

use crate::{
    raft::{
        core::Core,
        error::ProposeError,
        write::{forward_budget::ForwardCost, propose::WriteRouter},
    },
    state::{Command, LongWrite, LongWriteStep},
};

const CHECK_INTERVAL: Duration = Duration::from_millis(200);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) async fn run(core: Arc<Core>, writes: Arc<WriteRouter>) {
    let mut leadership = core.leadership.subscribe();
    // The sender lives in the core, so this ends only with the task.
    while leadership.wait_for(|current| current.is_leader).await.is_ok() {
        if let Err(error) = take_turn(&core, &writes).await {
            tracing::debug!(%error, "cannot finish a long write; retrying later");
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Waits until no request drives a long write, and ends one that is left.
pub(crate) async fn take_turn<'a>(core: &Core, writes: &'a WriteRouter) -> Result<MutexGuard<'a, ()>, ProposeError> {
    let turn = writes.long_write_turn.lock().await;
    let only_in_term = core.leadership.borrow().own_term();
    let pending = || core.views.peek().long_write().filter(|_| only_in_term.is_some());
    while let Some(LongWrite { tenant, id, .. }) = pending() {
        let step = LongWriteStep::Finish;
        let cost = ForwardCost {
            only_in_term,
            ..ForwardCost::default()
        };
        // The next view shows the result.
        writes
            .propose(Command::LongWrite { tenant, id, step }, cost, Instant::now() + COMMAND_TIMEOUT)
            .await?;
    }
    Ok(turn)
}
