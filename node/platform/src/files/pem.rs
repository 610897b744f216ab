//! Reads PEM files with the `pem` crate.
//!
//! `pem::parse_many` skips a truncated block, and reads one that is commented out. This module
//! therefore parses each block separately, so that no key is lost or revived silently.

use std::fmt;

use pem::PemError;

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";

/// One decoded block.
#[derive(Clone, PartialEq, Eq)]
pub struct Block {
    /// The text after `BEGIN`, such as `CERTIFICATE` or `RSA PUBLIC KEY`.
    pub label: String,
    /// The decoded contents.
    pub der: Vec<u8>,
    /// The number of the line in which the block begins.
    pub line: usize,
    /// Whether the contents are protected by a passphrase.
    pub is_encrypted: bool,
}

/// Omits the contents, which may be secret.
impl fmt::Debug for Block {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in line {}", self.label, self.line)
    }
}

/// Decodes all blocks of a file, in order. Text between blocks and lines that begin with `#` are
/// ignored, so the list may be empty.
///
/// # Errors
/// The file is binary or has a damaged block. The message continues a sentence that begins with
/// the file's name, and never quotes the file.
pub fn blocks(file: &[u8]) -> Result<Vec<Block>, String> {
    let (text, ..) = encoding_rs::UTF_8.decode(file);
    if text.contains('\0') {
        let what = "is binary (DER or PKCS#12), or UTF-16 without a byte-order mark";
        return Err(format!("{what}; expected: PEM in UTF-8"));
    }
    // Concatenated files have byte-order marks in the middle.
    let text = text.replace('\u{feff}', "");
    let lines = text.lines().map(str::trim);
    let lines = lines.map(|line| if line.starts_with('#') { "" } else { line });
    let text = Vec::from_iter(lines).join("\n");

    let mut parts = text.split(BEGIN);
    let mut before = parts.next().unwrap_or_default();
    if before.contains(END) {
        return Err(damaged(1, "its BEGIN line is missing"));
    }
    let (mut blocks, mut line) = (Vec::new(), 1);
    for part in parts {
        line += before.matches('\n').count();
        let is_first = blocks.is_empty() && before.is_empty();
        if !is_first && !before.trim_end_matches(' ').ends_with(['\n', '\r']) && !ends_block(before)
        {
            return Err(damaged(line, "text precedes its BEGIN marker"));
        }
        blocks.push(decode(line, part)?);
        before = part;
    }
    Ok(blocks)
}

/// `cat` puts two blocks on one line if the first file has no final line ending.
fn ends_block(text: &str) -> bool {
    let last_line = text.lines().next_back().unwrap_or_default();
    last_line.contains(END) && last_line.trim_end().ends_with("-----")
}

/// Decodes the text between one BEGIN marker and the next.
fn decode(line: usize, part: &str) -> Result<Block, String> {
    if part.matches(END).count() > 1 {
        return Err(damaged(line, "the BEGIN line of the next block is missing"));
    }
    let block = pem::parse(format!("{BEGIN}{part}")).map_err(|error| match error {
        PemError::MalformedFraming => damaged(line, "its END line is missing"),
        PemError::InvalidData(_) => damaged(line, "its contents are not base64"),
        // The crate takes the lines above an empty one for headers.
        PemError::InvalidHeader(_) => damaged(line, "it has an empty line"),
        _ => damaged(line, "its BEGIN and END lines do not match"),
    })?;
    // OpenSSL's traditional format marks encryption with this header (RFC 1421).
    let has_cipher = block.headers().get("DEK-Info").is_some();
    Ok(Block {
        label: block.tag().to_owned(),
        line,
        is_encrypted: has_cipher || block.tag().starts_with("ENCRYPTED"),
        der: block.into_contents(),
    })
}

fn damaged(line: usize, problem: &str) -> String {
    format!("has a damaged PEM block at line {line}: {problem}")
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: &str = "-----BEGIN A-----\nAQID\nBA==\n-----END A-----\n";
    const B: &str = "-----BEGIN B KEY-----\nBQ==\n-----END B KEY-----\n";

    #[test]
    fn files_are_read_as_people_save_them() {
        let both = format!("{A}{B}");
        let texts = [
            format!("\u{feff}{A}\u{feff}{B}"),
            format!("{}{}", A.trim(), B.trim()),
            format!("subject=CN: a\n{A}\n----------\nBag Attributes\n{B}the end"),
            format!("{A}# {}\n{B}", A.replace('\n', "\n# ")),
        ];
        let endings = ["\n", "\r\n", "\r", " \n\t  ", " ", ""];
        let texts = texts
            .into_iter()
            .chain(endings.map(|end| both.replace('\n', end)));
        let marked = format!("\u{feff}{both}");
        let utf16 = [u16::to_le_bytes, u16::to_be_bytes]
            .map(|bytes| marked.encode_utf16().flat_map(bytes).collect());
        for file in texts.map(String::into_bytes).chain(utf16) {
            let read = blocks(&file).unwrap();
            let read: Vec<_> = read.iter().map(|it| (&*it.label, &*it.der)).collect();
            let expected = [("A", &[1, 2, 3, 4][..]), ("B KEY", &[5])];
            assert_eq!(read, expected, "{}", file.escape_ascii());
        }
    }

    #[test]
    fn a_damaged_block_is_reported_with_its_line() {
        for (file, problem) in [
            (format!("{A}{}", &B[..25]), "line 5: its END line is"),
            (format!("{}{B}", &A[..23]), "line 1: its END line is"),
            (format!("{A}{}", &B[1..]), "line 1: the BEGIN line of the"),
            (format!("#{A}{B}"), "line 1: its BEGIN line is"),
            (
                format!("{A}// {}", B.replace('\n', " ")),
                "line 5: text pre",
            ),
            (A.replace('\n', "\\n"), "line 1: its contents are not"),
            (A.replace("AQID", "A*ID"), "line 1: its contents are not"),
            (A.replace("BA==", "\nBA=="), "line 1: it has an empty line"),
            (A.replace("END A", "END B"), "do not match"),
            ("0\u{82}\0".to_owned(), "is binary"),
        ] {
            let error = blocks(file.as_bytes()).unwrap_err();
            assert!(error.contains(problem), "{error}");
        }
    }

    #[test]
    fn both_forms_of_encryption_are_recognised() {
        let headers = B.replace("BQ", "Proc-Type: 4,ENCRYPTED\nDEK-Info: AES,00\n\nBQ");
        let file = [B, &headers, &B.replace("B KEY", "ENCRYPTED PRIVATE KEY")].concat();
        let read = blocks(file.as_bytes()).unwrap();
        assert!(
            read.iter()
                .map(|it| it.is_encrypted)
                .eq([false, true, true])
        );
    }
}
