//! Decides whether the command may say `equal`, after every key was found equal at some time between two observations.
//!
//! That needs evidence that both servers are still the same, that no change was missed, and that the writers have stopped. If evidence is
//! missing, one more comparison of all keys can replace it: a key that is equal before and after the start of that pass was equal at its
//! start. No comparison can replace evidence against it.

use std::fmt;

use super::observation::Observation;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Source,
    Target,
}

/// Those of the source and of the target.
pub type Observations = [Observation; 2];

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// Any of the keys may be different now.
    Replaced(Side, &'static str),
    Written(Side),
    /// Nothing shows a change, and nothing rules it out.
    Unproven(Side, String),
}

/// The way in which changes of the source were looked for between the observations.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Check {
    Notifications,
    FirstPass,
    RepeatedPass,
    /// A repeated pass that has found differences, and has repaired and checked them.
    RepairingPass,
}

#[derive(Clone, Copy, Default)]
pub struct Scope {
    /// Whether the source has keys in databases that are left out. Its counters include their writes.
    pub is_source_shared: bool,
    /// The same for the target.
    pub is_target_shared: bool,
    /// The counters of a tenant omit its REST writes.
    pub is_source_kvfleet: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    Equal,
    CompareAgain(Doubt),
    Fail(Doubt),
}

/// `earlier` is a doubt from before the first observation, which no pass has settled.
pub fn verdict(before: &Observations, after: &Observations, check: Check, scope: Scope, earlier: Option<Doubt>) -> Verdict {
    // No comparison can show that another server has become the primary.
    if after[0].replicas < before[0].replicas {
        return Verdict::Fail(Doubt::Replaced(
            Side::Source,
            "has lost a replica, as in a failover; check that it is still the primary",
        ));
    }
    match (doubts(before, after, check, scope).into_iter().next().or(earlier), check) {
        (None, _) | (Some(Doubt::Unproven(..)), Check::RepeatedPass) => Verdict::Equal,
        (Some(doubt), Check::Notifications | Check::FirstPass) => Verdict::CompareAgain(doubt),
        (Some(doubt), Check::RepeatedPass | Check::RepairingPass) => Verdict::Fail(doubt),
    }
}

/// Lists the known changes before the missing evidence.
pub fn doubts(before: &Observations, after: &Observations, check: Check, scope: Scope) -> Vec<Doubt> {
    let sides = [Side::Source, Side::Target].into_iter().zip(before.iter().zip(after));
    let mut doubts: Vec<_> = sides
        .filter_map(|(side, (before, after))| doubt(side, before, after, check, scope))
        .collect();
    doubts.sort_by_key(|doubt| matches!(doubt, Doubt::Unproven(..)));
    doubts
}

fn doubt(side: Side, before: &Observation, after: &Observation, check: Check, scope: Scope) -> Option<Doubt> {
    let replaced = |cause| Some(Doubt::Replaced(side, cause));
    let unproven = |cause: &str| Some(Doubt::Unproven(side, cause.to_owned()));
    let is_followed = side == Side::Source && check == Check::Notifications;
    let (old, new) = match (&before.calls, &after.calls) {
        _ if before.outages != after.outages => return replaced("was unavailable, and may have lost data"),
        _ if before.identity != after.identity => return replaced("has a new replication id, as after a failover or a restore"),
        (Some(old), Some(new)) if new.info > old.info && new.last_reset == old.last_reset => (old, new),
        (Some(_), _) => return replaced("has reset its statistics"),
        (None, _) => return unproven("does not count its commands in INFO"),
    };
    let unknown = new.unknown.iter().find(|(name, count)| old.unknown.get(*name) != Some(count));
    let has_written = !is_followed && (new.writes > old.writes || (unknown.is_some() && new.changes > old.changes));
    let is_shared = match side {
        Side::Source => scope.is_source_shared,
        Side::Target => scope.is_target_shared,
    };
    match unknown {
        _ if new.replacing != old.replacing => replaced("has run FLUSHDB, FLUSHALL, SWAPDB or DEBUG"),
        _ if has_written && is_shared => unproven("has a writer, which may use another database"),
        _ if has_written => Some(Doubt::Written(side)),
        Some((name, _)) => unproven(&format!(
            "has run {}, which may change keys without a notification",
            name.escape_debug()
        )),
        None if after.identity.is_none() => unproven("has no replication id in INFO"),
        None if is_followed && new.config != old.config => {
            unproven("has run CONFIG for another client, so its notifications may have been off")
        }
        None if is_followed && after.has_pending_deletes => unproven("has not yet reported all keys of a deleted prefix"),
        None if !is_followed && side == Side::Source && scope.is_source_kvfleet => unproven("does not count REST writes"),
        None => None,
    }
}

