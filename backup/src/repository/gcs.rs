//! Configures the client of Google Cloud Storage.

use std::path::Path;

use object_store::gcp::{GoogleCloudStorage, GoogleCloudStorageBuilder};

use super::bucket::{Bucket, invalid_settings, no_credentials, retries};
use crate::error::{Error, Result};

const KEY: &str = "GOOGLE_SERVICE_ACCOUNT_KEY";
const KEY_FILE: &str = "GOOGLE_APPLICATION_CREDENTIALS";
/// Below the home directory. The client prefers this file to the metadata server, and has no option against that.
const LOGIN_FILE: &str = ".config/gcloud/application_default_credentials.json";

pub(super) fn open(bucket: &Bucket) -> Result<GoogleCloudStorage> {
    let mut builder = GoogleCloudStorageBuilder::new().with_bucket_name(bucket.name).with_retry(retries());
    // A bulk deletion uses the JSON API, which an endpoint may lack. All other requests use the XML API.
    builder = builder.with_disable_bulk_delete(true);
    if let Some(endpoint) = bucket.endpoint()? {
        builder = builder.with_base_url(&endpoint);
    }
    let identity = builder.clone().with_client_options(bucket.identity_options()?);
    let identity = if bucket.options.workload_identity {
        with_workload_identity(bucket, identity)?
    } else {
        let (variable, key) = read_key(bucket)?;
        // The parser's error may quote the key.
        let invalid = |_| no_credentials(&format!("{variable} is not the JSON key of a service account"));
        identity.with_service_account_key(key).build().map_err(invalid)?
    };
    let builder = builder.with_credentials(identity.credentials().clone());
    let builder = builder.with_http_connector(bucket.transport()?);
    builder.build().map_err(invalid_settings)
}

fn with_workload_identity(bucket: &Bucket, builder: GoogleCloudStorageBuilder) -> Result<GoogleCloudStorage> {
    let login = bucket.environment.get("HOME").map(|home| Path::new(home).join(LOGIN_FILE));
    let Some(login) = login.filter(|file| file.exists()) else {
        return builder.build().map_err(invalid_settings);
    };
    let notice = format!("--workload-identity uses the gcloud login in {}", login.display());
    let remedy = "to use the metadata server, run the command with `env -u HOME`";
    // The parser's error may quote the file.
    let invalid = |_| Error::invalid(format!("{notice}, which is not that of a user or a service account; {remedy}"));
    let client = builder.build().map_err(invalid)?;
    tracing::warn!("{notice}; {remedy}");
    Ok(client)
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
