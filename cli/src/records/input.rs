//! Reads a value or a document from an argument, a file or stdin.

use std::{
    ffi::OsStr,
    fs::File,
    io::{self, IsTerminal, Read},
    path::Path,
};

use kvfleet_api::tenant::bounds::{BATCH_BYTES_MAX, VALUE_SIZE_MAX};

use crate::{
    error::{Error, Result},
    output::{self, Output},
};

/// A kind of input, with the most bytes that any tenant accepts.
#[derive(Clone, Copy)]
pub struct Input {
    noun: &'static str,
    max_bytes: u64,
}

impl Input {
    pub const VALUE: Input = Input {
        noun: "value",
        max_bytes: VALUE_SIZE_MAX,
    };
    pub const PATCH: Input = Input {
        noun: "patch",
        max_bytes: VALUE_SIZE_MAX,
    };
    pub const REQUEST: Input = Input {
        noun: "request",
        max_bytes: BATCH_BYTES_MAX,
    };

    /// `-` means stdin, and so does giving neither source. The result is then `None` if stdin is a terminal or empty.
    pub fn read(self, argument: Option<&OsStr>, file: Option<&Path>, output: Output) -> Result<Option<Vec<u8>>> {
        let stdin = || self.read_bounded("stdin", Ok(io::stdin()));
        match (argument, file) {
            (Some(value), _) if value != "-" => Ok(Some(value.as_encoded_bytes().to_vec())),
            (_, Some(path)) if path.as_os_str() != "-" => self.read_bounded(&format!("-f {}", path.display()), File::open(path)).map(Some),
            (None, None) if io::stdin().is_terminal() => Ok(None),
            // An unset shell variable must not overwrite a value with nothing.
            (None, None) => Ok(Some(stdin()?).filter(|value| !value.is_empty())),
            _ => {
                if io::stdin().is_terminal() {
                    output.note(format_args!("Type the {}, and end it with Ctrl-D.", self.noun));
                }
                stdin().map(Some)
            }
        }
    }

    /// Decodes UTF-8 or UTF-16, and removes a byte order mark.
    pub fn decode(self, bytes: &[u8]) -> Result<String> {
        kvfleet_units::encoding::decode(bytes).map_err(|problem| Error::usage(format!("the {} {problem}", self.noun)))
    }

    fn read_bounded(self, name: &str, source: io::Result<impl Read>) -> Result<Vec<u8>> {
        let mut value = Vec::new();
        let read = source.and_then(|source| source.take(self.max_bytes + 1).read_to_end(&mut value));
        if read.map_err(|error| Error::usage(format!("cannot read {name}: {error}")))? as u64 > self.max_bytes {
            let limit = output::bytes(self.max_bytes);
            let noun = self.noun;
            let remedy = "`kubectl kv usage -o json` shows this tenant's limits";
            return Err(Error::usage(format!(
                "{name} is larger than {limit}, the maximum of any {noun}; {remedy}"
            )));
        }
        Ok(value)
    }
}
