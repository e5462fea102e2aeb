//! `kvnode certs`: generates the certificates and keys that a cluster without Kubernetes needs before its first start.
//!
//! ```text
//! ca.crt ca.key               the certificate authority; no member needs ca.key
//! tls.crt tls.key             identity kvfleet://<clusterId>/member: peer and admin ports
//! operator.crt operator.key   identity kvfleet://<clusterId>/operator: write access to the admin port
//! jwt.pem jwks.json           the token signing key and its public key
//! ```

use std::{
    fs::{self, OpenOptions},
    io::Write,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use kvfleet_identity::{Authority, ClusterId, IssueError, Pair, Role, Signer, SignerError};

#[derive(Debug, thiserror::Error)]
pub enum CertificatesError {
    #[error("{} already exists and is not replaced: a new one would lock out every member that has the old one; choose another --out", path.display())]
    Exists { path: PathBuf },
    #[error("cannot write {}", path.display())]
    Write {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error(transparent)]
    Issue(#[from] IssueError),
    #[error("cannot generate the token signing key: {0}")]
    Key(#[source] SignerError),
}

/// Writes the files into `out`. Fails if one of them exists or cannot be written, or if a host is not valid in a certificate.
pub fn write(out: &Path, cluster: ClusterId, hosts: &[String]) -> Result<(), CertificatesError> {
    // No expiry, because nothing renews these certificates.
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
    // Check all files before writing any, so that the directory never mixes two sets.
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

/// File modes: readable by everyone, or by the owner only.
const PUBLIC_MODE: u32 = 0o644;
const PRIVATE_MODE: u32 = 0o600;

fn write_error(path: &Path) -> impl FnOnce(std::io::Error) -> CertificatesError {
    let path = path.to_owned();
    move |source| CertificatesError::Write { path, source }
}

/// Returns the directory of a single node's certificates, and generates them on the first start. Fails like [`write`].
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
