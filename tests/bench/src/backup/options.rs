//! The command line of `kvbench backup`.

use std::path::PathBuf;

#[derive(Clone, Debug, Default, clap::Args)]
pub struct BackupOptions {
    /// Parts to run.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Part::Copy, Part::Latency, Part::Loss])]
    pub parts: Vec<Part>,
    /// Number of records of 256 bytes, at most 10,000,000.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1_000..=10_000_000))]
    pub records: u32,
    /// Number of rounds of each comparison, and of kills.
    #[arg(long, alias = "turns", default_value_t = 4)]
    pub rounds: usize,
    /// Path of `kvbackup`. Default: next to this binary.
    #[arg(long, env = "KVBACKUP")]
    pub kvbackup: Option<PathBuf>,
    /// An s3:// location, configured by the AWS_* variables. Default: a directory on the disk under test.
    #[arg(long)]
    pub repository: Option<String>,
    /// Encrypts the backup for this age recipient.
    #[arg(long, requires = "identity")]
    pub recipient: Option<String>,
    /// The file with the recipient's identity.
    #[arg(long, requires = "recipient")]
    pub identity: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Part {
    /// Duration and peak memory of a full copy and of its restore.
    Copy,
    /// The p99 of another tenant's writes during a full copy, a continuous backup and a restore.
    Latency,
    /// The acknowledged writes that the backup lacks after all processes are killed.
    Loss,
}
