//! Opens the store that `--repository` names.

use std::{path::PathBuf, sync::Arc, time::Duration};

use object_store::{ObjectStore, path::Path, prefix::PrefixStore};

use super::{
    azure,
    bucket::{Bucket, BucketOptions, Environment},
    directory::{self, Access},
    gcs,
    s3::{self, S3Options},
};
use crate::error::{Error, Result};

const FORMS: &str = "s3://BUCKET/PATH, az://CONTAINER/PATH or gs://BUCKET/PATH";

#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Repository")]
pub struct RepositoryOptions {
    /// A directory, s3://BUCKET/PATH, az://CONTAINER/PATH or gs://BUCKET/PATH
    #[arg(long, env = "KVBACKUP_REPOSITORY", value_name = "LOCATION")]
    pub repository: String,
    #[command(flatten)]
    pub bucket: BucketOptions,
    #[command(flatten)]
    pub s3: S3Options,
    /// The storage account of an az:// repository [default: AZURE_STORAGE_ACCOUNT]
    #[arg(long, value_name = "NAME")]
    pub azure_account: Option<String>,
    /// The time for which a request to a bucket is retried during an outage
    #[arg(long, default_value = "5m", value_name = "DURATION", value_parser = kvfleet_units::duration::parse)]
    pub retry_timeout: Duration,
}

#[derive(Debug)]
pub(super) struct Backend {
    pub(super) store: Arc<dyn ObjectStore>,
    /// The same S3 bucket, with a checksum header in each PUT. Object Lock requires it, and some servers reject it.
    pub(super) checksummed: Option<Arc<dyn ObjectStore>>,
    /// The root of a repository in a directory.
    pub(super) directory: Option<PathBuf>,
}

impl Backend {
    pub(super) fn new(store: Arc<dyn ObjectStore>) -> Self {
        Backend {
            store,
            checksummed: None,
            directory: None,
        }
    }
}

pub(super) fn open(options: &RepositoryOptions, access: Access, environment: &Environment) -> Result<Backend> {
    let location = options.repository.trim();
    let path = match location.split_once("://") {
        Some(("file", path)) => path,
        Some((scheme, rest)) => return open_bucket(&scheme.to_ascii_lowercase(), rest, options, environment),
        None => location,
    };
    // A mistyped URL would otherwise become a local directory, and the backup would seem to work.
    let is_url = ["s3:", "az:", "gs:"]
        .iter()
        .any(|scheme| path.to_ascii_lowercase().starts_with(scheme));
    let has_bucket_flag =
        options.bucket != BucketOptions::default() || options.s3 != S3Options::default() || options.azure_account.is_some();
    if path.is_empty() || is_url || has_bucket_flag {
        return Err(Error::invalid(format!(
            "--repository `{path}` is not of the form {FORMS}; for a directory, give its path and no flag of a bucket, such as --s3-*"
        )));
    }
    Ok(Backend {
        directory: Some(path.into()),
        ..Backend::new(Arc::new(directory::open(path.as_ref(), access)?))
    })
}

fn open_bucket(scheme: &str, location: &str, options: &RepositoryOptions, environment: &Environment) -> Result<Backend> {
    let (name, path) = location.split_once('/').unwrap_or((location, ""));
    let is_name = !name.is_empty() && name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-._".contains(letter));
    // The text is not quoted, because a URL may contain a password or a signature.
    if !is_name || !["s3", "az", "gs"].contains(&scheme) || (scheme != "s3" && path.contains('?')) {
        return Err(Error::invalid(format!(
            "--repository must be a directory, or {FORMS} with a name of letters, digits, `-` and `.`; give the server's URL as \
             --endpoint (--s3-endpoint)"
        )));
    }
    if (scheme != "s3" && options.s3 != S3Options::default()) || (scheme != "az" && options.azure_account.is_some()) {
        return Err(Error::invalid(format!(
            "a flag does not apply to {scheme}://: remove it. --azure-account is for az://, and the region, addressing and encryption for s3://"
        )));
    }
    let path =
        Path::parse(path.trim_matches('/')).map_err(|error| Error::invalid(format!("the path in --repository is invalid: {error}")))?;
    let below = |store: Box<dyn ObjectStore>| -> Arc<dyn ObjectStore> { Arc::new(PrefixStore::new(store, path.clone())) };
    let bucket = Bucket {
        name,
        options: &options.bucket,
        environment,
    };
    // The clients use the process's default provider. An error means that it is already installed.
    let _ = kvfleet_identity::crypto_provider().install_default();
    Ok(match scheme {
        "az" => Backend::new(below(Box::new(azure::open(&bucket, options.azure_account.as_deref())?))),
        "gs" => Backend::new(below(Box::new(gcs::open(&bucket)?))),
        _ => {
            let (plain, checksummed) = s3::open(&bucket, &options.s3)?;
            Backend {
                checksummed: Some(below(Box::new(checksummed))),
                ..Backend::new(below(Box::new(plain)))
            }
        }
    })
}
