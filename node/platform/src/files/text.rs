//! Reads text files in UTF-8, or in UTF-16 with a byte-order mark, with any line endings.

use std::path::Path;

use super::read::{read_limited, read_up_to};

/// Reads a file, removes its byte-order mark and normalizes its line endings to `\n`.
///
/// # Errors
/// Returns the problem as the end of a sentence that starts with the file's name.
pub fn read(path: &Path) -> Result<String, String> {
    decode(&read_limited(path)?)
}

/// Like [`read`], for a file with its own size limit.
///
/// # Errors
/// As for [`read`].
pub fn read_large(path: &Path, bytes_max: u64) -> Result<String, String> {
    decode(&read_up_to(path, bytes_max)?)
}

/// Decodes the bytes of a file, as [`read`] does.
///
/// # Errors
/// As for [`read`].
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if text.contains('\0') {
        return Err("is binary, or UTF-16 without a byte-order mark: save it as UTF-8".to_owned());
    }
    if is_malformed {
        let before = text
            .chars()
            .take_while(|c| *c != char::REPLACEMENT_CHARACTER);
        let (name, line) = (encoding.name(), 1 + before.filter(|c| *c == '\n').count());
        return Err(format!("is not {name} in line {line}: save it as UTF-8"));
    }
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_decodes_the_same_in_every_supported_encoding_and_line_ending() {
        let text = "zone = \"é\"\ngroups = 2\n";
        let units = |unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit);
        let marked = |mark: &[u8], rest: Vec<u8>| [mark, &rest].concat();
        let windows = text.replace('\n', "\r\n");
        let old_mac = text.replace('\n', "\r");
        for bytes in [
            text.into(),
            windows.into(),
            old_mac.into(),
            marked(b"\xef\xbb\xbf", text.into()),
            marked(b"\xff\xfe", units(u16::to_le_bytes).collect()),
            marked(b"\xfe\xff", units(u16::to_be_bytes).collect()),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(text), "{bytes:x?}");
        }
    }

    #[test]
    fn a_file_that_cannot_be_read_as_text_is_rejected_with_the_reason() {
        let latin = decode(b"a = 1\nzone = \"\xe9\"\n").unwrap_err();
        assert_eq!(latin, "is not UTF-8 in line 2: save it as UTF-8");
        let cut = decode(b"\xff\xfea\0b").unwrap_err();
        assert!(cut.contains("UTF-16"), "{cut}");
        for unmarked in [b"a\0b\0", b"\0a\0b"] {
            let error = decode(unmarked).unwrap_err();
            assert!(error.contains("without a byte-order mark"), "{error}");
        }
        let endless = read(Path::new("/dev/zero")).unwrap_err();
        assert_eq!(endless, "is larger than 1024 KiB");
        let missing = read(Path::new("nowhere")).unwrap_err();
        assert!(missing.starts_with("cannot be read: "), "{missing}");
    }
}
