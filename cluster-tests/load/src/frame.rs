//! Writes and finds WebSocket frames.

/// Appends a text frame with the zero mask.
pub fn put_frame(frame: &mut Vec<u8>, text: &[u8]) {
    put_head(frame, 0x80, text.len());
    frame.extend([0; 4]);
    frame.extend(text);
}

/// Appends the response to a WebSocket ping.
pub(crate) fn put_pong(frame: &mut Vec<u8>, payload: &[u8]) {
    let start = frame.len();
    put_frame(frame, payload);
    frame[start] = 0x8a;
}

/// Appends a text frame as servers send it: without a mask.
pub fn put_server_frame(frame: &mut Vec<u8>, text: &[u8]) {
    put_head(frame, 0, text.len());
    frame.extend(text);
}

fn put_head(frame: &mut Vec<u8>, mask: u8, length: usize) {
    frame.push(0x81);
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
            for put in [put_frame, put_server_frame] {
                frame.clear();
                put(&mut frame, &text);
                let end = frame.len();
                assert_eq!(frame_at(&frame), Some((1, end - length, end)));
                assert_eq!(frame_at(&frame[..end - 1]), None);
            }
        }
    }
}
