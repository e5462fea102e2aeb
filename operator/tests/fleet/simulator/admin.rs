//! Admin API of a simulated member. An unsafe request is executed and recorded as a violation, because the operator must not send it.

use hyper::http::request::Parts;
use k8s_openapi::jiff::Timestamp;
use kvfleet_api::{Code, Problem, access::TenantAccess};
use kvfleet_identity::fingerprint;
use serde_json::{Value, json};

use super::{
    access,
    certificates::file,
    group::{SimGroup, SimMember},
    levels,
    state::{SimProcess, SimState},
};
use crate::objects::JsonExt;

type AdminResult = Result<Value, Box<Problem>>;

fn reject(code: Code, detail: &str) -> AdminResult {
    Err(Box::new(Problem::new(code, detail, "simulated")))
}

pub fn handle(state: &mut SimState, process: &SimProcess, head: &Parts, body: &Value) -> AdminResult {
    let path: Vec<&str> = head.uri.path().split('/').skip(2).collect();
    let route = (head.method.as_str(), path.as_slice());
    levels::check_request(state, process, route);
    match route {
        ("GET", ["members"]) => return Ok(report(state, process)),
        ("GET", ["access"]) => return Ok(access::report(process)),
        ("GET", ["access", ..]) => return reject(Code::RouteNotFound, "no such route"),
        ("POST", ["membership", "initialize"]) => return initialize(state, process, body),
        ("POST", ["membership", "rebuild"]) => return rebuild(state, process, body),
        ("GET", ["tenants", _]) => state.tenant_reads += 1,
        _ => {}
    }
    if state.group_of(process).is_none_or(|group| group.leader.is_none()) {
        return reject(Code::NoLeader, "there is no leader");
    }
    let own_id = state.id_of(process);
    let group = state.groups.get_mut(&process.shard).unwrap();
    match route {
        (method, ["members", rest @ ..]) => change_members(group, method, rest, body),
        ("POST", ["leadership", "transfer"]) => {
            if group.leader == Some(own_id) {
                group.elect_another();
            }
            Ok(Value::Null)
        }
        ("POST", ["transfers", "moves"]) => Ok(group.moves.list(process.shard, &group.tenants)),
        ("POST", ["transfers", "move"]) => {
            let result = group.moves.step(&mut group.tenants, body);
            result.map_or_else(|| reject(Code::Conflict, "the move is in another phase"), Ok)
        }
        ("POST", ["transfers", "note"]) => {
            let note = (body.text("/id").to_owned(), body.text("/name").to_owned());
            group.revision += 1;
            Ok(group.notes.entry(note).or_insert_with(|| body["text"].clone()).clone())
        }
        ("GET", ["settings"]) => Ok(group.settings.clone()),
        ("PUT", ["settings"]) => {
            if body.number("/generation") < group.settings.number("/settings/generation") {
                return reject(Code::Conflict, "generation is below the stored one");
            }
            group.revision += 1;
            group.settings = json!({ "revision": group.revision, "settings": body });
            Ok(group.settings.clone())
        }
        ("GET", ["tenants"]) => Ok(group.tenants.values().chain(&state.stale_tenants).cloned().collect()),
        ("GET", ["tenants", name]) => group
            .tenants
            .get(*name)
            .cloned()
            .map_or_else(|| reject(Code::RouteNotFound, "no such tenant"), Ok),
        ("PUT" | "DELETE", ["tenants", name]) if group.tenants.get(*name).is_some_and(is_frozen_or_gone) => {
            reject(Code::Overloaded, "the tenant is moving")
        }
        ("PUT", ["tenants", name]) => {
            let is_new = !group.tenants.contains_key(*name);
            let result = put_tenant(group, name, body);
            if is_new && state.groups.values().filter(|group| group.tenants.contains_key(*name)).count() > 1 {
                state.violations.insert(format!("the tenant {name} was put on two shards"));
            }
            result
        }
        ("DELETE", ["tenants", name]) => delete_tenant(state, process.shard, name, head.uri.query().unwrap_or_default()),
        _ => {
            state
                .violations
                .insert(format!("{route:?} is not simulated: add it to {}", file!()));
            reject(Code::RouteNotFound, "not simulated")
        }
    }
}

