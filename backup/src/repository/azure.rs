//! Configures the client of Azure Blob Storage.

use object_store::azure::{AzureAccessKey, AzureConfigKey, MicrosoftAzure, MicrosoftAzureBuilder};

use super::bucket::{Bucket, invalid_settings, no_credentials, retries};
use crate::error::{Error, Result};

const KEY: &str = "AZURE_STORAGE_KEY";
const SAS_TOKEN: &str = "AZURE_STORAGE_SAS_TOKEN";
/// The variables of a workload identity. Without the token file, the client uses the machine's managed identity.
const IDENTITY_VARIABLES: [(&str, AzureConfigKey); 5] = [
    ("AZURE_CLIENT_ID", AzureConfigKey::ClientId),
    ("AZURE_TENANT_ID", AzureConfigKey::AuthorityId),
    ("AZURE_FEDERATED_TOKEN_FILE", AzureConfigKey::FederatedTokenFile),
    ("AZURE_AUTHORITY_HOST", AzureConfigKey::AuthorityHost),
    ("IDENTITY_ENDPOINT", AzureConfigKey::MsiEndpoint),
];

pub(super) fn open(container: &Bucket, account: Option<&str>) -> Result<MicrosoftAzure> {
    let account = account.map(str::trim).or_else(|| container.variable("AZURE_STORAGE_ACCOUNT"));
    let account = account.filter(|name| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric()));
    let account = account.ok_or_else(|| Error::invalid("--azure-account must be the name of the storage account: letters and digits"))?;
    let mut builder = MicrosoftAzureBuilder::new()
        .with_account(account)
        .with_container_name(container.name)
        .with_retry(retries());
    if let Some(endpoint) = container.endpoint()? {
        builder = builder.with_endpoint(endpoint);
    }
    if container.options.workload_identity {
        let mut identity = builder.clone().with_client_options(container.identity_options()?);
        for (name, key) in IDENTITY_VARIABLES {
            if let Some(value) = container.variable(name) {
                identity = identity.with_config(key, value.trim_end_matches('/'));
            }
        }
        builder = builder.with_credentials(identity.build().map_err(invalid_settings)?.credentials().clone());
    } else if let Some(key) = container.variable(KEY) {
        AzureAccessKey::try_new(key).map_err(|_| no_credentials(&format!("{KEY} is not an account key, which is base64")))?;
        builder = builder.with_access_key(key);
    } else if container.variable(SAS_TOKEN).is_some() {
        builder = builder.with_config(AzureConfigKey::SasKey, container.credential(SAS_TOKEN)?);
    } else {
        return Err(no_credentials(&format!("neither {KEY} nor {SAS_TOKEN} is set")));
    }
    let builder = builder.with_http_connector(container.transport()?);
    builder.build().map_err(invalid_settings)
}
