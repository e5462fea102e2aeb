//! The TLS that the data port offers to clients: the mode, and the certificate in `data.crt` and `data.key`.
//!
//! The files are polled, and the last usable pair stays in use. Only new handshakes see a new certificate: open connections and session
//! tickets stay valid.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use arc_swap::ArcSwapOption;
use kvfleet_api::access::{AccessReport, TlsMode, file};
use kvfleet_identity::{Certificate, fingerprint};
use kvfleet_units::encoding;
use rustls::{
    ServerConfig,
    crypto::ring::Ticketer,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};

use crate::locked::Locked;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The ALPN name of HTTP/2.
pub const ALPN_HTTP2: &[u8] = b"h2";

/// The mode and the rustls configurations for clients of the data port.
pub struct DataTls {
    directory: PathBuf,
    mode: Box<dyn Fn() -> TlsMode + Send + Sync>,
    resolver: Arc<Resolver>,
    http1: Arc<ServerConfig>,
    http2: Arc<ServerConfig>,
    /// The reason why the files cannot be used. The lock also serialises reloads.
    error: Locked<Option<String>>,
}

#[derive(Debug, Default)]
struct Resolver(ArcSwapOption<ServedPair>);

#[derive(Debug)]
struct ServedPair {
    key: Arc<CertifiedKey>,
    /// The fingerprint of `data.crt`.
    fingerprint: String,
    /// The hash of `data.key`, to detect a change.
    key_hash: String,
    /// The expiry time in Unix seconds.
    expires: u64,
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.0.load().as_ref().map(|pair| Arc::clone(&pair.key))
    }
}

impl DataTls {
    /// Loads the files in `directory`, and keeps reloading them. `mode` is called for every plain request. Requires a Tokio runtime.
    ///
    /// # Errors
    /// Fails if the system's random source is unavailable. Unusable files are logged and reported instead.
    pub fn open(directory: &Path, mode: impl Fn() -> TlsMode + Send + Sync + 'static) -> Result<Arc<Self>, rustls::Error> {
        let resolver = Arc::<Resolver>::default();
        let mut http1 = ServerConfig::builder_with_provider(Arc::new(kvfleet_identity::crypto_provider()))
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(Arc::clone(&resolver) as Arc<dyn ResolvesServerCert>);
        http1.ticketer = Ticketer::new()?;
        http1.alpn_protocols = vec![b"http/1.1".to_vec(), b"http/1.0".to_vec()];
        let mut http2 = http1.clone();
        http2.alpn_protocols.insert(0, ALPN_HTTP2.to_vec());
        let tls = Arc::new(DataTls {
            directory: directory.to_owned(),
            mode: Box::new(mode),
            resolver,
            http1: Arc::new(http1),
            http2: Arc::new(http2),
            error: Locked::default(),
        });
        tls.reload();
        tokio::spawn(poll(Arc::downgrade(&tls)));
        Ok(tls)
    }

    pub fn mode(&self) -> TlsMode {
        (self.mode)()
    }

    /// Returns the configuration that offers only HTTP/1.
    pub fn http1(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.http1)
    }

    /// Returns the configuration that prefers HTTP/2.
    pub fn http2(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.http2)
    }

    /// Returns the expiry time of the certificate in use, in Unix seconds.
    pub fn expires(&self) -> Option<u64> {
        self.resolver.0.load().as_ref().map(|pair| pair.expires)
    }

    /// Fails if no client can be served: TLS is required, and there is no valid certificate.
    pub fn readiness(&self) -> Result<(), String> {
        if self.mode() != TlsMode::Required || self.expires().is_some_and(|expires| check_expiry(expires).is_ok()) {
            return Ok(());
        }
        let cause = self.error.lock().clone();
        Err(format!(
            "TLS is required, but {}",
            cause.as_deref().unwrap_or("there is no valid certificate")
        ))
    }

    /// Reloads the files, and adds the certificate in use and any error to `report`. Blocks on the file system.
    pub fn complete_report(&self, report: &mut AccessReport) {
        report.errors.extend(self.reload());
        report.certificate = self.resolver.0.load().as_ref().map(|pair| pair.fingerprint.clone());
    }

    /// Returns the reason why the files cannot be used, and logs it when it changes.
    fn reload(&self) -> Option<String> {
        let mut last_error = self.error.lock();
        let error = self.load().err();
        if error != *last_error
            && let Some(error) = &error
        {
            let effect = match self.expires() {
                Some(_) => "the previous one stays in use",
                None => "TLS handshakes of clients fail",
            };
            tracing::warn!(directory = %self.directory.display(), error, "the data port's certificate cannot be used; {effect}");
        }
        last_error.clone_from(&error);
        error
    }

    fn load(&self) -> Result<(), String> {
        let [certificate, key] = [file::DATA_CERTIFICATE, file::DATA_KEY].map(|name| read(&self.directory, name));
        let (certificate, key) = match (certificate?, key?) {
            (Some(certificate), Some(key)) => (certificate, key),
            (None, None) if self.mode() == TlsMode::Off => {
                self.resolver.0.store(None);
                return Ok(());
            }
            (None, None) => return Err("data.crt and data.key are missing: add them (`kvnode certs` makes them)".to_owned()),
            (None, Some(_)) => return Err("data.crt is missing: add the certificate of data.key".to_owned()),
            (Some(_), None) => return Err("data.key is missing: add the private key of data.crt".to_owned()),
        };
        let [fingerprint, key_hash] = [&certificate, &key].map(|text| fingerprint(text.as_bytes()));
        if let Some(served) = &*self.resolver.0.load()
            && (&served.fingerprint, &served.key_hash) == (&fingerprint, &key_hash)
        {
            return check_expiry(served.expires);
        }
        let (key, expires) = parse(&certificate, &key)?;
        check_expiry(expires)?;
        tracing::info!(fingerprint, expires, "loaded the data port's certificate");
        self.resolver.0.store(Some(Arc::new(ServedPair {
            key,
            fingerprint,
            key_hash,
            expires,
        })));
        Ok(())
    }
}

