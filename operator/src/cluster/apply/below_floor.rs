//! The only changes to the members of a cluster below the floor: hibernation, and the release of a held level.

use kvfleet_crds::cluster::Formation;

use crate::{
    cluster::{
        execute::{settings, stateful_set},
        objects::Objects,
        observe::{Observed, floor},
        reconcile_state::ReconcileState,
        validate::Validated,
    },
    error::Error,
    runtime::context::Context,
};

pub async fn run(
    context: &Context,
    validated: &Validated,
    observed: &Observed,
    state: &mut ReconcileState,
    objects: &Objects,
) -> Result<(), Error> {
    if let Some(replicas) = floor::scale_to(observed) {
        let scaled = Box::pin(stateful_set::scale(context, observed, &objects.stateful_set, replicas)).await?;
        // The cache lags. With its size, members that are being woken would count as stopped.
        state.stateful_set = Some(scaled);
    }

    let is_formed = observed.formation() == Formation::Formed;
    if is_formed && floor::is_level_released(observed) && settings::differ(validated, &state.settings) {
        settings::put(validated, observed, &mut state.settings).await?;
    }
    Ok(())
}
