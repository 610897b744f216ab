//! A document's text together with the files that it names.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use ring::digest::{SHA256, digest};
use roomcast_platform::files::text;
use roomcast_types::limits::DOCUMENT_BYTES_MAX;
use roomcast_types::units::show_bytes;
use serde::{Deserialize, Serialize};

use super::lines;
use crate::config::error::{ConfigError, ConfigErrors, Origin};
use crate::config::reader::Reader;
use crate::config::sources::beside;
use crate::config::{KEYS, Mode, Section};

/// Where a document is read from, again and again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum DocumentSource {
    /// A file. The paths in it are relative to its folder.
    File(PathBuf),
    /// A text. The paths in it are relative to the working directory.
    Text(String),
}

impl DocumentSource {
    /// Reads the document and its files. Blocks.
    pub(crate) fn read(&self, mode: Mode) -> Result<Bundle, ConfigErrors> {
        match self {
            Self::File(path) => Bundle::read(path, mode),
            Self::Text(text) => Bundle::with_files(text.clone(), None, mode),
        }
    }
}

/// A document as `roomcast apply` sends it. Its JSON is what the cluster encrypts and stores.
#[derive(Clone, Serialize, Deserialize)]
pub struct Bundle {
    is_development: bool,
    pub(super) text: String,
    /// The contents of each file, by the path that the text has.
    files: BTreeMap<String, String>,
    /// The document's file, for errors.
    #[serde(skip)]
    path: Option<PathBuf>,
}

/// Omits the contents, which have secrets.
impl fmt::Debug for Bundle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Bundle")
    }
}

impl Bundle {
    /// A document for nodes in development or production mode, and its files by their paths.
    #[must_use]
    pub fn new(
        is_development: bool,
        text: impl Into<String>,
        files: BTreeMap<String, String>,
    ) -> Self {
        Self {
            is_development,
            text: text.into(),
            files,
            path: None,
        }
    }

    /// The document that a single development node applies automatically.
    pub(crate) fn empty() -> Self {
        Self::new(true, "", BTreeMap::new())
    }

    /// Reads a document and the files that it names, without validating their contents. Blocks.
    pub(crate) fn read(path: &Path, mode: Mode) -> Result<Self, ConfigErrors> {
        let text = text::read_large(path, DOCUMENT_BYTES_MAX as u64).map_err(|problem| {
            let problem = format!("`{}` {problem}", path.display());
            whole_error(problem, "a readable TOML file; `roomcast init` writes one")
        })?;
        Self::with_files(text, Some(path.to_owned()), mode)
    }

    fn with_files(text: String, path: Option<PathBuf>, mode: Mode) -> Result<Self, ConfigErrors> {
        let mut bundle = Self::new(mode == Mode::Development, text, BTreeMap::new());
        bundle.path = path;
        Reader::check(lines::collect(&bundle), |reader| {
            let keys = KEYS.iter().filter(|it| it.section == Section::Document);
            for key in keys.filter(|key| key.is_path()) {
                let Some(name) = reader.text(key.flag).map(str::to_owned) else {
                    continue;
                };
                let file = beside(bundle.path(), Path::new(&name));
                let contents = text::read_large(&file, DOCUMENT_BYTES_MAX as u64);
                let contents = contents.map_err(|problem| {
                    let expected = "a readable file, whose path is relative to the document";
                    let problem = format!("`{}` {problem}", file.display());
                    (problem, expected.to_owned())
                });
                let contents = reader.accept(key.flag, Some(contents));
                bundle.files.extend(contents.map(|text| (name, text)));
            }
        })?;
        bundle.check_size().map(|()| bundle)
    }

    pub(crate) fn check_size(&self) -> Result<(), ConfigErrors> {
        let [bytes, max] = [self.encode().len(), DOCUMENT_BYTES_MAX].map(|it| it as u64);
        let problem = format!("has {bytes} bytes together with its files");
        match bytes <= max {
            true => Ok(()),
            false => Err(whole_error(
                problem,
                &format!("at most {}", show_bytes(max)),
            )),
        }
    }

    pub(crate) fn mode(&self) -> Mode {
        match self.is_development {
            true => Mode::Development,
            false => Mode::Production,
        }
    }

    /// The form that is encrypted and stored.
    pub(crate) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a bundle is JSON")
    }

    /// Is equal for equal contents. It would help to guess a weak token, so only holders of the
    /// cluster's secret may see it.
    pub(crate) fn digest(&self) -> Vec<u8> {
        digest(&SHA256, &self.encode()).as_ref().to_vec()
    }

    pub(super) fn path(&self) -> &Path {
        self.path.as_deref().unwrap_or(Path::new("the document"))
    }

    pub(super) fn origin(&self, line: usize) -> Origin {
        Origin::Document(self.path().to_owned(), line)
    }

    /// Parses the file that a key names, or records an error that expects `form`.
    pub(in crate::config) fn parse<T>(
        &self,
        reader: &mut Reader,
        (flag, name): (&'static str, Option<String>),
        form: &str,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Option<T> {
        let name = name?;
        let text = self.files.get(&name).ok_or("was not sent".to_owned());
        let parsed = text.and_then(|text| parse(text));
        let invalid = |problem| (format!("`{name}` {problem}"), form.to_owned());
        reader.accept(flag, Some(parsed.map_err(invalid)))
    }
}

fn whole_error(wrong: String, expected: &str) -> ConfigErrors {
    ConfigErrors(vec![ConfigError {
        key: "the document".to_owned(),
        origin: None,
        wrong,
        right: expected.to_owned(),
    }])
}
