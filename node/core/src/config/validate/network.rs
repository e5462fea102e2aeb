//! Validates the listen addresses and the OpenTelemetry endpoint.

use crate::config::{
    arguments::RawValue,
    error::{ConfigError, Origin},
    validated::{Addresses, OtlpConfig, PeerPort},
    value,
};

pub(super) fn otlp(
    endpoint: Option<RawValue>,
    ca_file: Option<RawValue>,
    headers_file: Option<RawValue>,
) -> Result<Option<OtlpConfig>, ConfigError> {
    let Some(endpoint) = endpoint else {
        let unused = ca_file.or(headers_file);
        return unused.map_or(Ok(None), |raw| Err(raw.invalid("needs --otlp-endpoint")));
    };
    let path = |raw: &Option<RawValue>| raw.as_ref().map(|raw| raw.parse(value::path)).transpose();
    let otlp = OtlpConfig {
        endpoint: endpoint.parse(value::collector_url)?,
        ca_file: path(&ca_file)?,
        headers_file: path(&headers_file)?,
    };
    match ca_file {
        Some(raw) if !otlp.is_https() => Err(raw.invalid("needs an https --otlp-endpoint")),
        _ => Ok(Some(otlp)),
    }
}

pub(super) fn addresses(listeners: [RawValue; 4], single_node: bool, peer: Option<PeerPort>, redis: Option<String>) -> Addresses {
    let movable = listeners.iter().filter(|raw| single_node && raw.origin == Origin::Default);
    let movable = movable.map(|raw| raw.field).collect();
    let [data, health, metrics, admin] = listeners.map(|raw| raw.text.trim().to_owned());
    Addresses {
        data,
        health,
        metrics,
        admin,
        peer,
        redis,
        movable,
    }
}

/// Validates each listen address and rejects duplicates.
pub(super) fn check_ports<'a>(raw: impl IntoIterator<Item = &'a RawValue>) -> Result<(), ConfigError> {
    let mut used: Vec<(&'static str, String)> = Vec::new();
    for port in raw {
        let address = port.parse(value::address)?;
        // `[::]` also binds the IPv4 port.
        let address = address.replace("[::]:", "0.0.0.0:");
        if let Some((other, _)) = used
            .iter()
            .find(|(_, other_address)| *other_address == address && !address.ends_with(":0"))
        {
            let reason = "both listen on the same address; give each its own port";
            return Err(ConfigError::Conflict {
                field: port.field,
                with: other,
                reason,
            });
        }
        used.push((port.field, address));
    }
    Ok(())
}
