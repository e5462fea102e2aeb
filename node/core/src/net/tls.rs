//! Loads `ca.crt`, `tls.crt` and `tls.key` from a directory into rustls configurations. `kvfleet-identity` decides which peers they accept.
//!
//! The files are checked for changes on every new connection, and the newest consistent set is used. There is no watcher, because
//! connections are rare and checking three files takes microseconds.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::SystemTime,
};

use kvfleet_api::admin::Trust;
use kvfleet_identity::{ClusterId, MaterialError, Role, TlsMaterial, fingerprint};
use kvfleet_units::encoding::{self, EncodingError};
use rustls::{ClientConfig, ServerConfig};

use crate::locked::Locked;

/// The server name that a member sends in a handshake. The data port requires a member's certificate for it. No certificate has this name.
pub const MEMBER_SERVER_NAME: &str = "member.kvfleet.invalid";

const FILES: [&str; 3] = ["ca.crt", "tls.crt", "tls.key"];

/// An error loading a TLS directory.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file is missing or not readable.
    #[error("cannot read {}: put ca.crt, tls.crt and tls.key there (`kvnode certs` makes them)", path.display())]
    Read { path: PathBuf, source: io::Error },
    /// The file is neither UTF-8 nor UTF-16.
    #[error("{} {problem}", path.display())]
    Encoding {
        path: PathBuf,
        /// The encoding and the remedy.
        problem: EncodingError,
    },
    /// A file has invalid content, or the files do not match each other.
    #[error("{}: {source}", directory.display())]
    Unusable {
        directory: PathBuf,
        /// The file and its expected content.
        source: MaterialError,
    },
}

/// A cheaply cloneable handle to the process's TLS files.
#[derive(Clone, Debug)]
pub struct TlsDirectory {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    directory: PathBuf,
    cluster: ClusterId,
    current: Locked<(FileVersions, TlsConfigs)>,
}

/// The modification time and length of each file, used to detect changes.
type FileVersions = [Option<(SystemTime, u64)>; 3];

#[derive(Clone, Debug)]
struct TlsConfigs {
    client: Arc<ClientConfig>,
    peer: Arc<ServerConfig>,
    admin: Arc<ServerConfig>,
    trust: Trust,
}

impl TlsDirectory {
    /// Loads the files in `directory`, which must belong to `cluster`.
    pub fn open(directory: &Path, cluster: ClusterId) -> Result<Self, TlsError> {
        let versions = file_versions(directory);
        let current = Locked::new((versions, TlsConfigs::read(directory, cluster)?));
        Ok(TlsDirectory {
            inner: Arc::new(Inner {
                directory: directory.to_owned(),
                cluster,
                current,
            }),
        })
    }

    /// Returns the client configuration for a member's peer or admin port.
    pub fn client(&self) -> Arc<ClientConfig> {
        self.current_configs().client
    }

    /// Returns the server configuration for the peer port, which accepts the identity `/member`.
    pub fn peer_port(&self) -> Arc<ServerConfig> {
        self.current_configs().peer
    }

    /// Returns the server configuration for the admin port, which accepts every role. Use
    /// [`Identity::of`](kvfleet_identity::Identity::of) on the connection's first certificate to distinguish them.
    pub fn admin_port(&self) -> Arc<ServerConfig> {
        self.current_configs().admin
    }

    /// Returns the fingerprints of the files that the next connection uses. A certificate rotation waits for them to change.
    pub fn trust(&self) -> Trust {
        self.current_configs().trust
    }

    fn current_configs(&self) -> TlsConfigs {
        let directory = &self.inner.directory;
        let cluster = self.inner.cluster;
        let mut current = self.inner.current.lock();
        let versions = file_versions(directory);
        if versions != current.0 {
            match TlsConfigs::read(directory, cluster) {
                Ok(configs) => {
                    tracing::info!(directory = %directory.display(), "the TLS files have changed; new connections use the new ones");
                    *current = (versions, configs);
                }
                // Files are replaced one at a time, so a mismatch can be transient. The next connection retries.
                Err(error) => {
                    tracing::warn!(directory = %directory.display(), %error, "the TLS files have changed and cannot be used; the old ones stay in use")
                }
            }
        }
        current.1.clone()
    }
}

fn file_versions(directory: &Path) -> FileVersions {
    FILES.map(|name| {
        let metadata = fs::metadata(directory.join(name)).ok()?;
        Some((metadata.modified().ok()?, metadata.len()))
    })
}

impl TlsConfigs {
    fn read(directory: &Path, cluster: ClusterId) -> Result<Self, TlsError> {
        let read = |name: &str| {
            let path = directory.join(name);
            match fs::read(&path).map(|bytes| encoding::decode(&bytes)) {
                Ok(Ok(text)) => Ok(text.into_bytes()),
                Ok(Err(problem)) => Err(TlsError::Encoding { path, problem }),
                Err(source) => Err(TlsError::Read { path, source }),
            }
        };
        let [authority, certificate, key] = FILES.map(read);
        let unusable = |source| TlsError::Unusable {
            directory: directory.to_owned(),
            source,
        };
        let authority = authority?;
        let certificate = certificate?;
        let material = TlsMaterial::from_pem(&authority, &certificate, &key?).map_err(unusable)?;
        let port = |roles: &[Role]| material.server(cluster, roles).map(Arc::new).map_err(unusable);
        Ok(TlsConfigs {
            client: Arc::new(material.client(cluster).map_err(unusable)?),
            peer: port(&[Role::Member])?,
            admin: port(&[Role::Operator, Role::Member, Role::Backup, Role::Transfer])?,
            trust: Trust {
                bundle: fingerprint(&authority),
                certificate: fingerprint(&certificate),
            },
        })
    }
}
