//! Configuration errors. Each message names the field and the remedy.

use std::path::PathBuf;

/// The source of a setting's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// `--a-b`.
    Flag(String),
    /// `KVNODE_A_B`.
    Variable(String),
    /// The file of `--config`.
    File(PathBuf),
    Default,
}

impl std::fmt::Display for Origin {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Origin::Flag(flag) => write!(formatter, "flag {flag}"),
            Origin::Variable(name) => write!(formatter, "variable {name}"),
            Origin::File(path) => write!(formatter, "file {}", path.display()),
            Origin::Default => formatter.write_str("default"),
        }
    }
}

/// An invalid configuration.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("config file {}: cannot be read; check the path of --config and its permissions", path.display())]
    Unreadable {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// The file is not a YAML mapping of known fields.
    #[error("config file {}: {message}", path.display())]
    File {
        path: PathBuf,
        /// The problem, with the field's name if there is one.
        message: String,
    },
    /// A field has an invalid value.
    #[error("{field}: {value:?} ({origin}) {problem}")]
    Value {
        /// The field, in the file's spelling.
        field: &'static str,
        value: String,
        origin: Origin,
        /// The problem and the remedy, phrased to follow the value: "must be …".
        problem: String,
    },
    /// A required field is not set.
    #[error("{field}: is required {condition}; set {field} in the file, --{flag} or {variable}")]
    Missing {
        /// The field, in the file's spelling.
        field: &'static str,
        flag: String,
        variable: String,
        /// Completes the phrase "is required …".
        condition: &'static str,
    },
    /// Two fields conflict.
    #[error("{field}: conflicts with {with}: {reason}")]
    Conflict {
        /// The field, in the file's spelling.
        field: &'static str,
        /// The other field.
        with: &'static str,
        /// The explanation and the remedy.
        reason: &'static str,
    },
}
