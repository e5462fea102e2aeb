//! The age keys that encrypt and decrypt a backup: X25519 or post-quantum. No error quotes its input, which may be a private key.

use std::{collections::BTreeSet, path::PathBuf, sync::Arc};

use age::{pq, x25519};
use ring::digest::{SHA256, digest};

use crate::error::{Error, Result};

const IDENTITY_PREFIX: &str = "AGE-SECRET-KEY-";
pub const UNENCRYPTED_LABEL: &str = "none";
/// A label must fit into a file name. The end of a key includes its checksum, and is not enough to encrypt for it.
const LABEL_KEYS: usize = 16;
const LABEL_CHARACTERS: usize = 12;

type Recipient = Box<dyn age::Recipient + Send + Sync>;
type Identity = Box<dyn age::Identity + Send + Sync>;

/// The public keys for which objects are encrypted. Without any, objects are not encrypted.
#[derive(Clone, Default)]
pub struct Recipients {
    keys: Arc<[Recipient]>,
    endings: Arc<BTreeSet<String>>,
}

impl Recipients {
    /// The single value `none` gives no recipients.
    pub fn parse(texts: &[String]) -> Result<Self> {
        if matches!(texts, [only] if only.trim() == UNENCRYPTED_LABEL) {
            return Ok(Recipients::default());
        }
        let parse = |(text, number): (&String, u32)| {
            parse_recipient(text.trim()).ok_or_else(|| {
                let is_private = text.to_ascii_uppercase().contains(IDENTITY_PREFIX);
                let problem = if is_private {
                    "is a private key"
                } else {
                    "is not an age public key"
                };
                Error::invalid(format!(
                    "--recipient number {number} {problem}; use the age1… key that `age-keygen -y FILE` prints"
                ))
            })
        };
        let ending = |text: &str| Some(text.get(text.len().checked_sub(LABEL_CHARACTERS)?..)?.to_ascii_lowercase());
        let recipients = Recipients {
            keys: texts.iter().zip(1..).map(parse).collect::<Result<_>>()?,
            endings: Arc::new(texts.iter().filter_map(|text| ending(text.trim())).collect()),
        };
        if !recipients.is_empty() && recipients.encryptor().is_err() {
            return Err(Error::invalid(
                "--recipient mixes post-quantum keys (age1pq1…) with others; use one kind",
            ));
        }
        Ok(recipients)
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Identifies the set of keys in an object name, whatever their order and spelling.
    pub fn label(&self) -> String {
        let endings: Vec<_> = self.endings.iter().map(String::as_str).collect();
        match endings.split_at(endings.len().min(LABEL_KEYS)) {
            ([], _) => UNENCRYPTED_LABEL.to_owned(),
            (listed, []) => listed.join("-"),
            (listed, others) => {
                let hash = digest(&SHA256, others.join("-").as_bytes());
                let hash = hash.as_ref().iter().take(6).fold(0, |number, byte| number << 8 | u64::from(*byte));
                format!("{}.{hash:012x}", listed.join("-"))
            }
        }
    }

    pub(super) fn encryptor(&self) -> Result<age::Encryptor, age::EncryptError> {
        age::Encryptor::with_recipients(self.keys.iter().map(|recipient| recipient.as_ref() as &dyn age::Recipient))
    }
}

/// Abbreviates the keys of a [label](Recipients::label) for a message.
pub fn describe_label(label: &str) -> String {
    let listed = label.split_once('.').map_or(label, |(listed, _)| listed);
    format!("age1…{}", listed.replace('-', " or age1…"))
}

#[allow(deprecated)] // age prefers post-quantum keys, but `age-keygen` creates X25519 keys by default.
fn parse_recipient(text: &str) -> Option<Recipient> {
    match text.parse::<x25519::Recipient>() {
        Ok(recipient) => Some(Box::new(recipient)),
        Err(_) => Some(Box::new(text.parse::<pq::Recipient>().ok()?)),
    }
}

/// The private keys with which objects are decrypted.
#[derive(Clone, Default)]
pub struct Identities(Arc<[Identity]>);

impl Identities {
    /// Reads files as `age-keygen` writes them. Each must have at least one key.
    pub fn read(files: &[PathBuf]) -> Result<Self> {
        let mut identities = Vec::new();
        for file in files {
            let path = file.to_string_lossy();
            if path.contains(IDENTITY_PREFIX) {
                return Err(Error::invalid("--identity must name a file, not the key itself"));
            }
            let invalid = |problem: &dyn std::fmt::Display| Error::invalid(format!("--identity {path}: {problem}"));
            let bytes = std::fs::read(file).map_err(|error| invalid(&error))?;
            let text = kvfleet_units::encoding::decode(&bytes).map_err(|error| invalid(&error))?;
            identities.extend(parse_identities(&text).map_err(|problem| invalid(&problem))?);
        }
        Ok(Identities(identities.into()))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &dyn age::Identity> {
        self.0.iter().map(|identity| identity.as_ref() as &dyn age::Identity)
    }
}

fn parse_identity(text: &str) -> Option<Identity> {
    match text.parse::<x25519::Identity>() {
        Ok(identity) => Some(Box::new(identity)),
        Err(_) => Some(Box::new(text.parse::<pq::Identity>().ok()?)),
    }
}

fn parse_identities(text: &str) -> Result<Vec<Identity>, String> {
    let remedy = format!("use the file that `age-keygen` wrote, with its {IDENTITY_PREFIX}… line");
    let lines = text.lines().map(str::trim).zip(1..);
    let keys = lines.filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
    let parse = |(line, number): (&str, u32)| parse_identity(line).ok_or_else(|| format!("line {number} is not a private key; {remedy}"));
    let identities = keys.map(parse).collect::<Result<Vec<_>, _>>()?;
    if identities.is_empty() {
        return Err(format!("it has no key; {remedy}"));
    }
    Ok(identities)
}
