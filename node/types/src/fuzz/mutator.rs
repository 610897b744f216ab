//! Changes valid input, with knowledge of its structure. Lengths around a changed part are
//! corrected, so that the change reaches the code after the framing.

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// Numbers at which arithmetic and conversions fail.
const BOUNDARIES: [u64; 14] = [
    0,
    1,
    2,
    0x7f,
    0x100,
    0xffff,
    i32::MAX as u64,
    u32::MAX as u64,
    1 << 32,
    u64::MAX / 1000,
    i64::MAX as u64,
    1 << 63,
    u64::MAX - 1,
    u64::MAX,
];

/// Text that is special in JSON, TOML, PEM or patterns, or has several bytes per character.
const WORDS: [&str; 24] = [
    "", "{", "}", "{{", "[", "]", "\"", "\\", "*", "/", "=", ",", ":", "#", " ", "\n", "\0", "é",
    "\u{feff}", "𝄞", "null", "-1", "1e999", "-----",
];

/// Nested structures are entered to this depth at most.
const DEPTH_MAX: usize = 8;

/// The source of all random choices of one case.
#[derive(Debug)]
pub struct Mutator(StdRng);

/// The value of a protobuf field.
#[derive(Debug, Clone)]
enum Value {
    Varint(u64),
    Fixed(u64),
    Bytes(Vec<u8>),
}

impl Mutator {
    pub(super) fn new(seed: u64) -> Self {
        Self(StdRng::seed_from_u64(seed))
    }

    /// Returns a number below `end`, or 0 if `end` is 0.
    pub fn below(&mut self, end: usize) -> usize {
        self.0.random_range(0..end.max(1))
    }

    /// Returns true in one of `count` calls.
    pub fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    /// Chooses one item of a list that is not empty.
    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        &items[self.below(items.len())]
    }

    /// Returns a boundary value, a small number, or a number near `old`.
    pub fn number(&mut self, old: u64) -> u64 {
        match self.below(6) {
            0 => old.wrapping_add(1 + self.below(3) as u64),
            1 => old.wrapping_sub(1 + self.below(3) as u64),
            2 => self.below(64) as u64,
            _ => *self.pick(&BOUNDARIES),
        }
    }

    /// Removes, repeats or swaps items.
    pub fn list<T: Clone>(&mut self, items: &mut Vec<T>) {
        if items.is_empty() {
            return;
        }
        let (one, other) = (self.below(items.len()), self.below(items.len()));
        match self.below(7) {
            0 | 1 => drop(items.remove(one)),
            2 | 3 => items.insert(other, items[one].clone()),
            4 | 5 => items.swap(one, other),
            _ => items.truncate(one),
        }
    }

    /// Changes bytes without knowledge of their format.
    pub fn bytes(&mut self, valid: &[u8]) -> Vec<u8> {
        let mut bytes = valid.to_vec();
        for _ in 0..=self.below(2) {
            let at = self.below(bytes.len());
            let end = bytes.len().min(at + (1 << self.below(4)));
            match self.below(6) {
                _ if bytes.is_empty() => bytes.push(self.0.random()),
                0 => bytes[at] ^= 1 << self.below(8),
                1 => bytes[at] = self.0.random(),
                2 => bytes[at..end].fill(*self.pick(&[0, 0xff])),
                3 => {
                    let number = self.number(u64::from(bytes[at])).to_le_bytes();
                    bytes[at..end].copy_from_slice(&number[..end - at]);
                }
                4 => drop(bytes.splice(at..at, bytes[at..end].to_vec())),
                _ => self.list(&mut bytes),
            }
        }
        bytes
    }

    /// Changes the words, numbers, punctuation or lines of a text.
    pub fn text(&mut self, valid: &str) -> String {
        if self.one_in(6) {
            let mut lines = Vec::from_iter(valid.split_inclusive('\n'));
            self.list(&mut lines);
            return lines.concat();
        }
        let characters = Vec::from_iter(valid.chars());
        let words = characters.chunk_by(|a, b| a.is_alphanumeric() && b.is_alphanumeric());
        let mut words = Vec::from_iter(words.map(String::from_iter));
        words.push(String::new());
        for _ in 0..=self.below(2) {
            let numbers = (0..words.len()).filter(|at| words[*at].parse::<u64>().is_ok());
            let numbers = Vec::from_iter(numbers);
            let at = self.below(words.len());
            match self.below(8) {
                0..3 if !numbers.is_empty() => {
                    let at = *self.pick(&numbers);
                    words[at] = self.number(words[at].parse().unwrap_or(0)).to_string();
                }
                0 | 3 => words[at] = (*self.pick(&WORDS)).to_owned(),
                1 | 4 => words.insert(at, (*self.pick(&WORDS)).to_owned()),
                2 | 5 => words[at] = self.pick(&words).clone(),
                // Deep nesting and long names.
                6 if words[at].len() < 100 => words[at] = words[at].repeat(1 << self.below(12)),
                _ => words[at] = String::from_utf8_lossy(&self.bytes(words[at].as_bytes())).into(),
            }
        }
        words.concat()
    }

    /// Replaces the variable-length integer at a random offset.
    pub fn varint(&mut self, valid: &[u8]) -> Vec<u8> {
        let (before, mut rest) = valid.split_at(self.below(valid.len()));
        let old = read_varint(&mut rest).unwrap_or(0);
        let mut bytes = before.to_vec();
        write_varint(self.number(old), &mut bytes);
        [&bytes, rest].concat()
    }

    /// Changes, adds, removes or repeats fields of a protobuf message, at any depth.
    pub fn protobuf(&mut self, valid: &[u8]) -> Vec<u8> {
        let once = self.message(valid, 0);
        match self.one_in(3) {
            true => self.message(&once, 0),
            false => once,
        }
    }

    fn message(&mut self, valid: &[u8], depth: usize) -> Vec<u8> {
        let Some(mut fields) = read_fields(valid).filter(|_| depth < DEPTH_MAX) else {
            return match self.below(6) {
                0 => Vec::new(),
                1 => valid.repeat(valid.len().min(40)),
                _ => self.bytes(valid),
            };
        };
        // Larger fields are chosen more often, because they contain more values.
        let weight = |at: usize| match &fields[at].1 {
            Value::Bytes(bytes) => 1 + bytes.len().min(64) / 8,
            _ => 1,
        };
        let choices = (0..fields.len()).flat_map(|at| std::iter::repeat_n(at, weight(at)));
        let choices = Vec::from_iter(choices);
        match self.below(12) {
            0 if !fields.is_empty() => self.list(&mut fields),
            2.. if !fields.is_empty() => match &mut fields[*self.pick(&choices)].1 {
                Value::Varint(number) | Value::Fixed(number) => *number = self.number(*number),
                Value::Bytes(bytes) => *bytes = self.message(bytes, depth + 1),
            },
            // A field with its default value is not encoded, so only an addition changes it.
            _ => {
                let value = match self.one_in(4) {
                    true => Value::Bytes(Vec::new()),
                    false => Value::Varint(self.number(0)),
                };
                let number_max = *self.pick(&[4, 22]);
                fields.push((1 + self.below(number_max) as u64, value));
            }
        }
        write_fields(&fields)
    }

    /// Changes, removes or repeats elements of a DER document, at any depth.
    pub fn der(&mut self, valid: &[u8]) -> Vec<u8> {
        let Some(mut elements) = read_elements(valid).filter(|_| !self.one_in(12)) else {
            return self.bytes(valid);
        };
        let at = self.below(elements.len());
        match self.below(12) {
            0 => self.list(&mut elements),
            1 => elements[at].0 = self.0.random(),
            _ => elements[at].1 = self.der(&elements[at].1),
        }
        let mut bytes = Vec::new();
        for (tag, contents) in elements {
            let [.., high, low] = contents.len().to_be_bytes();
            match contents.len() {
                ..0x80 => bytes.extend([tag, low]),
                0x80..0x100 => bytes.extend([tag, 0x81, low]),
                _ => bytes.extend([tag, 0x82, high, low]),
            }
            bytes.extend(contents);
        }
        bytes
    }
}