fn report(state: &SimState, process: &SimProcess) -> Value {
    let own_id = state.id_of(process);
    let [bundle, certificate] = ["ca.crt", "tls.crt"].map(|key| fingerprint(file(&process.certificates, key).as_bytes()));
    let mut report = json!({
        "clusterId": process.cluster_id, "shard": process.shard, "id": own_id.to_string(), "name": process.name, "version": process.version,
        "format": 1, "state": "Blank", "ready": state.is_serving(process), "term": 0, "appliedRevision": 0, "members": [],
        "supportedLevels": { "lowest": 1, "highest": levels::highest(state, process) }, "storageUsed": 1 << 20, "tenants": 0,
        "trust": { "bundle": bundle, "certificate": certificate }, "disk": { "size": 1 << 30, "room": 900 << 20 },
    });
    let mut shrunk = state.shrunk_pods.iter().filter_map(|uid| state.processes.get(uid));
    if shrunk.any(|other| other.name == process.name) {
        report["reason"] = json!("MemoryLimitLowered");
    }
    let Some(group) = state.group_of(process) else { return report };
    let is_leader = group.leader == Some(own_id);
    let role = |id| {
        if !group.is_voter(id) {
            "Learner"
        } else if group.leader == Some(id) {
            "Primary"
        } else {
            "Follower"
        }
    };
    let member_status = |(id, member): (&u64, &SimMember)| {
        json!({
            "id": id.to_string(), "name": member.name, "peer": member.peer, "voter": member.voter, "role": role(*id),
            "caughtUp": is_leader && member.caught_up, "lag": is_leader.then_some(u64::from(!member.caught_up)),
            "heardMs": (is_leader && *id != own_id).then_some(if member.running_since.is_some() { 10 } else { 60_000 }),
        })
    };
    let change = group.members.iter().find_map(|(id, member)| {
        let old = member.replaces.filter(|_| is_leader)?;
        Some(json!({ "kind": "Replace", "id": id.to_string(), "replaces": old.to_string(), "sinceMs": 0, "stage": "CatchingUp" }))
    });
    let mut group_fields = json!({
        "state": "Member", "role": role(own_id), "term": group.term, "lastLogTerm": group.term, "level": group.level, "change": change,
        "leader": group.leader.and_then(|id| group.members.get_key_value(&id)).map(member_status),
        "lastLogIndex": group.revision, "appliedIndex": group.revision, "appliedRevision": group.revision,
        "members": group.members.iter().map(member_status).collect::<Value>(),
        "tenants": group.tenants.values().filter(|tenant| tenant["state"] == "Active").count(),
    });
    report.as_object_mut().unwrap().append(group_fields.as_object_mut().unwrap());
    report
}

fn initialize(state: &mut SimState, process: &SimProcess, body: &Value) -> AdminResult {
    if body.number("/bootstrap") != state.id_of(process) || body["clusterId"] != process.cluster_id {
        return reject(Code::Conflict, "the request is for another member");
    }
    if state.group_of(process).is_none()
        && state
            .groups
            .insert(process.shard, SimGroup::bootstrap(body.items("/members")))
            .is_some()
    {
        state.violations.insert(format!("shard {} was formed twice", process.shard));
    }
    Ok(Value::Null)
}

/// Fencing is not simulated: the other members of the old group are blank in every test.
fn rebuild(state: &mut SimState, process: &SimProcess, body: &Value) -> AdminResult {
    let old = state.id_of(process);
    let new = fastrand::u64(1..);
    let term = body.number("/term");
    let group = state.groups.get_mut(&process.shard).unwrap();
    if group.term >= term {
        return Ok(Value::Null);
    }
    if body.number("/survivor") != old {
        return reject(Code::Conflict, "the request is for another member");
    }
    if group.leader.is_some() {
        state
            .violations
            .insert(format!("shard {} was rebuilt while it had a quorum", process.shard));
    }
    group.members = [(new, group.members.remove(&old).unwrap())].into();
    group.term = term;
    state.volumes.insert(process.volume.clone(), new);
    Ok(Value::Null)
}

fn change_members(group: &mut SimGroup, method: &str, path: &[&str], body: &Value) -> AdminResult {
    let id = path.first().and_then(|id| id.parse().ok()).unwrap_or_default();
    match (method, path) {
        ("POST", []) => _ = group.add(body),
        ("POST", [_, "promote"]) => match group.members.get_mut(&id).filter(|member| member.caught_up) {
            Some(member) => member.voter = true,
            None => return reject(Code::Conflict, "the member is not a caught-up learner"),
        },
        ("POST", [_, "replace"]) if group.is_voter(id) => group.add(body).replaces = Some(id),
        ("POST", [_, "replace"]) if group.is_voter(body.number("/id")) => {}
        ("DELETE", [_]) => group.remove(id),
        _ => return reject(Code::Conflict, "invalid membership change"),
    }
    Ok(json!({ "done": group.members.values().all(|member| member.voter), "voters": group.voters().count() }))
}