impl fmt::Display for Doubt {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (side, cause) = match self {
            Doubt::Replaced(side, cause) => (side, *cause),
            Doubt::Written(side) => (side, "is still being written by another client"),
            Doubt::Unproven(side, cause) => (side, cause.as_str()),
        };
        write!(formatter, "the {} {cause}", if *side == Side::Source { "source" } else { "target" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::migrate::observation::OwnCalls;

    /// `name=count` is a command's counter, and `-name` removes a field.
    fn observe(fields: &str) -> Observation {
        let fields = fields.split(' ').map(|field| match field.split_once('=') {
            Some((name, count)) => format!("cmdstat_{name}:calls={count},usec=1"),
            None => field.to_owned(),
        });
        let mut info = std::collections::BTreeMap::new();
        for field in fields {
            match field.split_once(':') {
                Some((name, value)) => info.insert(name.to_owned(), value.to_owned()),
                None => info.remove(field.trim_start_matches('-')),
            };
        }
        Observation {
            outages: info.contains_key("outage").into(),
            ..Observation::of(&info, OwnCalls::default())
        }
    }

    #[test]
    fn equal_needs_evidence_or_a_further_pass() {
        // The setup, the changes of the source and of the target, and the verdict for each check: Equal, Compare again or Fail.
        for (setup, source, target, expected) in [
            ("", "", "", "EEEE"),
            (
                "",
                "get=9 publish=9 replconf=9 slowlog|get=9 config|get=9",
                "get=9 config=9",
                "EEEE",
            ),
            ("", "set=6", "", "ECFF"),
            ("", "xgroup|create=1", "", "ECFF"),
            ("", "evicted_keys:1", "", "ECFF"),
            ("", "", "set=6", "CCFF"),
            ("", "master_replid:b", "", "CCFF"),
            ("", "run_id:b", "", "CCFF"),
            ("", "", "master_replid:b", "CCFF"),
            ("", "", "outage:1", "CCFF"),
            ("", "swapdb=1", "", "CCFF"),
            ("", "debug=1", "", "CCFF"),
            ("", "", "flushall=1", "CCFF"),
            ("", "info=1", "", "CCFF"),
            ("", "config|resetstat=1", "", "CCFF"),
            ("", "config|set=1", "", "CEEE"),
            ("", "config=1", "", "CEEE"),
            ("", "kvfleet_pending_prefix_deletes:1", "", "CEEE"),
            ("", "VSIM=1", "", "CCEF"),
            ("", "VADD=1 rdb_changes_since_last_save:1", "", "CCFF"),
            ("-master_replid", "", "", "CCEF"),
            ("-master_replid", "", "set=6", "CCFF"),
            ("-cmdstat_info", "", "", "CCEF"),
            ("shared-source", "set=6", "", "ECEF"),
            ("shared-source", "", "set=6", "CCFF"),
            ("shared-target", "set=6", "", "ECFF"),
            ("shared-target", "", "set=6", "CCEF"),
            ("from-kvfleet", "", "", "ECEF"),
            ("", "connected_slaves:0", "", "FFFF"),
            ("doubted", "", "", "CCEF"),
        ] {
            let at = |calls, changes| {
                observe(&format!(
                    "master_replid:a run_id:a connected_slaves:1 set=5 info={calls} {setup} {changes}"
                ))
            };
            let before = [at(1, ""), at(1, "")];
            let after = [at(2, source), at(2, target)];
            let scope = Scope {
                is_source_shared: setup == "shared-source",
                is_target_shared: setup == "shared-target",
                is_source_kvfleet: setup == "from-kvfleet",
            };
            let earlier = (setup == "doubted").then(|| Doubt::Unproven(Side::Source, String::new()));
            let checks = [Check::Notifications, Check::FirstPass, Check::RepeatedPass, Check::RepairingPass];
            let found = checks.map(|check| format!("{:?}", verdict(&before, &after, check, scope, earlier.clone())).remove(0));
            assert_eq!(String::from_iter(found), expected, "{setup}; {source}; {target}");
        }
    }
}
