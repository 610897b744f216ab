//! Table tests of each conversion: the accepted values and the error messages.

use bytes::Bytes;
use http::StatusCode;
use roomcast_proto::api;
use roomcast_types::limits;

use super::refusal::CODE_METADATA;
use super::*;
use crate::socketio::{Code, Event, OperationError, Refusal};

fn event(name: &str, args: &str, attachments: &[&'static [u8]]) -> Option<api::Event> {
    Some(api::Event {
        name: name.to_owned(),
        args: args.to_owned(),
        attachments: attachments
            .iter()
            .copied()
            .map(Bytes::from_static)
            .collect(),
    })
}

#[test]
fn an_event_payload_is_its_name_followed_by_its_verbatim_arguments() {
    for (name, args, json, back) in [
        ("e", "", r#"["e"]"#, "[]"),
        ("e", "null", r#"["e"]"#, "[]"),
        ("e", " [ ] ", r#"["e"]"#, "[]"),
        (
            "e",
            "[1.10, {\"b\":1,\"a\":2}]",
            r#"["e",1.10, {"b":1,"a":2}]"#,
            "[1.10, {\"b\":1,\"a\":2}]",
        ),
        (
            "quo\"te",
            "\n[\"\\ud800\"]",
            r#"["quo\"te","\ud800"]"#,
            r#"["\ud800"]"#,
        ),
        ("", "[[]]", r#"["",[]]"#, "[[]]"),
    ] {
        let payload = payload(event(name, args, &[])).unwrap();
        assert_eq!(payload.json, json, "{name} {args}");
        let out = event_of(&payload.json, Vec::new());
        assert_eq!((out.name.as_str(), out.args.as_str()), (name, back));
    }
    let numbered = event_of(&Bytes::from_static(b"[ 7 , \"x\"]"), Vec::new());
    assert_eq!(
        (numbered.name.as_str(), numbered.args.as_str()),
        ("7", "[ \"x\"]")
    );
}

#[test]
fn an_event_that_would_break_a_client_is_rejected_with_the_field_name() {
    let deep = format!("{}{}", "[".repeat(101), "]".repeat(101));
    let placeholder = r#"[{"_placeholder":true,"num":1}]"#;
    for (case, words) in [
        (None, "the event is missing"),
        (
            event("disconnect", "", &[]),
            "the event's name: event name disconnect is reserved",
        ),
        (
            event("e", "{}", &[]),
            "the event's args: payload is not an array",
        ),
        (
            event("e", "[1],[2]", &[]),
            "the event's args: malformed json at line 1, column 8",
        ),
        (
            event("e", "[1", &[]),
            "the event's args: malformed json at line 1, column 6",
        ),
        (
            event("e", &deep, &[]),
            "the event's args: json is nested deeper than 100",
        ),
        (
            event("e", placeholder, &[b"x"]),
            "the event's args: placeholder without its attachment",
        ),
        (
            event("e", "[]", &[b"x" as &[u8]; 11]),
            "the event's attachments: at most 10 are allowed",
        ),
    ] {
        assert_eq!(
            payload(case.clone()),
            Err(Refusal::invalid(words)),
            "{case:?}"
        );
    }
    assert!(payload(event("e", placeholder, &[b"x", b"y"])).is_ok());
}

#[test]
fn an_ack_must_be_an_array_and_a_handler_gets_the_complete_event() {
    let given = json("the answer", "[1, 2] ".to_owned(), Vec::new()).unwrap();
    assert_eq!(given.json, "[1, 2]");
    assert_eq!(
        json("the answer", String::new(), Vec::new()).unwrap().json,
        "[]"
    );
    let wrong = json("the answer", "7".to_owned(), Vec::new()).unwrap_err();
    assert_eq!(wrong.message, "the answer's args: payload is not an array");
    let out = handled_event_of(Event {
        name: "line".to_owned(),
        args: vec![Bytes::from_static(b"\"a\""), Bytes::from_static(b"1.0")],
        attachments: vec![Bytes::from_static(b"x")],
    });
    assert_eq!(
        (out.name.as_str(), out.args.as_str()),
        ("line", r#"["a",1.0]"#)
    );
    assert_eq!(out.attachments.len(), 1);
}

#[test]
fn out_of_range_names_and_numbers_are_rejected_with_the_field_name() {
    let many = vec!["r".to_owned(); limits::TARGET_NAMES_MAX];
    let of = |rooms: &[String], except: &[String]| {
        target(Some(api::Target {
            rooms: rooms.to_vec(),
            except: except.to_vec(),
            all: false,
        }))
        .map_err(|refusal| refusal.message.into_owned())
    };
    let one = ["r".to_owned()];
    assert!(of(&many, &[]).is_ok());
    assert_eq!(
        of(&many, &one),
        Err("rooms and except must have at most 1000 names together".into())
    );
    assert_eq!(
        of(&[&many[..], &one].concat(), &[]),
        Err("rooms must have at most 1000 names".into())
    );
    assert_eq!(
        of(&one, &["x".into(), String::new()]),
        Err("except[1] is empty".into())
    );
    assert!(target(None).is_err() && of(&[], &one).is_err());
    assert_eq!(
        names(Vec::new()),
        Err(Refusal::invalid("the rooms to join or leave are missing"))
    );

    assert_eq!(namespace(String::new()).unwrap(), "/");
    assert_eq!(namespace("chat".to_owned()).unwrap(), "/chat");
    for (name, words) in [
        (
            format!("/{}", "x".repeat(256)),
            "namespace must have at most 256 bytes",
        ),
        (
            "/a,b".to_owned(),
            "namespace must not contain commas or control characters",
        ),
    ] {
        assert_eq!(namespace(name), Err(Refusal::invalid(words)));
    }
    assert_eq!(class(3), Err(Refusal::invalid("class is unknown")));
    assert_eq!(limit(0, 7).unwrap(), 7);
    assert_eq!(
        limit(8, 7),
        Err(Refusal::invalid("limit must be at most 7"))
    );
    assert_eq!(timeout(0).unwrap(), limits::ANSWER_DEADLINE);
    assert!(timeout(u32::MAX).is_err());
    assert_eq!(
        socket_id("after", "x"),
        Err(Refusal::invalid("after is not a valid socket ID"))
    );
    assert_eq!(
        offset("after", "x"),
        Err(Refusal::invalid("after is not a valid offset"))
    );
}

/// Clients retry `UNAVAILABLE` automatically, so it must mean that nothing was applied.
#[test]
fn every_error_maps_to_an_http_and_a_grpc_status() {
    use tonic::Code as Grpc;
    let of = |error: OperationError| Refusal::from(error);
    let odd = Refusal::new(Code::Other("odd"), "odd");
    for (refusal, word, grpc, http) in [
        (
            of(OperationError::Invalid),
            "invalid",
            Grpc::InvalidArgument,
            400,
        ),
        (
            unauthenticated("who?"),
            "unauthenticated",
            Grpc::Unauthenticated,
            401,
        ),
        (
            Refusal::forbidden("no"),
            "forbidden",
            Grpc::PermissionDenied,
            403,
        ),
        (not_found("nobody"), "not_found", Grpc::NotFound, 404),
        (
            of(OperationError::KeyReused),
            "key_reused",
            Grpc::FailedPrecondition,
            409,
        ),
        (
            of(OperationError::TooLarge),
            "too_large",
            Grpc::InvalidArgument,
            413,
        ),
        (
            of(OperationError::Overloaded),
            "overloaded",
            Grpc::ResourceExhausted,
            503,
        ),
        (
            of(OperationError::Unavailable),
            "unavailable",
            Grpc::Unavailable,
            503,
        ),
        (
            of(OperationError::UnknownOutcome),
            "unknown_outcome",
            Grpc::DeadlineExceeded,
            504,
        ),
        (
            of(OperationError::Unanswered),
            "timeout",
            Grpc::DeadlineExceeded,
            504,
        ),
        (
            of(OperationError::Arguments),
            "internal",
            Grpc::Internal,
            500,
        ),
        (odd, "odd", Grpc::Unknown, 500),
    ] {
        check_refusal(&refusal, word, grpc, http);
    }
}

fn check_refusal(refusal: &Refusal, word: &str, grpc: tonic::Code, http: u16) {
    let status = refusal_status(refusal);
    assert_eq!(
        (status.code(), status.message()),
        (grpc, &*refusal.message),
        "{word}"
    );
    assert_eq!(status.metadata().get(CODE_METADATA).unwrap(), word);
    assert_eq!(
        http_status(refusal.code),
        StatusCode::from_u16(http).unwrap(),
        "{word}"
    );
    assert_eq!(error_of(refusal).code, word);
    let retry = (word == "overloaded").then_some(1000);
    assert_eq!(error_of(refusal).retry_after_ms, retry);
    let pushback = status.metadata().get("grpc-retry-pushback-ms");
    assert_eq!(
        pushback.map(|ms| ms.to_str().unwrap().parse().unwrap()),
        retry
    );
}

#[test]
fn grpc_distinguishes_a_full_state_from_a_busy_node() {
    for (refusal, reason, retry) in [
        (Refusal::memory_full(), Some("memory_full"), "5000"),
        (OperationError::Overloaded.into(), None, "1000"),
    ] {
        let status = refusal_status(&refusal);
        let metadata = |key| Some(status.metadata().get(key)?.to_str().unwrap());
        assert_eq!(metadata(CODE_METADATA), Some("overloaded"));
        assert_eq!(metadata("roomcast-reason"), reason);
        assert_eq!(metadata("grpc-retry-pushback-ms"), Some(retry));
        let error = error_of(&refusal);
        assert_eq!(
            (&*error.code, error.reason.as_deref()),
            ("overloaded", reason)
        );
        assert_eq!(error.retry_after_ms, retry.parse().ok());
    }
}

#[test]
fn only_grpc_reports_a_move_to_another_cell_as_permanent() {
    use roomcast_state::Fence::{Arriving, Elsewhere, Leaving};
    for (fence, word, status) in [
        (Leaving, "namespace_moving", tonic::Code::FailedPrecondition),
        (
            Elsewhere,
            "namespace_moving",
            tonic::Code::FailedPrecondition,
        ),
        (Arriving, "unavailable", tonic::Code::Unavailable),
    ] {
        let refusal = Refusal::fenced(fence);
        assert_eq!(refusal_status(&refusal).code(), status);
        assert_eq!(error_of(&refusal).code, word);
        assert_eq!(http_error_of(&refusal).code, "unavailable");
    }
}
