//! From the command line, the variables and the file to the texts in force, and from those to a checked [`Config`].

use clap::{CommandFactory, FromArgMatches};

use super::{
    arguments::{Arguments, Merged, RawValue},
    error::ConfigError,
    file,
    validate::validate,
    validated::Config,
    value,
};

impl Arguments {
    /// Reads the command line and the variables; what clap refuses it explains itself, and the process ends.
    pub fn from_environment() -> (Arguments, clap::ArgMatches) {
        let matches = Arguments::command().get_matches();
        let arguments = Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
        (arguments, matches)
    }
}

impl Config {
    /// The configuration that these arguments, the variables and the file give, and its print-out for `--print-config`.
    ///
    /// # Errors
    /// The first field that cannot be used.
    pub fn load(arguments: Arguments, matches: &clap::ArgMatches) -> Result<(Config, String), ConfigError> {
        let Arguments {
            subcommand: _,
            config: path,
            print_config: _,
            settings,
        } = arguments;
        let file = path.as_deref().map(file::read).transpose()?.unwrap_or_default();
        let merged = Merged::new(matches, settings, file, path.as_deref());
        let single_node = is_single_node(&merged, path.is_some())?;
        let merged = merged.with_defaults(single_node);
        let rendered = render(&merged);
        Ok((validate(merged, single_node)?, rendered))
    }
}

/// A member runs alone with `--dev`, or when it is given a name at the command line and nothing that belongs to a cluster.
fn is_single_node(merged: &Merged, has_file: bool) -> Result<bool, ConfigError> {
    if let Some(dev) = &merged.dev
        && dev.parse(value::boolean)?
    {
        return Ok(true);
    }
    let cluster_only = [
        &merged.cluster_id,
        &merged.members,
        &merged.tls_dir,
        &merged.token_keys,
        &merged.bootstrap,
        &merged.discover,
        &merged.tenants,
        &merged.peer_advertise,
    ];
    // A pod always has a file: one without its clusterId is a mistake, and must not start a cluster of its own.
    Ok(merged.name.is_some() && !has_file && cluster_only.iter().all(|raw| raw.is_none()))
}

/// `field: value  # origin`, one line per setting that has a value: a file that `--config` takes.
fn render(merged: &Merged) -> String {
    let quoted = |text: &str| serde_json::Value::from(text).to_string();
    let lines = merged.list().into_iter().filter_map(|(field, raw)| {
        let RawValue { text, origin, .. } = raw?;
        // It lets its reader into the group.
        let text = if field == "joinToken" { "(hidden)" } else { text };
        Some(format!("{field}: {}  # {origin}\n", quoted(text)))
    });
    lines.collect()
}
