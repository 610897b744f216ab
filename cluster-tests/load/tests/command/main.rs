//! `roomcast-bench` against a faulty server. The cluster tests run it against real nodes.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod mock;

use std::process::Stdio;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use crate::mock::{Fault, STALL};

/// Starts the program with a soft limit of 20 open files, and a hard limit of 200.
fn start(arguments: &str) -> Child {
    Command::new("sh")
        .args(["-c", r#"ulimit -Sn 20 && ulimit -Hn 200 && exec "$0" "$@""#])
        .args([env!("CARGO_BIN_EXE_roomcast-bench"), "--json"])
        .args(arguments.split_whitespace())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap()
}

async fn finish(child: Child) -> (i32, Value) {
    let output = child.wait_with_output().await.unwrap();
    eprintln!("{}", String::from_utf8_lossy(&output.stderr));
    (
        output.status.code().unwrap(),
        serde_json::from_slice(&output.stdout).unwrap(),
    )
}

/// Publishes the events 0 to 9 to three clients.
async fn run(fault: Fault, seq: u64) -> (i32, Value) {
    let url = mock::start(fault, seq).await;
    let timeout = if matches!(
        fault,
        Fault::Drop | Fault::Forget | Fault::ForgetAndKick | Fault::Freeze | Fault::Partition
    ) {
        4
    } else {
        60
    };
    finish(start(&format!(
        "{url} --clients 3 --rate 10 --duration 1s --timeout {timeout}s"
    )))
    .await
}

fn faults(report: &Value) -> [u64; 3] {
    ["lost", "repeated", "reordered"].map(|kind| report["deliveries"][kind].as_u64().unwrap())
}

#[tokio::test]
async fn each_fault_is_counted_as_its_own_kind() {
    let cases = [
        (Fault::None, 0, 0, [0, 0, 0]),
        (Fault::Drop, 0, 1, [1, 0, 0]),
        (Fault::Drop, 9, 1, [1, 0, 0]),
        (Fault::Forget, 9, 1, [3, 0, 0]),
        (Fault::Repeat, 4, 1, [0, 1, 0]),
        (Fault::Swap, 4, 1, [0, 0, 1]),
        (Fault::CommitLate, 4, 1, [0, 0, 1]),
        (Fault::Kick, 4, 3, [0, 0, 0]),
    ];
    let runs = cases.map(|(fault, seq, ..)| tokio::spawn(run(fault, seq)));
    for ((fault, _, code, counts), run) in cases.into_iter().zip(runs) {
        let (exit, report) = run.await.unwrap();
        assert_eq!(
            (exit, faults(&report)),
            (code, counts),
            "{fault:?}: {report}"
        );
    }
}

#[tokio::test]
async fn the_events_behind_a_frozen_or_partitioned_node_are_not_lost() {
    let (frozen, partitioned) = tokio::join!(run(Fault::Freeze, 0), run(Fault::Partition, 0));
    for (exit, report) in [frozen, partitioned] {
        assert_eq!((exit, faults(&report)), (3, [0, 0, 0]), "{report}");
        let acknowledged = report["publishes"]["acknowledged"].as_u64().unwrap();
        assert_eq!(report["deliveries"]["unverified"], 3 * acknowledged);
    }
}

#[tokio::test]
async fn a_gap_is_a_loss_even_if_its_client_drops_out() {
    let (_, report) = run(Fault::ForgetAndKick, 8).await;
    assert_eq!(faults(&report), [3, 0, 0], "{report}");
}

#[tokio::test]
async fn a_rejected_publish_is_a_fault_only_if_it_is_delivered() {
    let ((exit, report), delivered) =
        tokio::join!(run(Fault::Reject, 4), run(Fault::RejectButDeliver, 4));
    assert_eq!((exit, faults(&report)), (3, [0, 0, 0]));
    assert_eq!(report["publishes"]["rejected"], json!({ "overloaded": 1 }));
    assert_eq!(delivered.0, 1, "{}", delivered.1);
}

#[tokio::test]
async fn the_latency_includes_the_time_in_which_nothing_could_be_sent() {
    let (_, report) = run(Fault::Stall, 0).await;
    assert_eq!(faults(&report), [0, 0, 0]);
    assert_eq!(report["publishes"]["sent"], 10);
    // On a very slow machine, all publishes precede the break, and there is no latency.
    let median = report["delivery_ms"]["p50"].as_f64();
    assert!(
        median.is_none_or(|ms| ms > STALL.as_secs_f64() * 500.0),
        "{report}"
    );
}

#[tokio::test]
async fn a_paused_generator_blames_itself_and_reports_after_an_interrupt() {
    let url = mock::start(Fault::None, 0).await;
    let mut child = start(&format!(
        "{url} --clients 30 --rooms 1 --rate 5 --duration 1m"
    ));
    let pid = Pid::from_raw(child.id().unwrap().try_into().unwrap());
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
    while !lines.next_line().await.unwrap().unwrap().contains("/s") {}
    kill(pid, Signal::SIGSTOP).unwrap();
    tokio::time::sleep(STALL / 2).await;
    kill(pid, Signal::SIGCONT).unwrap();
    kill(pid, Signal::SIGINT).unwrap();
    let (exit, report) = finish(child).await;
    assert_eq!((exit, faults(&report)), (130, [0, 0, 0]));
    assert_eq!(report["generator"]["is_bottleneck"], true, "{report}");
}

#[tokio::test]
async fn bad_input_gets_an_error_that_names_the_problem() {
    let url = mock::start(Fault::None, 0).await;
    for (arguments, expected) in [
        ("", "<URL>"),
        ("x@", "expected: http[s]://"),
        ("@/socket.io/", "--path"),
        ("@/a @/b", "different namespaces"),
        ("@ --rooms 101", "--rooms exceeds --clients"),
        ("@ --clients 1 --size 1000", "--size is too large"),
        ("@ --rate 0", "--rate"),
        ("@ --duration 5ms", "such as 30s"),
        ("@ --clients 200", "the hard limit is 200"),
        ("@ --clients 1 --token-file /dev/null", "no token"),
        ("@ --ca-file /dev/null", "https://"),
    ] {
        let output = start(&arguments.replace('@', &url))
            .wait_with_output()
            .await
            .unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(2) && error.contains(expected),
            "{arguments}: {error}"
        );
    }
}
