//! A process's settings: from flags, environment variables and one file to a checked [`Config`].
//!
//! In: the command line, the variables `KVNODE_…`, the YAML file of `--config`. A setting has one name in three spellings (`dataDir` in the
//! file, `--data-dir`, `KVNODE_DATA_DIR`) and one parser, whichever way it comes; the flag wins over the variable, the variable over the
//! file, the file over the default. Out: a [`Config`] in which every value is usable, or the first [`ConfigError`], which names the field,
//! where its value came from and what to write instead. Absent by design: what may change while the process runs; that travels through
//! the log (`/admin/settings`).

mod arguments;
mod cluster;
mod error;
mod file;
#[cfg(any(test, fuzzing))]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::type_complexity)]
pub(crate) mod fuzzing;
mod load;
mod reference;
mod scalar;
mod validate;
mod validated;
mod value;

pub use arguments::{Arguments, CertificateArguments, DumpLogArguments, JoinTokenArguments, Subcommand};
pub use error::{ConfigError, Origin};
pub use reference::markdown;
pub(crate) use scalar::Scalar;
pub use validated::{
    Addresses, Config, DataLocation, HistoryConfig, JoinToken, LogFormat, LogLevel, LoggingConfig, Mode, OtlpConfig, Peer, PeerPort,
    RaftTiming, StandaloneConfig,
};
pub(crate) use value::is_dns_label;
