//! Opens a source, and reads it in its format.

mod consul;
mod csv;
mod detect;
mod dynamodb;
mod envelope;
mod etcd;
mod format;
mod json;
mod ndjson;
mod redis;
mod sample;
mod text;
mod tokens;

use std::{
    fs::File,
    io::{self, IsTerminal, Read, Seek, SeekFrom},
    path::{Path, PathBuf},
    time::Duration,
};

use indicatif::ProgressBar;

use self::{dynamodb::ItemMapping, format::Format};
use super::sink::Sink;
use crate::{
    connect::redis::{RedisServer, TlsFiles},
    error::{Error, Result},
    output::Output,
};

#[derive(Clone, Debug, clap::Args)]
pub struct SourceOptions {
    /// The format of the source. Default: detected from its content
    #[arg(long, value_enum, ignore_case = true, value_name = "FORMAT")]
    from: Option<Format>,
    /// Leave out this column of a CSV file. Repeatable
    #[arg(long, value_name = "NAME")]
    ignore_column: Vec<String>,
    #[command(flatten)]
    mapping: ItemMapping,
    /// Read only the Redis keys that match this pattern of SCAN, such as 'shop:*'
    #[arg(long = "match", alias = "pattern", value_name = "PATTERN", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pattern: Option<String>,
    #[command(flatten)]
    tls: TlsFiles,
}

pub struct Source {
    /// The name in messages. It never contains a password.
    name: String,
    path: PathBuf,
    options: SourceOptions,
    input: Input,
}

enum Input {
    /// A regular file, with the offset at which it was opened and its length.
    File(File, u64, u64),
    Pipe(File),
    Stdin,
    Redis(Box<RedisServer>),
}

impl Source {
    /// Opens a file, or parses the URL of a Redis server. `timeout` limits each request to that server.
    pub fn open(path: &Path, mut options: SourceOptions, timeout: Duration) -> Result<Self> {
        if options.mapping.is_given() && *options.from.get_or_insert(Format::Dynamodb) != Format::Dynamodb {
            return Err(Error::usage("--key-attribute is for DynamoDB; remove it, or pass --from dynamodb"));
        }
        let text = path.to_string_lossy();
        let (name, input) = if text.contains("://") && !path.exists() {
            if options.from.is_some_and(|format| format != Format::Redis) {
                return Err(Error::usage(
                    "only Redis is read from a URL; pass a file, or `-` for the output of a command",
                ));
            }
            let server = RedisServer::new(text.trim(), &options.tls, redis::LOGIN, timeout)?;
            (server.name(), Input::Redis(Box::new(server)))
        } else if options.from == Some(Format::Redis) {
            return Err(Error::usage(
                "--from redis takes a URL such as redis://host:6379/0; load an RDB file into a redis-server first",
            ));
        } else if options.pattern.is_some() {
            return Err(Error::usage("--match is for a redis:// URL; filter a file before the import"));
        } else if text == "-" {
            if io::stdin().is_terminal() {
                return Err(Error::usage(
                    "stdin is a terminal; pipe the records into the command, or name a file",
                ));
            }
            let redirected = stdin_file()
                .and_then(Input::of_file)
                .ok()
                .filter(|input| matches!(input, Input::File(..)));
            ("stdin".to_owned(), redirected.unwrap_or(Input::Stdin))
        } else {
            // A mistyped URL may have a password.
            let name = text.rsplit_once('@').filter(|(user, _)| user.contains(':'));
            let name = name.map_or_else(|| text.to_string(), |(_, host)| format!("...@{host}"));
            let input = File::open(path).and_then(Input::of_file);
            let input = input.map_err(|error| Error::usage(format!("cannot read {name}: {error}")))?;
            (name, input)
        };
        Ok(Source {
            name,
            path: path.to_owned(),
            options,
            input,
        })
    }

    /// Whether the source can be read more than once.
    pub fn is_repeatable(&self) -> bool {
        matches!(self.input, Input::File(..) | Input::Redis(_))
    }

    pub fn progress(&self, output: Output, action: &'static str) -> ProgressBar {
        let bar = match self.input {
            Input::File(_, start, length) => output.progress(Some(length.saturating_sub(start)), None),
            Input::Pipe(_) | Input::Stdin => output.progress(None, None),
            Input::Redis(_) if self.options.pattern.is_some() => output.progress(None, Some("keys")),
            Input::Redis(_) => output.progress(Some(0), Some("keys")),
        };
        // Unlike `with_message`, this draws. The first tick may be over already.
        bar.set_message(action);
        bar
    }

    /// Passes every entry to the sink. Blocks.
    pub fn read(&self, sink: &mut Sink, progress: &ProgressBar) -> Result<()> {
        let result = match &self.input {
            Input::File(file, start, _) => {
                let mut file = file;
                let rewound = file.seek(SeekFrom::Start(*start)).map_err(Error::other);
                rewound.and_then(|_| self.read_file(progress.wrap_read(file), sink))
            }
            Input::Pipe(file) => self.read_file(progress.wrap_read(file), sink),
            Input::Stdin => self.read_file(progress.wrap_read(io::stdin()), sink),
            Input::Redis(server) => redis::read(server, self.options.pattern.as_deref(), sink, progress),
        };
        result.map_err(|error| error.context(&self.name))
    }

    fn read_file(&self, bytes: impl Read, sink: &mut Sink) -> Result<()> {
        let (head, text) = text::open(bytes).map_err(text::read_error)?;
        match detect::format(&head, &self.path, self.options.from)? {
            Format::Ndjson => ndjson::read(text, sink),
            Format::Json => json::read(text, sink),
            Format::Csv => csv::read(&head, text, &self.options.ignore_column, sink),
            Format::Etcd => etcd::read(text, sink),
            Format::Consul => consul::read(text, sink),
            Format::Dynamodb => dynamodb::read(&head, text, &self.options.mapping, sink),
            Format::Redis => Err(Error::usage("Redis is read from a URL")),
        }
    }
}

impl Input {
    fn of_file(mut file: File) -> io::Result<Self> {
        let metadata = file.metadata()?;
        if metadata.is_dir() {
            return Err(io::Error::other("it is a directory; import its files one by one"));
        }
        if !metadata.is_file() {
            return Ok(Input::Pipe(file));
        }
        let start = file.stream_position()?;
        Ok(Input::File(file, start, metadata.len()))
    }
}

#[cfg(unix)]
fn stdin_file() -> io::Result<File> {
    Ok(std::os::fd::AsFd::as_fd(&io::stdin()).try_clone_to_owned()?.into())
}

#[cfg(not(unix))]
fn stdin_file() -> io::Result<File> {
    Err(io::ErrorKind::Unsupported.into())
}
