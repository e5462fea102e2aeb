//! Parses the settings that apply only to a cluster member, and rejects them in single-node mode.

use super::{
    arguments::{RawValue, required},
    error::ConfigError,
    validated::{JoinToken, Peer, PeerPort, StandaloneConfig},
    value,
};

pub(super) fn required_in_cluster(field: &'static str, raw: Option<RawValue>) -> Result<RawValue, ConfigError> {
    required(field, raw, "in a cluster (`kvnode --dev` runs a single node)")
}

/// Rejects cluster settings in single-node mode instead of silently ignoring them. A switch always has a value, so it counts as set only if
/// it is on.
pub(super) fn reject_cluster_settings(raw: impl IntoIterator<Item = Option<RawValue>>, switches: [RawValue; 2]) -> Result<(), ConfigError> {
    let conflict = |raw: RawValue| ConfigError::Conflict {
        field: raw.field,
        with: "dev",
        reason: "a single node has no peers and generates its own certificates, keys and tenant; remove one of the two settings",
    };
    if let Some(raw) = raw.into_iter().flatten().next() {
        return Err(conflict(raw));
    }
    for switch in switches {
        if switch.parse(value::boolean)? {
            return Err(conflict(switch));
        }
    }
    Ok(())
}

/// Parses the settings for running without an operator. `credentials` are the signing key and the token directory.
pub(super) fn standalone(
    name: &str,
    bootstrap: &RawValue,
    members: Option<RawValue>,
    tenants: Option<RawValue>,
    credentials: (Option<RawValue>, Option<RawValue>),
) -> Result<StandaloneConfig, ConfigError> {
    let is_bootstrap = bootstrap.parse(value::boolean)?;
    let members = match members {
        Some(raw) => {
            let members = raw.parse(parse_members)?;
            if !members.iter().any(|member| member.name == name) {
                return Err(raw.invalid(format!("does not list this member: add {name}=HOST:PORT, or correct --name")));
            }
            members
        }
        None if is_bootstrap => {
            return Err(bootstrap.invalid("needs --members: a group is formed of the members that are listed there"));
        }
        None => Vec::new(),
    };
    let tenants = tenants.map(|raw| raw.parse(value::path)).transpose()?;
    let credentials = match credentials {
        (Some(key), Some(directory)) if tenants.is_some() => Some((key.parse(value::path)?, directory.parse(value::path)?)),
        (Some(key), Some(_)) => return Err(key.invalid("needs --tenants: tokens are written for the tenants of that file")),
        (Some(key), None) => return Err(key.invalid("needs --credentials-dir: the directory that the tokens are written into")),
        (None, Some(directory)) => return Err(directory.invalid("needs --signing-key: the key that signs the tokens")),
        (None, None) => None,
    };
    Ok(StandaloneConfig {
        members,
        bootstrap: is_bootstrap,
        tenants,
        credentials,
    })
}

/// Resolves the peer port. The advertised address is `--peer-advertise`, else this member's entry in `--members`, else its name with the
/// listen port.
pub(super) fn peer_port(
    name: &str,
    listen: Option<RawValue>,
    advertise: Option<RawValue>,
    members: &[Peer],
) -> Result<PeerPort, ConfigError> {
    let listen = required_in_cluster("peerListen", listen)?.text.trim().to_owned();
    let listed = members.iter().find(|member| member.name == name);
    let advertise = match (advertise, listed) {
        (Some(raw), _) => raw.parse(value::address)?,
        (None, Some(listed)) => listed.peer.clone(),
        (None, None) => format!("{name}:{}", listen.rsplit(':').next().unwrap_or_default()),
    };
    Ok(PeerPort { listen, advertise })
}

pub(super) fn parse_join_token(text: &str) -> Result<JoinToken, String> {
    JoinToken::parse(text).ok_or_else(|| "is not a join token: `kvnode join-token` makes one".to_owned())
}

/// Parses `a=host:7400,b=host:7401,c=host:7402`.
fn parse_members(text: &str) -> Result<Vec<Peer>, String> {
    let mut members: Vec<Peer> = Vec::new();
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let (name, peer) = part
            .split_once('=')
            .ok_or_else(|| format!("must be NAME=HOST:PORT,… (`{part}` has no `=`)"))?;
        let name = value::name(name).map_err(|problem| format!("has a bad name `{name}`: it {problem}"))?;
        let peer = value::address(peer).map_err(|problem| format!("has a bad address `{peer}`: it {problem}"))?;
        if members.iter().any(|member| member.name == name || member.peer == peer) {
            return Err(format!("names {name} or {peer} twice: each member has one name and one address"));
        }
        members.push(Peer { name, peer });
    }
    match members.len() {
        1 | 3 | 5 | 7 => Ok(members),
        count => Err(format!(
            "lists {count} members: a group has 1, 3, 5 or 7, so that a vote cannot tie"
        )),
    }
}
