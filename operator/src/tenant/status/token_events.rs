//! Events for rotated and revoked tokens, derived from two successive values of `status.credentials`.

use kvfleet_crds::tenant::CredentialsStatus;

/// Returns the reason and the note of the event, if the set of valid tokens has changed.
pub fn event(old: &CredentialsStatus, new: &CredentialsStatus, secret: &str) -> Option<(&'static str, String)> {
    let generation = new.generation;
    let written = format!("the Secret {secret} holds a new token, of generation {generation}");
    match (generation > old.generation, &new.previous_valid_until) {
        (true, Some(until)) => Some(("TokenRotated", format!("{written}; the previous one is valid until {:.0}", until.0))),
        (true, None) => Some(("TokenRevoked", format!("{written}; all earlier tokens are revoked"))),
        (false, None) if old.previous_valid_until.is_some() => Some((
            "TokenRevoked",
            format!("the previous token is revoked; only that of generation {generation}, in the Secret {secret}, is valid"),
        )),
        (false, _) => None,
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};

    use super::*;

    #[test]
    fn each_change_of_the_valid_tokens_has_one_event() {
        let status = |(generation, overlaps): (u64, bool)| CredentialsStatus {
            generation,
            written_at: Time(Timestamp::UNIX_EPOCH),
            previous_valid_until: overlaps.then_some(Time(Timestamp::UNIX_EPOCH)),
        };
        for (old, new, expected) in [
            ((1, false), (2, true), Some(("TokenRotated", "until 1970-01-01T00:00:00Z"))),
            ((2, true), (2, false), Some(("TokenRevoked", "the previous token"))),
            ((2, true), (5, false), Some(("TokenRevoked", "generation 5"))),
            ((2, true), (2, true), None),
            ((2, false), (2, false), None),
        ] {
            let event = event(&status(old), &status(new), "keys");
            assert_eq!(event.as_ref().map(|event| event.0), expected.map(|expected| expected.0));
            if let Some(((_, note), (_, fragment))) = event.zip(expected) {
                assert!(note.contains(fragment) && note.contains("Secret keys"), "{note}");
            }
        }
    }
}
