//! Decoder for the positional fields of format 1, and for the parts that its rows and log entries share.

use bytes::{Buf, Bytes};
use kvfleet_api::{
    admin::Settings,
    tenant::{Access, RateLimit, TenantConfig, TenantLimits, bounds},
};
use kvfleet_node_state::state::{DecodeError, Kind};

/// First byte of a proposal or a row.
pub(super) const FORMAT: u8 = 1;

/// The rate limit of a converted tenant: the highest allowed, because 0.1.0 had none. It is part of the digest, so it must never change.
const UNLIMITED: RateLimit = RateLimit {
    requests_per_second: 1_000_000,
    burst: 1_000_000,
    bytes_per_second: None,
};

pub(super) type Decoded<T> = Result<T, DecodeError>;

pub(super) fn unknown<T>(field: &'static str, value: impl Into<u64>) -> Decoded<T> {
    let value = value.into();
    Err(DecodeError::InvalidValue { field, value })
}

/// Cursor over the undecoded bytes. Decoded byte fields share its buffer.
pub(super) struct Decoder(Bytes);

impl Decoder {
    /// Decodes `bytes`, which must begin with `format` and hold exactly the fields that `read` takes.
    pub(super) fn read<T>(format: u8, bytes: &Bytes, read: impl FnOnce(&mut Decoder) -> Decoded<T>) -> Decoded<T> {
        let mut decoder = Decoder(bytes.clone());
        let found = decoder.byte("format")?;
        if found != format {
            return unknown("format", found);
        }
        let value = read(&mut decoder)?;
        match decoder.0.len() {
            0 => Ok(value),
            count => Err(DecodeError::TrailingBytes { count }),
        }
    }

    pub(super) fn byte(&mut self, field: &'static str) -> Decoded<u8> {
        self.0.try_get_u8().map_err(|_| DecodeError::Truncated { field })
    }

    /// A big-endian number of `width` bytes, at most 8.
    pub(super) fn fixed(&mut self, field: &'static str, width: usize) -> Decoded<u64> {
        self.0.try_get_uint(width).map_err(|_| DecodeError::Truncated { field })
    }

    /// A LEB128 varint.
    pub(super) fn varint(&mut self, field: &'static str) -> Decoded<u64> {
        prost::encoding::decode_varint(&mut self.0).map_err(|_| DecodeError::Truncated { field })
    }

    pub(super) fn varint_u32(&mut self, field: &'static str) -> Decoded<u32> {
        let value = self.varint(field)?;
        u32::try_from(value).or_else(|_| unknown(field, value))
    }

    /// Reads a varint that is 0 for `None`, and otherwise the value plus one.
    pub(super) fn optional(&mut self, field: &'static str) -> Decoded<Option<u64>> {
        Ok(self.varint(field)?.checked_sub(1))
    }

    pub(super) fn bytes(&mut self, field: &'static str, length: u64) -> Decoded<Bytes> {
        let length = usize::try_from(length).ok().filter(|length| *length <= self.0.len());
        Ok(self.0.split_to(length.ok_or(DecodeError::Truncated { field })?))
    }

    pub(super) fn utf8(&mut self, field: &'static str, length: u64) -> Decoded<String> {
        String::from_utf8(self.bytes(field, length)?.to_vec()).map_err(|_| DecodeError::InvalidUtf8 { field })
    }

    /// A varint length and that many bytes of UTF-8.
    pub(super) fn text(&mut self, field: &'static str) -> Decoded<String> {
        let length = self.varint(field)?;
        self.utf8(field, length)
    }

    pub(super) fn rest(&mut self) -> Bytes {
        std::mem::take(&mut self.0)
    }

    pub(super) fn kind(&mut self) -> Decoded<Kind> {
        match self.byte("kind")? {
            1 => Ok(Kind::String),
            2 => Ok(Kind::Json),
            3 => Ok(Kind::Bytes),
            other => unknown("kind", other),
        }
    }

    pub(super) fn content_type(&mut self) -> Decoded<Option<String>> {
        match self.byte("content type")? {
            0 => Ok(None),
            1 => self.text("content type").map(Some),
            other => unknown("content type", other),
        }
    }

    pub(super) fn metadata(&mut self) -> Decoded<Vec<(String, String)>> {
        (0..self.varint("metadata")?)
            .map(|_| Ok((self.text("metadata name")?, self.text("metadata value")?)))
            .collect()
    }

    /// Except for the rate, the limits that 0.1.0 lacked apply only to operations that it also lacked. They get the values that format 2
    /// assumes for a missing field.
    pub(super) fn tenant_config(&mut self) -> Decoded<TenantConfig> {
        Ok(TenantConfig {
            uid: self.text("uid")?,
            owner: self.text("owner")?,
            generation: self.varint("generation")?,
            cluster_generation: self.varint("cluster generation")?,
            credential_generation: self.varint("credential generation")?,
            previous_credential_issued_at: None,
            limits: TenantLimits {
                quota_storage: self.varint("storage quota")?,
                quota_keys: self.varint("key quota")?,
                max_key_length: self.varint_u32("key length")?,
                max_value_size: self.varint("value size")?,
                max_metadata_size: self.varint("metadata size")?,
                ttl_default_ms: self.optional("default ttl")?,
                ttl_max_ms: self.optional("maximum ttl")?,
                access: match self.byte("access")? {
                    1 => Access::ReadWrite,
                    2 => Access::ReadOnly,
                    3 => Access::Suspended,
                    other => return unknown("access", other),
                },
                max_list_length: bounds::LIST_LENGTH_DEFAULT,
                max_batch_size: bounds::BATCH_BYTES,
                max_batch_operations: bounds::BATCH_OPERATIONS as u64,
                rate_limit: UNLIMITED,
                max_feeds: 100,
                // No eviction, and none of the optional limits.
                ..TenantLimits::default()
            },
        })
    }

    pub(super) fn settings(&mut self) -> Decoded<Settings> {
        Ok(Settings {
            generation: self.varint("generation")?,
            log_level: self.text("log level")?,
            sweep_interval_ms: self.varint("sweep interval")?,
            scan_items: self.varint_u32("scan items")?,
            scan_bytes: self.varint("scan bytes")?,
            request_timeout_ms: self.varint("request timeout")?,
            max_request_timeout_ms: self.varint("maximum request timeout")?,
            ..Settings::default()
        })
    }
}
