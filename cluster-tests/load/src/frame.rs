//! Writes and finds WebSocket frames.

/// The opcode of a message's later fragments.
pub const CONTINUATION: u8 = 0;
/// The opcode of a text message.
pub const TEXT: u8 = 1;
/// The opcode of a binary message.
pub const BINARY: u8 = 2;
/// The opcode of a close frame.
pub const CLOSE: u8 = 8;
pub(crate) const PING: u8 = 9;
pub(crate) const PONG: u8 = 10;

/// Appends a client's frame, whose payload consists of these parts.
pub(crate) fn put_frame(frame: &mut Vec<u8>, opcode: u8, parts: &[&[u8]]) {
    put_client_head(frame, opcode, parts.iter().map(|part| part.len()).sum());
    parts.iter().for_each(|part| frame.extend_from_slice(part));
}

/// Appends the head of a client's frame. Its zero mask leaves the payload unchanged.
pub fn put_client_head(frame: &mut Vec<u8>, opcode: u8, length: usize) {
    put_head(frame, opcode, 0x80, length);
    frame.extend([0; 4]);
}

/// Appends a text frame as servers send it: without a mask.
pub fn put_server_frame(frame: &mut Vec<u8>, text: &[u8]) {
    put_head(frame, TEXT, 0, text.len());
    frame.extend(text);
}

fn put_head(frame: &mut Vec<u8>, opcode: u8, mask: u8, length: usize) {
    frame.push(0x80 | opcode);
    match length {
        0..126 => frame.push(mask | u8::try_from(length).unwrap_or(0)),
        126..65_536 => {
            frame.push(mask | 126);
            frame.extend(u16::try_from(length).unwrap_or(0).to_be_bytes());
        }
        _ => {
            frame.push(mask | 127);
            frame.extend((length as u64).to_be_bytes());
        }
    }
}

/// The opcode and the payload range of the first frame, or `None` if it is incomplete. A masked
/// frame must use the zero mask.
#[must_use]
pub fn frame_at(bytes: &[u8]) -> Option<(u8, usize, usize)> {
    let (first, second) = (*bytes.first()?, *bytes.get(1)?);
    let (start, length) = match second & 0x7f {
        126 => (
            4,
            u64::from(u16::from_be_bytes(bytes.get(2..4)?.try_into().ok()?)),
        ),
        127 => (10, u64::from_be_bytes(bytes.get(2..10)?.try_into().ok()?)),
        length => (2, u64::from(length)),
    };
    let start = if second & 0x80 == 0 { start } else { start + 4 };
    let end = usize::try_from(length).ok()?.checked_add(start)?;
    (bytes.len() >= end).then_some((first & 0x0f, start, end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_of_every_length_are_parsed_only_when_complete() {
        for length in [0, 1, 125, 126, 65_535, 65_536] {
            let text = vec![b'x'; length];
            let mut frame = Vec::new();
            let put_text = |frame: &mut Vec<u8>, text: &[u8]| put_frame(frame, TEXT, &[text]);
            for put in [put_text, put_server_frame] {
                frame.clear();
                put(&mut frame, &text);
                let end = frame.len();
                assert_eq!(frame_at(&frame), Some((TEXT, end - length, end)));
                assert_eq!(frame_at(&frame[..end - 1]), None);
            }
        }
    }
}
