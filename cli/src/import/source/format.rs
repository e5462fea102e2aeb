//! The formats that `--from` names.

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// The output of `kubectl kv export`: one record per line
    #[value(alias = "jsonl")]
    Ndjson,
    /// One object of keys and values, or an array of records
    Json,
    /// A table with the columns key, value and, optionally, ttl
    #[value(alias = "tsv")]
    Csv,
    /// The output of `etcdctl get --prefix -w json`
    Etcd,
    /// The output of `consul kv export`
    Consul,
    /// The output of `aws dynamodb scan`, or an export to S3
    Dynamodb,
    /// A running server
    Redis,
}

impl Format {
    pub fn title(self) -> &'static str {
        match self {
            Format::Ndjson => "NDJSON",
            Format::Json => "JSON",
            Format::Csv => "CSV",
            Format::Etcd => "etcd",
            Format::Consul => "Consul",
            Format::Dynamodb => "DynamoDB",
            Format::Redis => "Redis",
        }
    }
}
