//! Model of a Raft group as one state that all members share. It has no log and no partitions, and members never disagree.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use kvfleet_api::admin::{LEVEL_FLOOR, Settings};
use serde_json::{Value, json};

use super::moves::SimMoves;
use crate::objects::JsonExt;

/// Time for which a member lags after it starts or joins. It is longer than the operator needs for its next step, so an operator that fails
/// to wait is caught.
const CATCH_UP_TIME: Duration = Duration::from_millis(300);

#[derive(Debug)]
pub struct SimMember {
    pub name: String,
    pub peer: String,
    pub voter: bool,
    /// The voter that this learner replaces once it has caught up.
    pub replaces: Option<u64>,
    pub running_since: Option<Instant>,
    pub caught_up: bool,
}

#[derive(Debug)]
pub struct SimGroup {
    pub members: BTreeMap<u64, SimMember>,
    /// Ids of removed members. Those members restart blank.
    pub removed: Vec<u64>,
    pub leader: Option<u64>,
    pub term: u64,
    pub revision: u64,
    pub level: u32,
    /// The settings in the format of the admin API.
    pub settings: Value,
    pub tenants: BTreeMap<String, Value>,
    pub moves: SimMoves,
    /// The texts of the restores' notes, by transfer id and name.
    pub notes: BTreeMap<(String, String), Value>,
}

impl SimGroup {
    pub fn bootstrap<'a>(voters: impl Iterator<Item = &'a Value>) -> Self {
        let mut group = SimGroup {
            members: BTreeMap::new(),
            removed: Vec::new(),
            leader: None,
            term: 0,
            revision: 0,
            level: LEVEL_FLOOR,
            settings: json!({ "revision": 0, "settings": Settings::default() }),
            tenants: BTreeMap::new(),
            moves: SimMoves::default(),
            notes: BTreeMap::new(),
        };
        voters.for_each(|voter| group.add(voter).voter = true);
        group
    }

    pub fn add(&mut self, new: &Value) -> &mut SimMember {
        self.members.entry(new.number("/id")).or_insert_with(|| SimMember {
            name: new.text("/name").to_owned(),
            peer: new.text("/peer").to_owned(),
            voter: false,
            replaces: None,
            running_since: None,
            caught_up: false,
        })
    }

    pub fn remove(&mut self, id: u64) {
        if self.members.remove(&id).is_some() {
            self.removed.push(id);
        }
    }

    pub fn voters(&self) -> impl Iterator<Item = (u64, &SimMember)> {
        self.members
            .iter()
            .filter(|(_, member)| member.voter)
            .map(|(id, member)| (*id, member))
    }

    pub fn is_voter(&self, id: u64) -> bool {
        self.members.get(&id).is_some_and(|member| member.voter)
    }

    /// Returns whether a running member is catching up, so that the state will change with time alone.
    pub fn is_catching_up(&self) -> bool {
        self.leader.is_some()
            && self
                .members
                .values()
                .any(|member| member.running_since.is_some() && !member.caught_up)
    }

    /// Performs the group's own work: catches members up, completes a replacement and elects a leader.
    pub fn advance(&mut self, running: &[u64]) {
        for (id, member) in &mut self.members {
            member.running_since = running.contains(id).then(|| member.running_since.unwrap_or_else(Instant::now));
            member.caught_up = member.running_since.is_some_and(|since| since.elapsed() >= CATCH_UP_TIME);
        }
        if self.voters().filter(|(id, _)| running.contains(id)).count() * 2 <= self.voters().count() {
            self.leader = None;
            return;
        }
        if let Some(successor) = self
            .members
            .values_mut()
            .find(|member| member.caught_up && member.replaces.is_some())
        {
            successor.voter = true;
            let old = successor.replaces.take().unwrap();
            self.remove(old);
        }
        if !self.leader.is_some_and(|id| self.is_voter(id) && running.contains(&id)) {
            self.elect_another();
        }
    }

    pub fn elect_another(&mut self) {
        let others = self
            .voters()
            .filter(|(id, member)| member.running_since.is_some() && Some(*id) != self.leader);
        if let Some((id, _)) = others.max_by_key(|(_, member)| member.caught_up) {
            self.leader = Some(id);
            self.term += 1;
        }
    }
}
