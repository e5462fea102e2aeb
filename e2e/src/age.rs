//! Keys for encrypted backups, created by `age-keygen`.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::{chart, namespace::Namespace};

/// Returns the path of the program, which is built if it is missing.
pub fn keygen() -> Result<String> {
    Ok(chart::script("dev/tool", &["age-keygen"])?.trim().to_owned())
}

#[derive(Debug)]
pub struct Key {
    /// The identity file, as `age-keygen` prints it.
    identity: String,
    recipient: String,
}

impl Key {
    pub fn generate() -> Result<Self> {
        let output = Command::new(keygen()?).output()?;
        ensure!(output.status.success(), "age-keygen: {}", String::from_utf8_lossy(&output.stderr));
        let identity = String::from_utf8(output.stdout)?;
        let recipient = identity.lines().find_map(|line| line.strip_prefix("# public key: "));
        let recipient = recipient.context("age-keygen printed no public key")?.to_owned();
        Ok(Key { identity, recipient })
    }

    /// Creates the Secret `backup-key` in `namespace`, and returns the `encryption` of a KvBackup that uses it.
    pub fn encryption(&self, namespace: &Namespace) -> Result<Value> {
        let metadata = json!({ "name": "backup-key" });
        let data = json!({ "identity": self.identity });
        namespace.apply(&json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": data }).to_string())?;
        Ok(json!({ "recipients": [self.recipient], "identitySecret": "backup-key" }))
    }
}
