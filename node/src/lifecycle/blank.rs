//! Open, and not yet part of a group. On Kubernetes the operator forms it; a member alone forms its own; of bare processes the one with
//! `--bootstrap` does.

use kvfleet_api::admin::MemberState;

use super::{error::LifecycleError, open_member::OpenMember, signals::Signals};
use crate::{config::Mode, standalone::formation};

/// How the state was left.
pub(super) enum Exit {
    /// The member takes part in a group.
    Formed,
    /// The process was asked to end.
    Shutdown,
}

pub(super) async fn wait(open: &OpenMember<'_>, signals: &Signals) -> Result<Exit, LifecycleError> {
    let mut status = open.member.group.watch();
    let formed = async {
        // The sender lives in the group that we hold.
        let _ = status.wait_for(|status| status.state != MemberState::Blank).await;
    };
    tokio::select! {
        () = formed => Ok(Exit::Formed),
        () = form(open) => Ok(Exit::Formed),
        () = signals.shutdown_requested() => Ok(Exit::Shutdown),
        error = open.failed() => Err(error),
    }
}

/// Forms the group where that is this member's part; never resolves where it is not.
async fn form(open: &OpenMember<'_>) {
    let group = &open.member.group;
    match &open.process.config.mode {
        Mode::SingleNode { .. } => match group.initialize(vec![open.self_address.clone()]).await {
            Ok(()) => return,
            Err(error) => tracing::error!(%error, "the group could not be formed"),
        },
        Mode::Cluster { standalone, .. } if standalone.bootstrap => {
            return formation::form(group, &open.transport, &open.self_address, &standalone.members).await;
        }
        Mode::Cluster { .. } => {}
    }
    std::future::pending().await
}
