//! Tests `roomcast client` as a process.

use std::process::Stdio;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::process::roomcast_binary;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStderr, ChildStdout, Command};

use super::support::{nodes, soon};

struct Terminal {
    child: Child,
    stdout: Lines<BufReader<ChildStdout>>,
    stderr: Lines<BufReader<ChildStderr>>,
}

impl Terminal {
    fn start(cluster: &Cluster, line: &str) -> Self {
        let mut command = Command::new(roomcast_binary().unwrap());
        command
            .arg("client")
            .args(line.split(' '))
            .current_dir(cluster.folder());
        command.args(
            cluster
                .clients()
                .iter()
                .map(|addr| format!("--url=http://{addr}")),
        );
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.kill_on_drop(true).spawn().unwrap();
        Self {
            stdout: BufReader::new(child.stdout.take().unwrap()).lines(),
            stderr: BufReader::new(child.stderr.take().unwrap()).lines(),
            child,
        }
    }

    async fn write(&mut self, text: &str) {
        self.child
            .stdin
            .as_mut()
            .unwrap()
            .write_all(text.as_bytes())
            .await
            .unwrap();
    }

    async fn line(&mut self) -> Option<String> {
        soon(self.stdout.next_line()).await.unwrap()
    }

    async fn expect_report(&mut self, text: &str) {
        while let Some(line) = soon(self.stderr.next_line()).await.unwrap() {
            println!("{line}");
            if line.contains(text) {
                return;
            }
        }
        panic!("standard error ended without {text:?}");
    }

    /// Closes standard input and returns the exit code.
    async fn finish(&mut self) -> Option<i32> {
        soon(self.child.wait()).await.unwrap().code()
    }
}

#[tokio::test]
async fn lines_arrive_in_order_when_a_node_is_killed_and_the_reader_restarts() {
    const READER: &str = "lobby --follow --state-file=position --transport=upgrade";
    let mut cluster = nodes(ClusterSpec::new(3)).await;
    let mut reader = Terminal::start(&cluster, READER);
    reader.expect_report("* ready").await;
    let mut writer = Terminal::start(&cluster, "--to=lobby --identity=ada");
    let mut lines: Vec<String> = Vec::new();
    for (round, signal) in [None, Some(Signal::SIGTERM), Some(Signal::SIGKILL), None]
        .into_iter()
        .enumerate()
    {
        let numbers = round * 40..(round + 1) * 40;
        writer
            .write(
                &numbers
                    .map(|number| format!("{number}\n"))
                    .collect::<String>(),
            )
            .await;
        while lines.len() < round * 40 + 10 {
            lines.push(reader.line().await.unwrap());
        }
        if round == 0 {
            cluster.nodes[0].kill9().unwrap();
            reader.expect_report("session recovered").await;
        }
        let Some(signal) = signal else { continue };
        kill(
            Pid::from_raw(reader.child.id().unwrap().cast_signed()),
            signal,
        )
        .unwrap();
        while let Some(line) = reader.line().await {
            lines.push(line);
        }
        assert_eq!(
            reader.finish().await,
            (signal == Signal::SIGTERM).then_some(0)
        );
        reader = Terminal::start(&cluster, READER);
        if signal == Signal::SIGKILL {
            // The last line may have been printed but not saved.
            let repeated = lines.last().cloned();
            writer.write("after the kill\n").await;
            lines.extend(
                reader
                    .line()
                    .await
                    .filter(|line| Some(line) != repeated.as_ref()),
            );
        }
    }
    assert_eq!(writer.finish().await, Some(0));
    let mut texts: Vec<_> = (0..160).map(|number| number.to_string()).collect();
    texts.insert(120, "after the kill".to_owned());
    while lines.len() < texts.len() {
        lines.push(reader.line().await.unwrap());
    }
    let expected = texts
        .iter()
        .map(|text| format!("[lobby] <ada> chat {text:?}"));
    assert_eq!(lines, expected.collect::<Vec<_>>());
}

#[tokio::test]
async fn control_characters_are_escaped_and_problems_set_the_exit_code() {
    let cluster = nodes(ClusterSpec::new(1)).await;
    let mut reader = Terminal::start(&cluster, "r --json --state-file=position");
    reader.expect_report("* ready").await;
    let mut writer = Terminal::start(&cluster, "r --identity=a\n --event=\x1b[2J");
    writer.write("\u{9b}\u{202e}\r\n").await;
    assert_eq!(
        writer.line().await.unwrap(),
        r#"[r] <a\u000a> \u001b[2J "\u009b\u202e""#
    );
    let line = reader.line().await.unwrap();
    assert!(line.bytes().all(|byte| byte.is_ascii_graphic()), "{line:?}");
    assert_eq!(
        serde_json::from_str::<Value>(&line).unwrap()["args"],
        json!(["\u{9b}\u{202e}"])
    );

    for (line, input, report, code) in [
        ("r --state-file=position", "", "in use by another client", 1),
        (
            "r --json",
            "1\n\n{\n",
            "line 3 of standard input: not valid JSON",
            1,
        ),
        ("--json", "1\n", "there is no room to publish to", 1),
        (
            "r --event=roomcast:x",
            "1\n",
            "line 1 of standard input: ",
            1,
        ),
        ("r --after=yesterday", "", "--after", 2),
        // The offset is from another cluster.
        ("r --after=1.1.0", "", "WARNING: the resume failed", 3),
    ] {
        let mut terminal = Terminal::start(&cluster, line);
        terminal.write(input).await;
        terminal.expect_report(report).await;
        assert_eq!(terminal.finish().await, Some(code), "{line}");
    }
}

#[tokio::test]
async fn a_run_without_follow_prints_every_waiting_event() {
    let cluster = nodes(ClusterSpec::new(1)).await;
    assert_eq!(
        Terminal::start(&cluster, "r --state-file=position")
            .finish()
            .await,
        Some(0)
    );
    for round in 0..2 {
        let mut writer = Terminal::start(&cluster, "--to=r --identity=ada");
        writer.write(&format!("{round}\n").repeat(300)).await;
        assert_eq!(writer.finish().await, Some(0));
        let mut reader = Terminal::start(&cluster, "r --state-file=position");
        reader.child.stdin = None;
        let mut lines = Vec::new();
        while let Some(line) = reader.line().await {
            lines.push(line);
        }
        assert_eq!(lines, vec![format!(r#"[r] <ada> chat "{round}""#); 300]);
        assert_eq!(reader.finish().await, Some(0));
    }
}

#[tokio::test]
async fn input_that_is_left_when_the_output_closes_is_an_error() {
    let cluster = nodes(ClusterSpec::new(1)).await;
    let Terminal {
        mut child,
        stdout,
        stderr: _stderr,
    } = Terminal::start(&cluster, "r");
    drop(stdout);
    let mut stdin = child.stdin.take().unwrap();
    stdin.write_all(b"one\n").await.unwrap();
    assert_eq!(soon(child.wait()).await.unwrap().code(), Some(1));
}

#[tokio::test]
async fn long_numbers_are_published_and_printed_with_all_digits() {
    const NUMBERS: &str = "[25000000000000000001,1234567.123456789012345]";
    let cluster = nodes(ClusterSpec::new(1)).await;
    let mut text = Terminal::start(&cluster, "lobby");
    text.expect_report("* ready").await;
    let mut json = Terminal::start(&cluster, "lobby --json");
    json.write(&format!("{NUMBERS}\n")).await;
    for terminal in [&mut text, &mut json] {
        let line = terminal.line().await.unwrap();
        assert!(line.contains(NUMBERS), "{line}");
    }
}
