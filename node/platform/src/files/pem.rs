//! Reads PEM files as people save them. The `pem` crate decodes each block.
//!
//! Byte-order marks, UTF-16, any line ending, escaped line endings, indentation, blocks that share
//! a line and text between blocks are accepted. A block that is commented out is skipped. A damaged
//! block is an error, so a key or certificate is never lost silently.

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

/// Decodes all blocks of a file, in order. A text without blocks gives an empty list.
///
/// # Errors
/// The file is binary or has a damaged block. The message continues a sentence that begins with
/// the file's name, and never quotes the file.
pub fn blocks(file: &[u8]) -> Result<Vec<Block>, String> {
    let text = text(file);
    let mut blocks = Vec::new();
    // The first line's number and the lines of the block that is being read.
    let mut open: Option<(usize, Vec<&str>)> = None;
    let mut is_commented_out = false;
    for (line, number) in text.lines().zip(1..) {
        let line = line.trim().trim_matches(['"', '\'']);
        if open.is_none() && !line.starts_with("-----") {
            is_commented_out |= line.contains(BEGIN);
            is_commented_out &= !line.contains(END);
            continue;
        }
        for part in split_before_begin(line) {
            if part.starts_with(BEGIN)
                && let Some((first, _)) = open.replace((number, Vec::new()))
            {
                return Err(damaged(first, "its END line is missing"));
            }
            if let Some((_, lines)) = &mut open {
                lines.push(part);
            }
            if part.contains(END) {
                match open.take() {
                    Some((first, lines)) => blocks.push(decode(first, &lines)?),
                    None if is_commented_out => {}
                    None => return Err(damaged(number, "its BEGIN line is missing")),
                }
                is_commented_out = false;
            }
        }
    }
    match open {
        Some((first, _)) => Err(damaged(first, "its END line is missing")),
        // Every DER file begins with the tag of a sequence.
        None if blocks.is_empty() && file.starts_with(&[0x30]) && !file.is_ascii() => {
            Err("is binary (DER or PKCS#12); convert it to PEM with openssl".to_owned())
        }
        None => Ok(blocks),
    }
}

/// Decodes the file, and normalises its line endings.
fn text(file: &[u8]) -> String {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = file.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16_lossy(&units)
    };
    let text = match file {
        [0xff, 0xfe, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] => utf16(u16::from_be_bytes),
        _ => String::from_utf8_lossy(file).into_owned(),
    };
    // Concatenated files have byte-order marks in the middle.
    let text = text.replace('\u{feff}', "");
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// Splits a line into non-empty parts, such that each BEGIN marker starts a part.
fn split_before_begin(line: &str) -> impl Iterator<Item = &str> {
    let ends = line.match_indices(BEGIN).map(|(at, _)| at);
    let mut start = 0;
    ends.chain([line.len()])
        .map(move |end| &line[std::mem::replace(&mut start, end)..end])
        .filter(|part| !part.is_empty())
}

fn decode(line: usize, lines: &[&str]) -> Result<Block, String> {
    // The headers of a key in OpenSSL's traditional encrypted format (RFC 1421).
    let is_header = |line: &&str| line.starts_with("Proc-Type:") || line.starts_with("DEK-Info:");
    let (headers, rest): (Vec<&str>, Vec<&str>) = lines.iter().copied().partition(is_header);
    let text = rest.join(" ").replace("\\n", " ").replace("\\r", " ");
    let block = pem::parse(text).map_err(|error| match error {
        PemError::InvalidData(_) => damaged(line, "its contents are not base64"),
        _ => damaged(line, "its BEGIN and END lines do not match"),
    })?;
    Ok(Block {
        label: block.tag().to_owned(),
        line,
        is_encrypted: !headers.is_empty() || block.tag().starts_with("ENCRYPTED"),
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
            format!("{A}#{A}{B}"),
            format!("{A}// {}\n{B}", both.replace('\n', "\\n")),
            format!("\"{}\"", both.replace('\n', "\\n")),
        ];
        let endings = ["\n", "\r\n", "\r", "\n\n", " \n\t  ", " ", ""];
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
            (format!("{A}{}", &B[1..]), "line 7: its BEGIN line is"),
            (A.replace("AQID", "A*ID"), "line 1: its contents are not"),
            (A.replace("END A", "END B"), "do not match"),
            ("0\u{82}\u{1}".to_owned(), "is binary"),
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
