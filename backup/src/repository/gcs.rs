//! Configures the client of Google Cloud Storage.

use object_store::gcp::{GoogleCloudStorage, GoogleCloudStorageBuilder};

use super::bucket::{Bucket, Server, invalid_settings, no_credentials, retries};
use crate::error::Result;

const KEY: &str = "GOOGLE_SERVICE_ACCOUNT_KEY";
const KEY_FILE: &str = "GOOGLE_APPLICATION_CREDENTIALS";

pub(super) fn open(bucket: &Bucket) -> Result<GoogleCloudStorage> {
    let mut builder = GoogleCloudStorageBuilder::new().with_bucket_name(bucket.name).with_retry(retries());
    if let Some(endpoint) = bucket.endpoint()? {
        builder = builder.with_base_url(&endpoint);
    }
    let identity = builder.clone().with_client_options(bucket.client_options(Server::Identity)?);
    let identity = match bucket.options.workload_identity {
        true => identity.build().map_err(invalid_settings)?,
        false => {
            let (variable, key) = read_key(bucket)?;
            // The parser's error may quote the key.
            let invalid = |_| no_credentials(&format!("{variable} is not the JSON key of a service account"));
            identity.with_service_account_key(key).build().map_err(invalid)?
        }
    };
    let builder = builder.with_credentials(identity.credentials().clone());
    let builder = builder.with_client_options(bucket.client_options(Server::Store)?);
    builder.build().map_err(invalid_settings)
}

/// Returns the key, and the variable that provides it.
fn read_key(bucket: &Bucket) -> Result<(&'static str, String)> {
    if let Some(key) = bucket.variable(KEY) {
        return Ok((KEY, key.to_owned()));
    }
    let file = bucket.variable(KEY_FILE);
    let file = file.ok_or_else(|| no_credentials(&format!("neither {KEY} nor {KEY_FILE} is set")))?;
    let unreadable = |error: &dyn std::fmt::Display| no_credentials(&format!("cannot read the file in {KEY_FILE}: {error}"));
    let bytes = std::fs::read(file).map_err(|error| unreadable(&error))?;
    let text = kvfleet_units::encoding::decode(&bytes).map_err(|error| unreadable(&error))?;
    Ok((KEY_FILE, text.to_string()))
}
