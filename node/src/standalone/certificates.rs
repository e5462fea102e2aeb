//! `kvnode certs`: everything that a cluster without Kubernetes needs before its first start, in one directory.
//!
//! ```text
//! ca.crt ca.key               the certificate authority; ca.key need not be on any member
//! tls.crt tls.key             identity kvfleet://<clusterId>/member: peer and admin ports
//! operator.crt operator.key   identity kvfleet://<clusterId>/operator: who may write on the admin port
//! jwt.pem jwks.json           the key that signs tokens, and its public half
//! ```

use std::{
    fs::{self, OpenOptions},
    io::Write,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use kvfleet_identity::{Authority, ClusterId, IssueError, Pair, Role, Signer, SignerError};

/// Why the files could not be made.
#[derive(Debug, thiserror::Error)]
pub enum CertificatesError {
    /// A file is there already.
    #[error("{} is there already, and is not replaced: a new one would shut out every member that has the old one; choose another --out", path.display())]
    Exists {
        /// The file.
        path: PathBuf,
    },
    /// The file system refused.
    #[error("cannot write {}", path.display())]
    Write {
        /// The file.
        path: PathBuf,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// A certificate could not be made.
    #[error(transparent)]
    Issue(#[from] IssueError),
    /// The token key could not be made.
    #[error("the key that signs tokens: {0}")]
    Key(#[source] SignerError),
}

/// Writes the files; none of them may be there.
///
/// # Errors
/// When a file exists or cannot be written, or a host is no name for a certificate.
pub fn write(out: &Path, cluster: ClusterId, hosts: &[String]) -> Result<(), CertificatesError> {
    // Good as long as the cluster: nothing renews them here.
    let authority = Authority::create(cluster, None)?;
    let member = authority.issue(Role::Member.identity(cluster), hosts, None)?;
    let operator = authority.issue(Role::Operator.identity(cluster), &[], None)?;
    let pem = Signer::generate().map_err(CertificatesError::Key)?;
    let keys = Signer::from_pem(&pem).map_err(CertificatesError::Key)?.published();
    let keys = serde_json::to_string_pretty(&keys).expect("text serialises");
    let Pair { certificate, key } = authority.pair();
    let files = [
        ("ca.crt", PUBLIC_MODE, certificate),
        ("ca.key", PRIVATE_MODE, key),
        ("tls.crt", PUBLIC_MODE, &member.certificate),
        ("tls.key", PRIVATE_MODE, &member.key),
        ("operator.crt", PUBLIC_MODE, &operator.certificate),
        ("operator.key", PRIVATE_MODE, &operator.key),
        ("jwt.pem", PRIVATE_MODE, &pem),
        ("jwks.json", PUBLIC_MODE, &keys),
    ];
    fs::create_dir_all(out).map_err(write_error(out))?;
    // Looked at before the first is written: a directory that holds half of two sets helps no one.
    if let Some(path) = files.iter().map(|(name, ..)| out.join(name)).find(|path| path.exists()) {
        return Err(CertificatesError::Exists { path });
    }
    for (name, mode, content) in files {
        let path = out.join(name);
        let created = OpenOptions::new().write(true).create_new(true).mode(mode).open(&path);
        let written = created.and_then(|mut file| file.write_all(content.as_bytes()));
        written.map_err(write_error(&path))?;
    }
    Ok(())
}

/// Who may read a file: everyone, or its owner alone.
const PUBLIC_MODE: u32 = 0o644;
const PRIVATE_MODE: u32 = 0o600;

fn write_error(path: &Path) -> impl FnOnce(std::io::Error) -> CertificatesError {
    let path = path.to_owned();
    move |source| CertificatesError::Write { path, source }
}

/// The certificates of a member alone, beside its data: made at the first start, kept from then on.
///
/// # Errors
/// As [`write`].
pub(crate) fn ensure_in_data_dir(data_dir: &Path, cluster: ClusterId) -> Result<PathBuf, CertificatesError> {
    let directory = data_dir.join("certs");
    if directory.exists() {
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
