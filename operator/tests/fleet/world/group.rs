//! The model of a Raft group: one state that all its members share. Absent: a log, partitions, and members that disagree.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use kvfleet_api::admin::Settings;
use serde_json::{Value, json};

use crate::objects::Json;

/// How long a member that has started or joined lags: longer than the operator needs for its next step, should it not wait.
const CATCHING_UP: Duration = Duration::from_millis(300);

#[derive(Debug)]
pub struct Member {
    pub name: String,
    pub peer: String,
    pub voter: bool,
    /// The voter whose place this learner takes when it has caught up.
    pub replaces: Option<u64>,
    pub heard_since: Option<Instant>,
    pub caught_up: bool,
}

#[derive(Debug)]
pub struct Group {
    pub members: BTreeMap<u64, Member>,
    /// Ids that were taken out. Their members start again as blank ones.
    pub removed: Vec<u64>,
    pub leader: Option<u64>,
    pub term: u64,
    pub revision: u64,
    /// As the admin port answers them.
    pub settings: Value,
    pub tenants: BTreeMap<String, Value>,
}

impl Group {
    pub fn formed_by<'a>(founders: impl Iterator<Item = &'a Value>) -> Self {
        let mut group = Group {
            members: BTreeMap::new(),
            removed: Vec::new(),
            leader: None,
            term: 0,
            revision: 0,
            settings: json!({ "revision": 0, "settings": Settings::default() }),
            tenants: BTreeMap::new(),
        };
        founders.for_each(|founder| group.add(founder).voter = true);
        group
    }

    pub fn add(&mut self, new: &Value) -> &mut Member {
        self.members.entry(new.number("/id")).or_insert_with(|| Member {
            name: new.text("/name").to_owned(),
            peer: new.text("/peer").to_owned(),
            voter: false,
            replaces: None,
            heard_since: None,
            caught_up: false,
        })
    }

    pub fn remove(&mut self, id: u64) {
        if self.members.remove(&id).is_some() {
            self.removed.push(id);
        }
    }

    pub fn voters(&self) -> impl Iterator<Item = (u64, &Member)> {
        self.members
            .iter()
            .filter(|(_, member)| member.voter)
            .map(|(id, member)| (*id, member))
    }

    pub fn votes(&self, id: u64) -> bool {
        self.members.get(&id).is_some_and(|member| member.voter)
    }

    /// Whether time alone will change something.
    pub fn is_moving(&self) -> bool {
        self.leader.is_some()
            && self
                .members
                .values()
                .any(|member| member.heard_since.is_some() && !member.caught_up)
    }

    /// What a group does by itself: it catches members up, completes a replacement, and elects.
    pub fn advance(&mut self, running: &[u64]) {
        for (id, member) in &mut self.members {
            member.heard_since = running.contains(id).then(|| member.heard_since.unwrap_or_else(Instant::now));
            member.caught_up = member.heard_since.is_some_and(|since| since.elapsed() >= CATCHING_UP);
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
        if !self.leader.is_some_and(|id| self.votes(id) && running.contains(&id)) {
            self.elect_another();
        }
    }

    pub fn elect_another(&mut self) {
        let others = self
            .voters()
            .filter(|(id, member)| member.heard_since.is_some() && Some(*id) != self.leader);
        if let Some((id, _)) = others.max_by_key(|(_, member)| member.caught_up) {
            (self.leader, self.term) = (Some(id), self.term + 1);
        }
    }
}
