//! The document of a cluster, and the files that it names.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde_json::json;

/// What `roomcast apply` reads. The default is an empty document.
#[derive(Debug, Clone, Default)]
pub struct Document {
    /// The top-level lines of [`Document::of`].
    lines: Vec<String>,
    /// By key, the text of its value. It replaces a line with the same key.
    pub(super) settings: BTreeMap<String, String>,
    /// By key, the content of the file that it names.
    files: BTreeMap<String, String>,
    /// The tables that follow the keys.
    pub(super) policy: String,
}

impl Document {
    /// A document with this text. Only a key that is on one line can be replaced later.
    #[must_use]
    pub fn of(text: &str) -> Self {
        let is_key = |line: &&str| !line.starts_with('[');
        Self {
            lines: text.lines().take_while(is_key).map(str::to_owned).collect(),
            policy: Vec::from_iter(text.lines().skip_while(is_key)).join("\n"),
            ..Self::default()
        }
    }

    /// Sets a key. A list or a table is written as one text, such as `/a=1s,/b=2s`.
    #[must_use]
    pub fn setting(mut self, key: &str, value: &str) -> Self {
        self.settings.insert(key.to_owned(), value.to_owned());
        self
    }

    /// Makes a key name a file with this content. The file has the name of the key.
    #[must_use]
    pub fn file(mut self, key: &str, content: &str) -> Self {
        self.files.insert(key.to_owned(), content.to_owned());
        self.setting(key, key)
    }

    /// Replaces the policy's tables.
    #[must_use]
    pub fn policy(self, tables: &str) -> Self {
        let policy = tables.to_owned();
        Self { policy, ..self }
    }

    /// Writes the document and its files into a folder, and returns the document's path. Each file
    /// is replaced atomically, as an editor or Kubernetes does.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn write(&self, folder: &Path) -> io::Result<PathBuf> {
        fs::create_dir_all(folder)?;
        let replace = |name: &str, text: &str| {
            let (path, draft) = (folder.join(name), folder.join("draft"));
            fs::write(&draft, text)?;
            fs::rename(draft, &path).map(|()| path)
        };
        for (name, content) in &self.files {
            replace(name, content)?;
        }
        replace("cluster.toml", &self.text())
    }

    fn text(&self) -> String {
        let mut text = String::new();
        for line in &self.lines {
            let key = line.split('=').next().unwrap_or(line).trim();
            if !self.settings.contains_key(key) {
                writeln!(text, "{line}").expect("a string accepts all text");
            }
        }
        for (key, value) in &self.settings {
            // A JSON string is also a TOML string.
            writeln!(text, "{key} = {}", json!(value)).expect("a string accepts all text");
        }
        text + &self.policy + "\n"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_replaces_its_line_and_precedes_the_tables() {
        let document = Document::of("lease = '1s'\nretention = '1h'\n['/']\nlobby = 'join'\n");
        let expected = "retention = '1h'\nlease = \"2s\"\n['/']\nlobby = 'join'\n";
        assert_eq!(document.setting("lease", "2s").text(), expected);
    }
}
