//! The files of a TLS directory, `ca.crt`, `tls.crt` and `tls.key`, as rustls configurations.
//!
//! In: the directory, looked at for every new connection. Out: configurations made of the newest files that fit together. Absent: whom they
//! accept (`kvfleet-identity`), and watching: a connection is rare, and looking at three files costs microseconds.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
    time::SystemTime,
};

use kvfleet_api::admin::Trust;
use kvfleet_identity::{ClusterId, MaterialError, Role, TlsMaterial, fingerprint};
use kvfleet_units::encoding::{self, EncodingError};
use rustls::{ClientConfig, ServerConfig};

/// What a TLS directory holds.
const FILES: [&str; 3] = ["ca.crt", "tls.crt", "tls.key"];

/// Why the files of a TLS directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file is missing or not readable.
    #[error("cannot read {}: put ca.crt, tls.crt and tls.key there (`kvnode certs` makes them)", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The system's reason.
        source: io::Error,
    },
    /// The file is neither UTF-8 nor UTF-16.
    #[error("{} {problem}", path.display())]
    Encoding {
        /// The file.
        path: PathBuf,
        /// The encoding and the remedy.
        problem: EncodingError,
    },
    /// A file holds something else, or they do not fit together.
    #[error("{}: {source}", directory.display())]
    Unusable {
        /// The directory.
        directory: PathBuf,
        /// The file and what it should hold.
        source: MaterialError,
    },
}

/// The TLS files of one process, on disk. A cheap handle.
#[derive(Clone, Debug)]
pub struct TlsDirectory {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    directory: PathBuf,
    cluster: ClusterId,
    current: Mutex<(FileVersions, TlsConfigs)>,
}

/// Tells whether files changed: time of modification and length of each.
type FileVersions = [Option<(SystemTime, u64)>; 3];

#[derive(Clone, Debug)]
struct TlsConfigs {
    client: Arc<ClientConfig>,
    peer: Arc<ServerConfig>,
    admin: Arc<ServerConfig>,
    trust: Trust,
}

impl TlsDirectory {
    /// Reads the files of `directory`; they must be of `cluster`.
    ///
    /// # Errors
    /// [`TlsError`] names the file and what it should hold.
    pub fn open(directory: &Path, cluster: ClusterId) -> Result<Self, TlsError> {
        let versions = file_versions(directory);
        let current = Mutex::new((versions, TlsConfigs::read(directory, cluster)?));
        Ok(TlsDirectory {
            inner: Arc::new(Inner {
                directory: directory.to_owned(),
                cluster,
                current,
            }),
        })
    }

    /// For a connection to a member's peer or admin port.
    pub fn client(&self) -> Arc<ClientConfig> {
        self.current_configs().client
    }

    /// For the peer port: callers with the identity `/member`.
    pub fn peer_port(&self) -> Arc<ServerConfig> {
        self.current_configs().peer
    }

    /// For the admin port: callers with the identity `/operator` or `/member`; [`Identity::of`](kvfleet_identity::Identity::of) on the first
    /// certificate of the connection tells which.
    pub fn admin_port(&self) -> Arc<ServerConfig> {
        self.current_configs().admin
    }

    /// The files that the next connection uses: a rotation waits for this.
    pub fn trust(&self) -> Trust {
        self.current_configs().trust
    }

    fn current_configs(&self) -> TlsConfigs {
        let (directory, cluster) = (&self.inner.directory, self.inner.cluster);
        let mut current = self.inner.current.lock().unwrap_or_else(PoisonError::into_inner);
        let versions = file_versions(directory);
        if versions != current.0 {
            match TlsConfigs::read(directory, cluster) {
                Ok(configs) => {
                    tracing::info!(directory = %directory.display(), "the TLS files have changed; new connections use the new ones");
                    *current = (versions, configs);
                }
                // Files are replaced one by one; half a replacement is met now and then and is gone at the next look.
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
        let (authority, certificate) = (authority?, certificate?);
        let material = TlsMaterial::from_pem(&authority, &certificate, &key?).map_err(unusable)?;
        let port = |roles: &[Role]| material.server(cluster, roles).map(Arc::new).map_err(unusable);
        Ok(TlsConfigs {
            client: Arc::new(material.client(cluster).map_err(unusable)?),
            peer: port(&[Role::Member])?,
            admin: port(&[Role::Operator, Role::Member])?,
            trust: Trust {
                bundle: fingerprint(&authority),
                certificate: fingerprint(&certificate),
            },
        })
    }
}