async fn poll(tls: Weak<DataTls>) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let Some(tls) = tls.upgrade() else { return };
        // The task fails only while the runtime shuts down.
        let _ = tokio::task::spawn_blocking(move || tls.reload()).await;
    }
}

/// Returns `None` if the file does not exist.
fn read(directory: &Path, name: &str) -> Result<Option<String>, String> {
    match fs::read(directory.join(name)) {
        // A DER sequence with a two-byte length.
        Ok(bytes) if bytes.starts_with(&[0x30, 0x82]) => Err(format!("{name} is in DER form: convert it to PEM with openssl")),
        Ok(bytes) => encoding::decode(&bytes).map(Some).map_err(|problem| format!("{name} {problem}")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("{name} cannot be read: {error}")),
    }
}

/// Returns the pair and its expiry time. Parser messages are omitted, because they may quote the key.
fn parse(certificate: &str, key: &str) -> Result<(Arc<CertifiedKey>, u64), String> {
    let chain = CertificateDer::pem_slice_iter(certificate.as_bytes()).collect::<Result<Vec<_>, _>>();
    let no_chain = "data.crt holds no certificate chain in PEM form";
    let chain = chain.map_err(|_| no_chain)?;
    let leaf = Certificate::all_in(certificate).next().ok_or(no_chain)?;
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|_| "data.key holds no unencrypted private key in PEM form")?;
    let pair = CertifiedKey::from_der(chain, key, &kvfleet_identity::crypto_provider()).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => "data.key is not the key of the first certificate in data.crt: replace both together",
        rustls::Error::InvalidCertificate(_) => "data.crt does not start with a valid X.509 v3 certificate",
        _ => "data.key is damaged or of an unsupported type: use RSA of 2048 to 4096 bits, ECDSA on P-256 or P-384, or Ed25519",
    })?;
    Ok((Arc::new(pair), u64::try_from(leaf.expires).unwrap_or(0)))
}

fn check_expiry(expires: u64) -> Result<(), String> {
    if expires <= SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() {
        let date = (time::OffsetDateTime::UNIX_EPOCH + std::time::Duration::from_secs(expires)).date();
        return Err(format!("data.crt has expired, on {date}: renew it"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use kvfleet_identity::{Authority, Pair};

    use super::*;

    #[tokio::test]
    async fn unusable_files_are_reported_and_the_last_usable_pair_stays() {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::create("test", None).unwrap();
        let issue = |validity| authority.issue("kvfleet://test/data", &[], validity).unwrap();
        let tls = DataTls::open(directory.path(), || TlsMode::Optional).unwrap();
        let report = || {
            let mut report = AccessReport::default();
            tls.complete_report(&mut report);
            (report.certificate, report.errors.concat())
        };
        let install = |certificate: &str, key: &str| {
            // The lock keeps the poll from seeing half of the change.
            let _reloads = tls.error.lock();
            fs::write(directory.path().join("data.crt"), certificate).unwrap();
            fs::write(directory.path().join("data.key"), key).unwrap();
        };
        assert!(matches!(report(), (None, error) if error.contains("data.crt and data.key are missing")));

        let good = issue(None);
        let other = issue(None);
        let expired = issue(Some(Duration::ZERO));
        let served = Some(fingerprint(good.certificate.as_bytes()));
        install(&good.certificate, &good.key);
        assert_eq!(report(), (served.clone(), String::new()));
        for (certificate, key, expected) in [
            ("", other.key.as_str(), "data.crt holds no certificate"),
            (&good.certificate, "secret", "data.key holds no unencrypted private key"),
            (&other.certificate, &good.key, "data.key is not the key"),
            (&expired.certificate, &expired.key, "data.crt has expired"),
        ] {
            install(certificate, key);
            let (certificate, error) = report();
            assert!(certificate == served && error.starts_with(expected), "{expected}: {error}");
        }

        let Pair { certificate, key } = other;
        let saved_on_windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
        install(&saved_on_windows(&certificate), &saved_on_windows(&key));
        assert!(matches!(report(), (certificate, error) if certificate != served && error.is_empty()));
    }
}
