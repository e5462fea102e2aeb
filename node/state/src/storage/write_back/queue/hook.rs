//! The points of a commit at which a test can run an action.

use crate::locked::Locked;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitStage {
    BeforeWrite,
    /// The engine has the rows, but readers still use the layer.
    AfterWrite,
    BeforeSync,
}

pub(super) type Action = Box<dyn FnOnce() -> fjall::Result<()> + Send>;

#[derive(Default)]
pub(crate) struct Hook(pub(super) Locked<Option<(CommitStage, Action)>>);

impl Hook {
    pub(crate) fn reach(&self, stage: CommitStage) -> fjall::Result<()> {
        let armed = self.0.lock().take_if(|(armed, _)| *armed == stage);
        armed.map_or(Ok(()), |(_, action)| action())
    }
}