fn read_varint(rest: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = *rest.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

fn write_varint(mut number: u64, to: &mut Vec<u8>) {
    while number >= 0x80 {
        to.push(number as u8 | 0x80);
        number >>= 7;
    }
    to.push(number as u8);
}

/// Returns the number and value of each field, or `None` if the bytes are not a message.
fn read_fields(mut rest: &[u8]) -> Option<Vec<(u64, Value)>> {
    let mut fields = Vec::new();
    while !rest.is_empty() {
        let key = read_varint(&mut rest).filter(|key| *key >= 8)?;
        let value = match key & 7 {
            0 => Value::Varint(read_varint(&mut rest)?),
            1 => Value::Fixed(u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?)),
            2 => {
                let len = usize::try_from(read_varint(&mut rest)?).ok()?;
                Value::Bytes(rest.split_off(..len)?.to_vec())
            }
            _ => return None,
        };
        fields.push((key >> 3, value));
    }
    Some(fields)
}

fn write_fields(fields: &[(u64, Value)]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (field, value) in fields {
        match value {
            Value::Varint(number) => {
                write_varint(field << 3, &mut bytes);
                write_varint(*number, &mut bytes);
            }
            Value::Fixed(number) => {
                write_varint(field << 3 | 1, &mut bytes);
                bytes.extend(number.to_le_bytes());
            }
            Value::Bytes(inner) => {
                write_varint(field << 3 | 2, &mut bytes);
                write_varint(inner.len() as u64, &mut bytes);
                bytes.extend(inner);
            }
        }
    }
    bytes
}

/// Returns the tag and contents of each element, or `None` if the bytes are empty or not DER.
fn read_elements(mut rest: &[u8]) -> Option<Vec<(u8, Vec<u8>)>> {
    let mut elements = Vec::new();
    while let Some(&tag) = rest.split_off_first() {
        let len = match usize::from(*rest.split_off_first()?) {
            short @ ..=0x7f => short,
            long @ 0x81..=0x82 => {
                let digits = rest.split_off(..long - 0x80)?.iter();
                digits.fold(0, |len, digit| len << 8 | usize::from(*digit))
            }
            _ => return None,
        };
        elements.push((tag, rest.split_off(..len)?.to_vec()));
    }
    Some(elements).filter(|elements| !elements.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nested_protobuf_field_reaches_its_maximum_within_a_valid_message() {
        let nested = |number| {
            let inner = write_fields(&[(1, Value::Varint(number))]);
            write_fields(&[(2, Value::Bytes(inner))])
        };
        let mutated = |seed| Mutator::new(seed).protobuf(&nested(5));
        assert!((0..500).all(|seed| mutated(seed) == mutated(seed)));
        assert!((0..500).any(|seed| mutated(seed) == nested(u64::MAX)));
    }
}
