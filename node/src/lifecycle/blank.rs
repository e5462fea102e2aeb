//! The Blank state: the member is open but not yet in a group. On Kubernetes the operator forms the group. Otherwise a single member forms
//! its own, or the process with `--bootstrap` forms it.

use kvfleet_api::admin::MemberState;
use kvfleet_node_core::{config::Mode, standalone::formation};

use super::{error::LifecycleError, open_member::OpenMember, signals::Signals};

pub(super) enum Exit {
    /// The member belongs to a group.
    Formed,
    Shutdown,
}

pub(super) async fn wait(open: &OpenMember<'_>, signals: &Signals) -> Result<Exit, LifecycleError> {
    let mut status = open.member.group.watch();
    let formed = async {
        // The sender lives in the group, which outlives this future.
        let _ = status.wait_for(|status| status.state != MemberState::Blank).await;
    };
    tokio::select! {
        () = formed => Ok(Exit::Formed),
        () = form(open) => Ok(Exit::Formed),
        () = signals.shutdown_requested() => Ok(Exit::Shutdown),
        error = open.failed() => Err(error),
    }
}

/// Forms the group if this member is responsible for that. Otherwise never resolves.
async fn form(open: &OpenMember<'_>) {
    let group = &open.member.group;
    match &open.process.config.mode {
        Mode::SingleNode { .. } => match group.initialize(vec![open.self_address.clone()]).await {
            Ok(()) => return,
            Err(error) => tracing::error!(%error, "failed to form the group"),
        },
        Mode::Cluster { standalone, .. } if standalone.bootstrap => {
            return formation::form(group, &open.transport, &open.self_address, &standalone.members).await;
        }
        Mode::Cluster { .. } => {}
    }
    std::future::pending().await
}
