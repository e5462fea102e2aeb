//! Decides who may use the console: the one-time codes, the secret that they are exchanged for, and the allowed `Host` and `Origin`.

use std::time::{Duration, Instant};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use kvfleet_sync::locked::Locked;
use ring::{
    hmac,
    rand::{SecureRandom, SystemRandom},
};
use tokio::sync::Notify;

use crate::error::{Error, Result};

/// A code in a file expires even if the browser never uses it.
pub const BROWSER_CODE_LIFETIME: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    ReadOnly,
    Write,
}

pub struct Access {
    pub mode: Mode,
    port: u16,
    /// Codes and secrets are compared by their HMAC, which takes constant time.
    key: hmac::Key,
    secret: String,
    codes: Locked<Codes>,
    printed_code_used: Notify,
}

#[derive(Default)]
struct Codes {
    printed: Option<String>,
    /// With its expiry time.
    browser: Option<(String, Instant)>,
}

fn random_text() -> Result<String> {
    let mut bytes = [0; 24];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map_err(|_| Error::other("the system has no source of random numbers"))?;
    Ok(URL_SAFE_NO_PAD.encode(bytes))
}

impl Access {
    pub fn new(port: u16, mode: Mode) -> Result<Self> {
        Ok(Access {
            mode,
            port,
            key: hmac::Key::new(hmac::HMAC_SHA256, random_text()?.as_bytes()),
            secret: random_text()?,
            codes: Locked::default(),
            printed_code_used: Notify::new(),
        })
    }

    fn matches(&self, expected: &str, given: &str) -> bool {
        hmac::verify(&self.key, given.as_bytes(), hmac::sign(&self.key, expected.as_bytes()).as_ref()).is_ok()
    }

    /// Replaces the code for the terminal.
    pub fn issue_printed_code(&self) -> Result<String> {
        Ok(self.codes.lock().printed.insert(random_text()?).clone())
    }

    /// Replaces the code for the file that a browser opens.
    pub fn issue_browser_code(&self) -> Result<String> {
        let code = random_text()?;
        self.codes.lock().browser = Some((code.clone(), Instant::now() + BROWSER_CODE_LIFETIME));
        Ok(code)
    }

    pub async fn printed_code_used(&self) {
        self.printed_code_used.notified().await;
    }

    /// Uses up a code, and returns the secret.
    pub fn redeem(&self, given: &str, now: Instant) -> Option<&str> {
        let mut codes = self.codes.lock();
        if codes.printed.take_if(|code| self.matches(code, given)).is_some() {
            self.printed_code_used.notify_one();
            return Some(&self.secret);
        }
        let (_, expiry) = codes.browser.take_if(|(code, _)| self.matches(code, given))?;
        (now < expiry).then_some(&self.secret)
    }

    pub fn is_secret(&self, given: &str) -> bool {
        self.matches(&self.secret, given)
    }

    /// Whether a request is addressed to the console, and comes from no other site. The check of `Host` prevents DNS rebinding.
    pub fn is_own_origin(&self, host: &str, origin: Option<&str>) -> bool {
        let (name, port) = host.split_once(':').unwrap_or((host, "80"));
        let is_own_host = matches!(name, "127.0.0.1" | "localhost") && port == self.port.to_string();
        is_own_host && origin.is_none_or(|origin| origin.strip_prefix("http://") == Some(host))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn access() -> Access {
        Access::new(7000, Mode::ReadOnly).unwrap()
    }

    #[test]
    fn code_works_once() {
        let access = access();
        let now = Instant::now();
        for code in [access.issue_printed_code().unwrap(), access.issue_browser_code().unwrap()] {
            assert_eq!(access.redeem("", now), None);
            assert!(!access.is_secret(&code));
            assert!(access.is_secret(access.redeem(&code, now).unwrap()));
            assert_eq!(access.redeem(&code, now), None);
        }
    }

    #[test]
    fn code_in_a_file_expires() {
        let access = access();
        let code = access.issue_browser_code().unwrap();
        assert_eq!(access.redeem(&code, Instant::now() + BROWSER_CODE_LIFETIME), None);
    }

    #[test]
    fn foreign_host_or_origin_is_rejected() {
        let access = access();
        assert!(access.is_own_origin("127.0.0.1:7000", None));
        assert!(access.is_own_origin("localhost:7000", Some("http://localhost:7000")));
        for host in ["", "example.com:7000", "localhost.example.com:7000", "127.0.0.1", "127.0.0.1:70001"] {
            assert!(!access.is_own_origin(host, None), "{host}");
        }
        for origin in ["", "null", "http://127.0.0.1:7001", "https://127.0.0.1:7000", "http://example.com"] {
            assert!(!access.is_own_origin("127.0.0.1:7000", Some(origin)), "{origin}");
        }
    }
}
