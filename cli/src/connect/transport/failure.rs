//! Classifies the failure of a connection to the API server.

use hyper_util::client::legacy;
use kvfleet_client::data::raw::tls_error;
use rustls::{AlertDescription as Alert, CertificateError};

use super::route::Route;
use crate::error::{Error, ErrorKind, root_cause};

/// Returns the error for the user if the server has certainly not processed the request.
pub fn of_unsent(error: &legacy::Error, route: &Route) -> Option<Error> {
    let cause = root_cause(error);
    let (kind, message) = match tls_error(error) {
        // With TLS 1.3, these arrive after the client has finished its handshake.
        Some(rustls::Error::AlertReceived(
            alert @ (Alert::CertificateRequired
            | Alert::BadCertificate
            | Alert::UnknownCA
            | Alert::CertificateExpired
            | Alert::CertificateRevoked
            | Alert::CertificateUnknown
            | Alert::UnsupportedCertificate),
        )) => (
            ErrorKind::Denied,
            format!("{route} needs a valid client certificate ({alert:?}); check client-certificate in the kubeconfig"),
        ),
        _ if !error.is_connect() => return None,
        Some(rustls::Error::InvalidCertificate(problem)) => (ErrorKind::Other, format!("cannot verify {route}: {}", explain(problem))),
        Some(error) if *error != rustls::Error::AlertReceived(Alert::InternalError) => (
            ErrorKind::Other,
            format!("the TLS handshake with {route} failed: {error}; check `server` in the kubeconfig"),
        ),
        // hyper-util does not export the error types of its proxies.
        _ if route.proxy.is_some()
            && ["authorization", "authentication", "credentials"]
                .iter()
                .any(|word| cause.contains(word)) =>
        {
            (
                ErrorKind::Denied,
                format!("cannot connect to {route}: {cause}; check the user and the password in the proxy's URL"),
            )
        }
        _ => (
            ErrorKind::Unavailable,
            format!("no response from {route} ({cause}); check --context, or use --endpoint"),
        ),
    };
    Some(Error::new(kind, message))
}

fn explain(problem: &CertificateError) -> String {
    match problem {
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            format!("{problem}; correct `server` or tls-server-name in the kubeconfig")
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "its certificate has expired; renew it, or correct this machine's clock".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "its certificate is not valid yet; check this machine's clock".to_owned()
        }
        _ => format!(
            "its certificate is not trusted ({problem}); set certificate-authority in the kubeconfig to its CA or to the certificate"
        ),
    }
}
