//! The objects of a Tenant: the Secret with its credentials.
//!
//! In: names, the tenant as the log has it, the key that signs. Out: typed objects; equal inputs give equal objects. Absent: a client.

mod secret;

pub use secret::{SecretInput, claims, secret};
