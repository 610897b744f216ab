//! Reads text files as editors save them: with or without a byte-order mark, as UTF-8 or UTF-16,
//! and with any line endings.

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

fn decode(bytes: &[u8]) -> Result<String, String> {
    let text = match bytes {
        [0xef, 0xbb, 0xbf, rest @ ..] => utf8(rest)?,
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        // No byte-order mark. These files start with ASCII, which has a zero byte in UTF-16.
        [1..=255, 0, ..] => utf16(bytes, u16::from_le_bytes)?,
        [0, 1..=255, ..] => utf16(bytes, u16::from_be_bytes)?,
        // Every DER file begins with a sequence, and a key's has a nested tag or a long length.
        [0x30, 0x81 | 0x82, ..] | [0x30, _, 0x30, _, 0x06, ..] => {
            return Err("is binary (DER), not text; convert a key to PEM with openssl".to_owned());
        }
        _ => utf8(bytes)?,
    };
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

fn utf8(bytes: &[u8]) -> Result<String, String> {
    match std::str::from_utf8(bytes) {
        Ok(text) => Ok(text.to_owned()),
        Err(error) => {
            let before = &bytes[..error.valid_up_to()];
            let line = 1 + before.iter().filter(|byte| **byte == b'\n').count();
            Err(format!("is not UTF-8 in line {line}: save it as UTF-8"))
        }
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let text = String::from_utf16(&pairs.iter().map(|pair| unit(*pair)).collect::<Vec<_>>());
    match text {
        Ok(text) if rest.is_empty() => Ok(text),
        _ => Err("is not valid UTF-16: save it as UTF-8".to_owned()),
    }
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
            units(u16::to_le_bytes).collect(),
            units(u16::to_be_bytes).collect(),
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
        assert!(decode(b"\x30\x82\x01\x22").unwrap_err().contains("DER"));
        let endless = read(Path::new("/dev/zero")).unwrap_err();
        assert_eq!(endless, "is larger than 1024 KiB");
        let missing = read(Path::new("nowhere")).unwrap_err();
        assert!(missing.starts_with("cannot be read: "), "{missing}");
    }
}
