//! `kvnode certs`: generates the certificates and keys of a cluster without Kubernetes. It never overwrites a file.
//!
//! ```text
//! ca.crt ca.key               the cluster's certificate authority; no member needs ca.key
//! tls.crt tls.key             identity kvfleet://<clusterId>/member: peer and admin ports
//! operator.crt operator.key   identity kvfleet://<clusterId>/operator: write access to the admin port
//! jwt.pem jwks.json           the token signing key and its public key
//!
//! data-ca.crt data-ca.key     the authority that clients of the data port trust; no member needs either
//! data.crt data.key           the certificate of the data port
//! token.key                   signs the tokens that members issue
//! access.json                 the TLS mode, at first `Optional`, and the token issuers
//!
//! backup/ transfer/           ca.crt, tls.crt and tls.key of these two roles, for `kvbackup --certs`
//! ```
//!
//! The first group is generated as a whole, and only in a directory that has none of its files. The others are added if they are missing;
//! the last group needs `ca.key`.

use std::{
    fs::{self, OpenOptions},
    io::Write,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use kvfleet_api::access::{AccessSettings, TlsMode, file};
use kvfleet_identity::{Authority, Certificate, ClusterId, IssueError, Pair, Role, Signer, SignerError};
use kvfleet_units::encoding;

use crate::auth::{KeysError, check_settings_not_lost};

/// The certificate with which clients verify the data port.
pub const DATA_CA: &str = "data-ca.crt";
const DATA_CA_KEY: &str = "data-ca.key";

/// The files that belong to one cluster id.
const CLUSTER_FILES: [&str; 8] = [
    "ca.crt",
    "ca.key",
    "tls.crt",
    "tls.key",
    "operator.crt",
    "operator.key",
    "jwt.pem",
    "jwks.json",
];
/// The roles of `kvbackup`, each with its copy of the authority's certificate, its certificate and its key.
const ROLE_FILES: [(Role, [&str; 3]); 2] = [
    (Role::Backup, ["backup/ca.crt", "backup/tls.crt", "backup/tls.key"]),
    (Role::Transfer, ["transfer/ca.crt", "transfer/tls.crt", "transfer/tls.key"]),
];
/// Names that the data port's certificate always has.
const LOCAL_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

#[derive(Debug, thiserror::Error)]
pub enum CertificatesError {
    #[error("every file already exists in {}, and none is replaced: for a new cluster, choose another --out; for a new certificate of the data port, delete data.crt and data.key first; the directories backup and transfer are added only where ca.key is", directory.display())]
    Complete { directory: PathBuf },
    #[error("{} already exists, but tls.crt is missing: restore it, or choose another --out", path.display())]
    Incomplete { path: PathBuf },
    #[error("{} already exists, but {missing} is missing: restore it, or delete the other file to generate a new pair", path.display())]
    HalfPair { path: PathBuf, missing: &'static str },
    #[error("{} already exists and belongs to cluster {found}: omit --cluster-id, or choose another --out", path.display())]
    OtherCluster { path: PathBuf, found: ClusterId },
    #[error("{} cannot be used: {problem}", path.display())]
    Unusable { path: PathBuf, problem: String },
    #[error("cannot write {}", path.display())]
    Write {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error(transparent)]
    Issue(#[from] IssueError),
    #[error(transparent)]
    LostSettings(KeysError),
    #[error("cannot generate the token signing key: {0}")]
    Key(#[source] SignerError),
}

/// A file's name and content.
type NewFile = (&'static str, String);

/// Returns the id of the cluster whose files are in `directory`, or `None` if it has none of them.
pub fn existing_cluster(directory: &Path) -> Result<Option<ClusterId>, CertificatesError> {
    let Some(path) = CLUSTER_FILES.iter().map(|name| directory.join(name)).find(|path| path.exists()) else {
        return Ok(None);
    };
    let member = directory.join("tls.crt");
    if !member.exists() {
        return Err(CertificatesError::Incomplete { path });
    }
    let identity = Certificate::all_in(&read(&member)?).find_map(|certificate| certificate.identity);
    let cluster = identity.and_then(|identity| identity.strip_prefix("kvfleet://")?.strip_suffix("/member")?.parse().ok());
    cluster
        .map(Some)
        .ok_or_else(|| unusable(&member, "it is not a member's certificate"))
}

/// Writes the missing files into `out`, and returns their names.
///
/// # Errors
/// Fails before it writes anything if no file is missing, if `out` has another cluster's files or half of a key pair, if it has lost
/// `access.json`, or if a host is not valid in a certificate.
pub fn write(out: &Path, cluster: ClusterId, hosts: &[String]) -> Result<Vec<&'static str>, CertificatesError> {
    let mut files = match existing_cluster(out)? {
        None => cluster_files(out, cluster, hosts)?,
        Some(found) if found == cluster && out.join("ca.key").exists() => {
            missing_role_files(out, cluster, || load_authority(out, "ca.crt", "ca.key"))?
        }
        Some(found) if found == cluster => Vec::new(),
        Some(found) => {
            let path = out.join("tls.crt");
            return Err(CertificatesError::OtherCluster { path, found });
        }
    };
    files.extend(missing_access_files(out, cluster, hosts)?);
    if files.is_empty() {
        return Err(CertificatesError::Complete { directory: out.to_owned() });
    }
    create(out, &files)?;
    Ok(files.into_iter().map(|(name, _)| name).collect())
}

fn cluster_files(directory: &Path, cluster: ClusterId, hosts: &[String]) -> Result<Vec<NewFile>, CertificatesError> {
    // No expiry, because nothing renews these certificates.
    let authority = Authority::create(cluster, None)?;
    let member = authority.issue(Role::Member.identity(cluster), hosts, None)?;
    let operator = authority.issue(Role::Operator.identity(cluster), &[], None)?;
    let pem = Signer::generate().map_err(CertificatesError::Key)?;
    let keys = Signer::from_pem(&pem).map_err(CertificatesError::Key)?.published();
    let Pair { certificate, key } = authority.pair().clone();
    let mut files = vec![
        ("ca.crt", certificate),
        ("ca.key", key),
        ("tls.crt", member.certificate),
        ("tls.key", member.key),
        ("operator.crt", operator.certificate),
        ("operator.key", operator.key),
        ("jwt.pem", pem),
        ("jwks.json", to_json(&keys)),
    ];
    // Certificates of an earlier authority would be useless with this one.
    if let Some(path) = ROLE_FILES
        .iter()
        .flat_map(|(_, names)| names)
        .map(|name| directory.join(name))
        .find(|path| path.exists())
    {
        return Err(CertificatesError::Incomplete { path });
    }
    files.extend(missing_role_files(directory, cluster, || Ok(authority))?);
    Ok(files)
}

/// Issues the certificates of `kvbackup` that are missing. Calls `authority` only if there are any.
fn missing_role_files(
    directory: &Path,
    cluster: ClusterId,
    authority: impl FnOnce() -> Result<Authority, CertificatesError>,
) -> Result<Vec<NewFile>, CertificatesError> {
    let mut missing = Vec::new();
    for (role, names @ [_, certificate, key]) in ROLE_FILES {
        if !has_pair(directory, certificate, key)? {
            missing.push((role, names));
        }
    }
    if missing.is_empty() {
        return Ok(Vec::new());
    }
    let authority = authority()?;
    let mut files = Vec::new();
    for (role, [bundle, certificate, key]) in missing {
        if !directory.join(bundle).exists() {
            files.push((bundle, authority.pair().certificate.clone()));
        }
        let issued = authority.issue(role.identity(cluster), &[], None)?;
        files.extend([(certificate, issued.certificate), (key, issued.key)]);
    }
    Ok(files)
}

fn load_authority(directory: &Path, certificate: &str, key: &str) -> Result<Authority, CertificatesError> {
    let path = directory.join(certificate);
    let problem = format!("it must be a certificate in PEM form, and {key} its unencrypted private key");
    let certificate = read(&path)?;
    let key = read(&directory.join(key))?;
    Authority::load(Pair { certificate, key }).map_err(|_| unusable(&path, problem))
}

fn missing_access_files(directory: &Path, cluster: ClusterId, hosts: &[String]) -> Result<Vec<NewFile>, CertificatesError> {
    check_settings_not_lost(directory).map_err(CertificatesError::LostSettings)?;
    let mut files = Vec::new();
    // First, so that an interrupted run does not look like lost settings.
    if !directory.join(file::SETTINGS).exists() {
        let mut settings = AccessSettings::default();
        settings.tls = TlsMode::Optional;
        files.push((file::SETTINGS, to_json(&settings)));
    }
    if !has_pair(directory, file::DATA_CERTIFICATE, file::DATA_KEY)? {
        let authority = if has_pair(directory, DATA_CA, DATA_CA_KEY)? {
            load_authority(directory, DATA_CA, DATA_CA_KEY)?
        } else {
            let created = Authority::create(format!("{cluster} data"), None)?;
            let Pair { certificate, key } = created.pair().clone();
            files.extend([(DATA_CA, certificate), (DATA_CA_KEY, key)]);
            created
        };
        let mut names = LOCAL_HOSTS.map(str::to_owned).to_vec();
        names.extend(hosts.iter().filter(|host| !LOCAL_HOSTS.contains(&host.as_str())).cloned());
        let Pair { certificate, key } = authority.issue(format!("kvfleet://{cluster}/data"), &names, None)?;
        files.extend([(file::DATA_KEY, key), (file::DATA_CERTIFICATE, certificate)]);
    }
    if !directory.join(file::TOKEN_KEY).exists() {
        files.push((file::TOKEN_KEY, Signer::generate().map_err(CertificatesError::Key)?));
    }
    Ok(files)
}

/// Tests whether a certificate and its key exist. Fails if only one of them does.
fn has_pair(directory: &Path, certificate: &'static str, key: &'static str) -> Result<bool, CertificatesError> {
    let (present, missing) = match (directory.join(certificate).exists(), directory.join(key).exists()) {
        (true, false) => (certificate, key),
        (false, true) => (key, certificate),
        (both, _) => return Ok(both),
    };
    let path = directory.join(present);
    Err(CertificatesError::HalfPair { path, missing })
}

/// Creates the files. Only the owner can read a private key.
fn create(directory: &Path, files: &[NewFile]) -> Result<(), CertificatesError> {
    for (name, content) in files {
        let path = directory.join(name);
        let parent = path.parent().unwrap_or(directory);
        fs::create_dir_all(parent).map_err(write_error(parent))?;
        let is_public = path.extension().is_some_and(|extension| extension == "crt" || extension == "json");
        let mode = if is_public { 0o644 } else { 0o600 };
        let created = OpenOptions::new().write(true).create_new(true).mode(mode).open(&path);
        let written = created.and_then(|mut file| file.write_all(content.as_bytes()).and_then(|()| file.sync_all()));
        written.map_err(write_error(&path))?;
    }
    Ok(())
}

fn read(path: &Path) -> Result<String, CertificatesError> {
    let bytes = fs::read(path).map_err(|error| unusable(path, error))?;
    encoding::decode(&bytes).map_err(|problem| unusable(path, format!("it {problem}")))
}

fn to_json(value: &impl serde::Serialize) -> String {
    serde_json::to_string_pretty(value).expect("text serialises")
}

fn unusable(path: &Path, problem: impl std::fmt::Display) -> CertificatesError {
    CertificatesError::Unusable {
        path: path.to_owned(),
        problem: problem.to_string(),
    }
}

fn write_error(path: &Path) -> impl FnOnce(std::io::Error) -> CertificatesError + use<> {
    let path = path.to_owned();
    move |source| CertificatesError::Write { path, source }
}

/// Returns the directory of a single node's certificates, after generating the missing ones.
pub fn ensure_in_data_dir(data_dir: &Path, cluster: ClusterId) -> Result<PathBuf, CertificatesError> {
    let directory = data_dir.join("certs");
    if directory.exists() {
        create(&directory, &missing_access_files(&directory, cluster, &[])?)?;
        return Ok(directory);
    }
    let staging = data_dir.join("certs.tmp");
    if staging.exists() {
        fs::remove_dir_all(&staging).map_err(write_error(&staging))?;
    }
    write(&staging, cluster, &["localhost".to_owned(), "127.0.0.1".to_owned()])?;
    fs::rename(&staging, &directory).map_err(write_error(&directory))?;
    Ok(directory)
}

/// Sets the TLS mode in `access.json`, and keeps the other settings.
pub fn set_tls_mode(directory: &Path, mode: TlsMode) -> Result<(), CertificatesError> {
    let path = directory.join(file::SETTINGS);
    let temporary = directory.join(".access.json.tmp");
    let mut settings: AccessSettings = serde_json::from_str(&read(&path)?).map_err(|error| unusable(&path, error))?;
    if settings.tls == mode {
        return Ok(());
    }
    settings.tls = mode;
    let written = fs::write(&temporary, to_json(&settings)).and_then(|()| fs::rename(&temporary, &path));
    written.map_err(write_error(&path))
}
