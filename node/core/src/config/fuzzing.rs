//! Fuzz target for the configuration file (see `crate::fuzzing`).

use std::{path::Path, sync::OnceLock};

use clap::{ArgMatches, CommandFactory, FromArgMatches};

use super::{
    arguments::{Arguments, Merged},
    file,
    validate::validate,
};

pub(crate) const PARSERS: &[(&str, fn(&[u8]))] = &[("config", config)];

fn config(bytes: &[u8]) {
    static NO_ARGUMENTS: OnceLock<(ArgMatches, Arguments)> = OnceLock::new();
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    let Ok(file) = file::parse(text) else { return };
    let (matches, arguments) = NO_ARGUMENTS.get_or_init(|| {
        let matches = Arguments::command().get_matches_from(["kvnode"]);
        let arguments = Arguments::from_arg_matches(&matches).unwrap();
        (matches, arguments)
    });
    let merged = Merged::new(matches, arguments.settings.clone(), file, Some(Path::new("node.yaml")));
    for single_node in [false, true] {
        if let Err(error) = validate(merged.clone().with_defaults(single_node), single_node) {
            assert!(!error.to_string().is_empty());
        }
    }
}
