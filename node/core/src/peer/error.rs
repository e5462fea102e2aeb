//! Errors of peer calls. The variants distinguish whether the peer may have seen the request, which the caller of a write must know.

/// A failed peer call.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The request was not sent, so no member has acted on it.
    #[error("member {target} at {address} cannot be reached: {reason}")]
    Unreachable { target: u64, address: String, reason: String },
    /// The connection ended after the request was queued. The peer may have acted on it.
    #[error("the connection to member {target} ended before it responded: {reason}")]
    Disconnected { target: u64, reason: String },
    /// The deadline passed after the request was queued. The peer may have acted on it.
    #[error("member {target} did not respond in time")]
    TimedOut { target: u64 },
    /// The member at the address belongs to another shard.
    #[error(
        "{name} at {address} belongs to shard {found}, but this member belongs to shard {own}: give the address of a member of this shard"
    )]
    OtherShard {
        address: String,
        /// The name of the member that responded.
        name: String,
        /// The shard of the member that responded.
        found: u32,
        /// The shard of this member.
        own: u32,
    },
    /// The peer refused the request.
    #[error("member {target} refused: {refusal}")]
    Refused { target: u64, refusal: PeerRefusal },
}

/// The reason that a member refused a request without acting on it. The variant names appear in a golden file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerRefusal {
    /// The frame is addressed to another member, such as the previous one at this address.
    #[error("the frame is for another member")]
    NotMe,
    /// The frame names another cluster.
    #[error("the frame is for another cluster")]
    OtherCluster,
    /// The member is starting or shutting down.
    #[error("the member is not accepting calls")]
    Closed,
    /// The body cannot be decoded, because the versions are too far apart.
    #[error("the member does not understand the request")]
    Malformed,
    /// The response exceeds the maximum frame size.
    #[error("the response is too large")]
    TooLarge,
    /// The frame names another shard.
    #[error("the frame is for another shard")]
    OtherShard,
    /// The call was introduced by a newer version.
    #[error("the peer's version does not support this call: upgrade it")]
    Unknown,
    /// A reason introduced by a newer version.
    #[error("unknown reason code {0}: upgrade this member")]
    Other(u8),
    /// The member cannot trust its data and does not participate until it is replaced.
    #[error("the member is quarantined")]
    Quarantined,
}

impl PeerRefusal {
    pub(super) const fn code(self) -> u8 {
        match self {
            PeerRefusal::NotMe => 1,
            PeerRefusal::OtherCluster => 2,
            PeerRefusal::Closed => 3,
            PeerRefusal::Malformed => 4,
            PeerRefusal::TooLarge => 5,
            PeerRefusal::Quarantined => 6,
            PeerRefusal::OtherShard => 7,
            PeerRefusal::Unknown => 8,
            PeerRefusal::Other(code) => code,
        }
    }

    pub(super) const fn from_code(code: u8) -> Self {
        match code {
            1 => PeerRefusal::NotMe,
            2 => PeerRefusal::OtherCluster,
            3 => PeerRefusal::Closed,
            4 => PeerRefusal::Malformed,
            5 => PeerRefusal::TooLarge,
            6 => PeerRefusal::Quarantined,
            7 => PeerRefusal::OtherShard,
            8 => PeerRefusal::Unknown,
            code => PeerRefusal::Other(code),
        }
    }
}
