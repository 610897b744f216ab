//! A minimal parser for DER (X.690), the encoding of keys and certificates.

pub const SEQUENCE: u8 = 0x30;

/// Consumes the next element, and returns its tag and contents. Returns `None` if the element is
/// malformed, has an indefinite length, or uses more than three length bytes.
pub(crate) fn element<'a>(rest: &mut &'a [u8]) -> Option<(u8, &'a [u8])> {
    let (&[tag, first], mut tail) = rest.split_first_chunk()?;
    let length = match first {
        0..=0x7f => usize::from(first),
        0x81..=0x83 => {
            let digits;
            (digits, tail) = tail.split_at_checked(usize::from(first - 0x80))?;
            let add = |length, digit: &u8| length << 8 | usize::from(*digit);
            digits.iter().fold(0, add)
        }
        _ => return None,
    };
    let contents;
    (contents, *rest) = tail.split_at_checked(length)?;
    Some((tag, contents))
}

/// Consumes the next element, and returns its contents if it has the expected tag.
pub fn inside<'a>(expected: u8, rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (tag, contents) = element(rest)?;
    (tag == expected).then_some(contents)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_element_says_how_long_it_is() {
        for (head, length) in [
            (&[4, 0][..], Some(0)),
            (&[4, 0x7f], Some(0x7f)),
            (&[4, 0x81, 0x80], Some(0x80)),
            (&[4, 0x82, 1, 2], Some(0x102)),
            (&[4, 0x83, 1, 0, 2], Some(0x1_0002)),
            (&[4, 0x84, 0, 0, 0, 2], None),
            (&[4, 0x80], None),
            (&[4, 0xff], None),
        ] {
            let bytes = [head, &[7; 0x1_0002]].concat();
            let mut rest = &bytes[..];
            let taken = element(&mut rest).map(|(tag, contents)| (tag, contents.len()));
            assert_eq!(taken, length.map(|length| (4, length)), "{head:x?}");
            if let Some(length) = length {
                assert_eq!(rest.len(), bytes.len() - head.len() - length);
                let cut = &bytes[..(head.len() + length).saturating_sub(1)];
                assert_eq!(element(&mut &*cut), None, "{head:x?}");
            }
        }
    }
}
