//! Merges the command line, the environment and the file, and validates the result into a [`Config`].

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
    /// Parses the command line and the environment. On an error, clap prints it and exits the process.
    pub fn from_environment() -> (Arguments, clap::ArgMatches) {
        let matches = Arguments::command().get_matches();
        let arguments = Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
        (arguments, matches)
    }
}

impl Config {
    /// Loads the configuration, and returns it with the output for `--print-config`. Fails on the first invalid field.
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

/// Single-node mode applies with `--dev`, or with a name but neither a configuration file nor cluster settings.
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
    // A pod always has a file. If that lacks `clusterId`, it is a mistake and must not start a separate cluster.
    Ok(merged.name.is_some() && !has_file && cluster_only.iter().all(|raw| raw.is_none()))
}

/// Renders one line `field: value  # origin` per setting that has a value. The output is a valid `--config` file.
fn render(merged: &Merged) -> String {
    let quoted = |text: &str| serde_json::Value::from(text).to_string();
    let lines = merged.list().into_iter().filter_map(|(field, raw)| {
        let RawValue { text, origin, .. } = raw?;
        // The token is a secret: it lets anyone join the group.
        let text = if field == "joinToken" { "(hidden)" } else { text };
        Some(format!("{field}: {}  # {origin}\n", quoted(text)))
    });
    lines.collect()
}