fn is_frozen_or_gone(tenant: &Value) -> bool {
    tenant["departure"]["freeze"].is_object() || tenant["departure"]["left"].is_object()
}

/// Follows the rules of `node/state/src/state/tenants/commands.rs`.
fn put_tenant(group: &mut SimGroup, name: &str, body: &Value) -> AdminResult {
    let mut config = body.clone();
    let access = config.as_object_mut().unwrap().remove("access").unwrap_or_default();
    let weight = config.as_object_mut().unwrap().remove("weight").unwrap_or_default();
    let options = config.as_object_mut().unwrap().remove("options").unwrap_or_default();
    if !access.is_null() && !serde_json::from_value::<TenantAccess>(access.clone()).is_ok_and(|access| access.validate().is_ok()) {
        return reject(Code::InvalidBody, "`access` is invalid");
    }
    let mut id = group.revision + 1;
    let mut issued = json!(Timestamp::now().as_second());
    if let Some(stored) = group.tenants.get(name) {
        let old = &stored["config"];
        let is_lower = |field: &&str| config.number(field) < old.number(field);
        if old["uid"] != config["uid"] {
            if stored["state"] != "Released" || old["owner"] != config["owner"] {
                return reject(Code::TenantNameTaken, "the name is taken");
            }
        } else if ["/generation", "/clusterGeneration", "/credentialGeneration"].iter().any(is_lower) {
            return reject(Code::Conflict, "a generation is below the stored one");
        } else if stored["state"] == "Active"
            && *old == config
            && stored["access"] == access
            && stored["weight"] == weight
            && stored["options"] == options
        {
            return Ok(stored.clone());
        } else if old["credentialGeneration"] == config["credentialGeneration"] {
            issued = stored["credentialIssuedAt"].clone();
        }
        id = stored.number("/id");
    }
    group.revision += 1;
    let mut stored = json!({
        "name": name, "id": id, "state": "Active", "revision": group.revision, "config": config, "credentialIssuedAt": issued,
        "usage": { "storage": 0, "keys": 0 },
    });
    for field in ["origin", "departure", "usage"] {
        if let Some(kept) = group.tenants.get(name).and_then(|old| old.get(field)) {
            stored[field] = kept.clone();
        }
    }
    if !weight.is_null() {
        stored["weight"] = weight;
    }
    if !options.is_null() {
        stored["options"] = options;
    }
    let previous = group.tenants.get(name).filter(|old| old["config"]["uid"] == config["uid"]);
    set_access(&mut stored, previous.unwrap_or(&Value::Null), access);
    group.tenants.insert(name.to_owned(), stored.clone());
    Ok(stored)
}

/// Adds the fields of a `TenantReport`. A grant keeps its revision for as long as it exists.
fn set_access(stored: &mut Value, previous: &Value, access: Value) {
    if previous["access"]["ownToken"] == false && access["ownToken"] != false {
        stored["ownTokenSince"] = json!(Timestamp::now().as_second() + 1);
    } else if let Some(since) = previous.get("ownTokenSince") {
        stored["ownTokenSince"] = since.clone();
    }
    for name in access.items("/grants").map(|grant| grant.text("/name")) {
        stored["grantRevisions"][name] = previous["grantRevisions"].get(name).unwrap_or(&stored["revision"]).clone();
    }
    if !access.is_null() {
        stored["access"] = access;
    }
}

fn delete_tenant(state: &mut SimState, shard: u64, name: &str, query: &str) -> AdminResult {
    let group = state.groups.get_mut(&shard).unwrap();
    let Some(stored) = group.tenants.get_mut(name) else {
        return Ok(Value::Null);
    };
    let uid = stored.text("/config/uid").to_owned();
    if !query.contains(&format!("uid={uid}")) {
        return reject(Code::Conflict, "the uid does not match the stored one");
    }
    group.revision += 1;
    let allowed = if query.contains("mode=delete") {
        group.tenants.remove(name);
        &state.erasable
    } else {
        stored["state"] = json!("Released");
        stored["revision"] = json!(group.revision);
        &state.deletable
    };
    if !allowed.contains(&uid) {
        state
            .violations
            .insert(format!("the tenant {name} was released or deleted unexpectedly: {query}"));
    }
    Ok(Value::Null)
}
