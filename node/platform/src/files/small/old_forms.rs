//! Reads the small files of data directories that releases up to 0.4.0 wrote.

use xxhash_rust::xxh3::xxh3_64;

/// Returns the JSON of an undamaged file, which has one of two forms:
///
/// - JSON alone.
/// - JSON, and a line with a space or a tab for each bit of its checksum, the lowest bit first.
pub(super) fn json(file: &[u8]) -> Option<&[u8]> {
    let json = file.trim_ascii_end();
    let rest = &file[json.len()..];
    let is_intact = if rest.len() <= "\r\n".len() {
        serde_json::from_slice::<serde_json::Value>(json).is_ok()
    } else {
        let checksum = xxh3_64(json);
        let line: [u8; 64] = std::array::from_fn(|bit| b" \t"[((checksum >> bit) & 1) as usize]);
        rest == [b"\n", &line[..], b"\n"].concat()
    };
    is_intact.then_some(json)
}
