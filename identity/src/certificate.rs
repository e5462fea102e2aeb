//! What a rotation needs to know of certificates: which ones a bundle holds, who signed one, and how long it is valid.

use ring::digest::{SHA256, digest};

use crate::{
    authority::{BACKDATED, with_certificate},
    name::name_in,
};

const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const END: &str = "-----END CERTIFICATE-----";

/// One readable certificate. Times are Unix seconds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Certificate {
    /// When it was made.
    pub issued: i64,
    /// The end of its validity.
    pub expires: i64,
    /// Its URI name; an authority has none.
    pub identity: Option<String>,
    /// Its text, ending in a newline.
    pub pem: String,
}

impl Certificate {
    /// The certificates of a PEM text, in order. What cannot be read is left out.
    pub fn all_in(text: &str) -> impl Iterator<Item = Certificate> {
        text.split_inclusive(END).filter_map(|block| {
            let pem = format!("{}\n", block.get(block.rfind(BEGIN)?..)?);
            with_certificate(&pem, |parsed| {
                let is_ours = parsed.issuer().to_string().starts_with("CN=kvfleet ");
                let backdated = if is_ours { BACKDATED.as_secs() } else { 0 };
                Certificate {
                    issued: parsed.validity().not_before.timestamp().saturating_add_unsigned(backdated),
                    expires: parsed.validity().not_after.timestamp(),
                    identity: name_in(parsed).ok(),
                    pem: pem.clone(),
                }
            })
        })
    }

    /// Whether this authority's key signed it, under this authority's name.
    #[must_use]
    pub fn is_signed_by(&self, authority: &Certificate) -> bool {
        let signed = with_certificate(&self.pem, |leaf| {
            with_certificate(&authority.pem, |authority| {
                leaf.issuer().to_string() == authority.subject().to_string() && leaf.verify_signature(Some(authority.public_key())).is_ok()
            })
        });
        signed.flatten() == Some(true)
    }
}

/// The SHA-256 of a file in hex, as `sha256sum` prints it.
#[must_use]
pub fn fingerprint(content: &[u8]) -> String {
    digest(&SHA256, content).as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}
