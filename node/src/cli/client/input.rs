//! Publishes the lines of standard input, once each and in order.

use std::io::{self, BufRead, Read};

use roomcast_client::Pubsub;
use roomcast_proto::socketio::tree::Literal;
use serde_json::Value;
use serde_json::value::RawValue;
use tokio::task::spawn_blocking;

use super::Args;
use crate::cli::Failure;

/// Above the largest event that a node can be configured to accept. A longer line is an error.
const LINE_BYTES_MAX: u64 = 8 << 20;

/// Returns at the end of the input, or at the first line that cannot be published.
pub(super) async fn publish_lines(args: &Args, pubsub: Pubsub) -> Result<(), Failure> {
    for number in 1_u64.. {
        let located = |error| format!("line {number} of standard input: {error}");
        let line = spawn_blocking(|| read_line(io::stdin().lock())).await?;
        let Some(line) = line.map_err(located)? else {
            break;
        };
        if !line.trim().is_empty() {
            publish(args, &pubsub, line).await.map_err(located)?;
        }
    }
    Ok(())
}

async fn publish(args: &Args, pubsub: &Pubsub, line: String) -> Result<(), Failure> {
    let target = args
        .target()
        .ok_or("there is no room to publish to; expected: ROOM or --to")?;
    let value = match args.json {
        true => {
            let invalid = |error| format!("not valid JSON ({error})");
            // Unlike raw text, a value has a limit on its depth.
            serde_json::from_str::<Literal>(&line).map_err(invalid)?;
            roomcast_client::Args::new().raw_json(&RawValue::from_string(line).map_err(invalid)?)
        }
        false => Value::String(line).into(),
    };
    pubsub
        .publish_with_retry(target, &args.event, value)
        .await?;
    Ok(())
}

/// Reads a line without its line ending and byte order mark. Returns `None` at the end.
fn read_line(input: impl BufRead) -> Result<Option<String>, Failure> {
    let (mut input, mut bytes) = (Read::take(input, LINE_BYTES_MAX), Vec::new());
    if input.read_until(b'\n', &mut bytes)? == 0 {
        return Ok(None);
    }
    if input.limit() == 0 {
        return Err(format!("too long; expected: fewer than {LINE_BYTES_MAX} bytes").into());
    }
    let text = str::from_utf8(&bytes).map_err(|_| "not valid UTF-8")?;
    let text = text
        .trim_start_matches('\u{feff}')
        .trim_end_matches(['\r', '\n']);
    Ok(Some(text.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_from_windows_and_a_last_line_without_an_ending_are_read() {
        let mut input = "\u{feff}a \r\nb".as_bytes();
        let lines = [(); 3].map(|()| read_line(&mut input).unwrap());
        assert_eq!(lines, [Some("a ".to_owned()), Some("b".to_owned()), None]);
    }

    #[test]
    fn an_endless_line_and_other_encodings_are_errors() {
        let endless = read_line(io::BufReader::new(io::repeat(b'a')));
        assert!(endless.unwrap_err().to_string().contains("too long"));
        assert!(read_line(&b"\xff\xfea\0"[..]).is_err());
    }
}
