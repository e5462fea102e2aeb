//! Field numbers of the account commands, their outcomes and the values that rows embed.

use bytes::Bytes;

use super::types::{
    AccountChange, AccountCommand, AccountOutcome, AccountRefusal, Actor, AuditEntry, CredentialId, PasswordHash, Proof, SessionPair,
    Token, TokenHash, User,
};
use crate::state::codec::{
    DecodeError,
    fields::{Message, Output},
    numbered::{choice, message},
};

impl Message for TokenHash {
    fn put_body(&self, output: &mut Output) {
        output.put_slice(&self.0);
    }

    fn take_body(bytes: &mut Bytes, left: usize) -> Result<Self, DecodeError> {
        let hash = Bytes::take_body(bytes, left)?;
        hash.as_ref().try_into().map(TokenHash).map_err(|_| DecodeError::InvalidValue {
            field: "length of a token hash",
            value: hash.len() as u64,
        })
    }
}

impl Message for PasswordHash {
    fn put_body(&self, output: &mut Output) {
        self.0.put_body(output);
    }

    fn take_body(bytes: &mut Bytes, left: usize) -> Result<Self, DecodeError> {
        String::take_body(bytes, left).map(PasswordHash)
    }
}

message!(AccountCommand { 1 = tenant, 2 = actor, 3 = change });

message!(Actor { 1 = subject, 2 = trace_id, 3 = proof });

choice!("proof", Proof { 1 = None, 2 = Declared { 1 = revision }, 3 = Issued(credential) });

choice!("credential id", CredentialId { 1 = Token(id), 2 = Session { 1 = user, 2 = session } });

choice!("account change", AccountChange {
    1 = CreateToken(token),
    2 = DeleteToken { 1 = id },
    3 = DeleteAllTokens,
    4 = CreateUser(user),
    5 = UpdateUser { 1 = name, 2 = verified, 3 = password, 4 = permissions },
    6 = DeleteUser { 1 = name },
    7 = Login { 1 = user, 2 = verified, 3 = session, 4 = pair, 5 = expires_at_ms },
    8 = Refresh { 1 = user, 2 = session, 3 = presented, 4 = next },
    9 = Logout { 1 = user, 2 = session },
});

message!(Token {
    1 = id,
    2 = name,
    3 = permissions,
    4 = hash,
    5 = created_by,
    6 = created_at_ms,
    7 = expires_at_ms,
});

message!(User { 1 = id, 2 = name, 3 = permissions, 4 = password, 5 = created_at_ms });

message!(SessionPair { 1 = access, 2 = refresh, 3 = issued_at, 4 = salt });

choice!("account outcome", AccountOutcome {
    1 = Done { 1 = revision },
    2 = UserUpdated { 1 = revision, 2 = id, 3 = permissions, 4 = created_at_ms },
    3 = Refreshed { 1 = revision, 2 = issued_at, 3 = salt },
    4 = SessionEnded,
});

choice!("account refusal", AccountRefusal {
    1 = CredentialRevoked,
    2 = ConfigurationChanged,
    3 = PasswordChanged,
    4 = UserExists,
    5 = UserNotFound,
    6 = TooManyTokens,
    7 = TooManyUsers,
});

message!(AuditEntry { 1 = revision, 2 = time_ms, 3 = actor, 4 = action, 5 = target, 6 = trace_id });
