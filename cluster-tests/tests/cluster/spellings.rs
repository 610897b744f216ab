//! Tests that each spelling of a value has the same result on every path that carries the value,
//! and that long numbers in users' data keep their digits.

use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::session::Session;
use roomcast_testkit::wire::Frame;
use serde_json::{Value, json};

const SOON: Duration = Duration::from_secs(20);

/// The spellings of a value, and the requests that carry it in place of `$`. Each request is
/// followed by a part of its response.
const TABLE: &[(&[&str], &[&str])] = &[
    (
        &[r#""42""#, "42", "42.0"],
        &[
            r#"emit ["history",$] => "args":[3]"#,
            r#"emit ["members",$] => "count":1"#,
            r#"emit ["presence",$] => "count":1"#,
            r#"emit ["publish",{"rooms":["7"],"key":$},"e"] => "duplicate":true"#,
            r#"post publish {"rooms":["7"],"event":"42","key":$} => "duplicate":true"#,
            r#"post publish {"rooms":["7"],"event":$,"key":"42"} => "duplicate":true"#,
            r#"connect {"identity":$} => "identity":"42""#,
            r#"connect {"subscriber":$,"ack":"received"} => "pid""#,
        ],
    ),
    (
        &[r#""9""#, "9", "9.0"],
        &[r#"post revoke {"identity":$} => "ok":true"#],
    ),
    (
        &["9"],
        &[r#"post lift-revocation {"identity":$} => "ok":true"#],
    ),
    (
        &[r#"["7"]"#, "[7]", "[7.0]", r#""7""#, "7"],
        &[
            r#"emit ["join",$] => "ok":true"#,
            r#"emit ["publish",$,"e"] => "ok":true"#,
            r#"emit ["publish",{"rooms":$,"key":"42"},"e"] => "duplicate":true"#,
            r#"emit ["publish",{"rooms":["x"],"except":$},"e"] => "ok":true"#,
            r#"post publish {"rooms":$,"event":"42","key":"42"} => "duplicate":true"#,
            r#"post sockets-join {"rooms":$,"join":$} => "ok":true"#,
            r#"post sockets-leave {"all":true,"except":$,"leave":$} => "ok":true"#,
        ],
    ),
    (
        &["2", "2.0", r#""2""#],
        &[
            r#"emit ["join","x",{"last":$}] => "complete":true"#,
            r#"emit ["history",42,{"last":$,"limit":1}] => "args":[2]"#,
            r#"emit ["history",42,{"limit":$}] => "more":true"#,
            r#"emit ["members",42,{"limit":$}] => "ada""#,
            r#"get history?room=42&last=$&limit=1 => "args":[2]"#,
            r#"post server-side-emit {"event":"e","timeout_ms":$} => "ok":true"#,
        ],
    ),
    (
        &["-2", "2.5", r#""two""#, "true"],
        &[
            r#"emit ["join","x",{"last":$}] => "invalid""#,
            r#"emit ["history",42,{"last":$}] => "invalid""#,
            r#"get history?room=42&last=$ => "invalid""#,
        ],
    ),
    (
        &["true", "1", r#""1""#, r#""true""#, r#""True""#],
        &[
            r#"connect {"meta":$} => roomcast:session"#,
            r#"connect {"recovery":$} => "pid""#,
            r#"query &meta=$ => roomcast:session"#,
            r#"emit ["members",42,{"away":$}] => "ok":true"#,
            r#"emit ["presence",42,{"end":$}] => "ok":true"#,
            r#"emit ["publish",{"rooms":["x"],"volatile":$},"e"] => "ok":true"#,
            r#"get members?room=42&away=$ => "ok":true"#,
            r#"post disconnect-sockets {"rooms":["none"],"close":$} => "ok":true"#,
        ],
    ),
    (
        &["false", "0", r#""0""#, r#""false""#, r#""False""#],
        &[
            r#"connect {"meta":true,"recovery":$} => "pid":null"#,
            r#"query &meta=1&recovery=$ => "pid":null"#,
        ],
    ),
    // The last one is `undefined`, as the MessagePack parser passes it on.
    (
        &["null", r#""""#, "null\t\r   "],
        &[
            r#"connect {"identity":$} => "identity":null"#,
            r#"connect {"meta":true,"pid":$,"offset":$} => "reason":"new""#,
            r#"connect {"subscriber":"s","ack":"received","end":$} => "pid""#,
            r#"emit ["join","x",{"after":$,"last":$,"token":$}] => "ok":true"#,
            r#"emit ["history",42,$] => "args":[1]"#,
            r#"emit ["history",42,{"after":$,"before":$,"last":$,"limit":$}] => "args":[1]"#,
            r#"emit ["members",42,{"after":$,"away":$,"limit":$}] => "ada""#,
            r#"emit ["presence",42,{"after":$,"page":$,"end":$}] => "ada""#,
            r#"emit ["publish",{"rooms":["x"],"except":$,"volatile":$},"e"] => "ok":true"#,
            r#"emit ["publish",{"rooms":["x"],"key":$},"one"] => "ok":true"#,
            r#"emit ["publish",{"rooms":["x"],"key":$},"other"] => "ok":true"#,
            r#"post publish {"event":"e","all":true,"except":$,"key":$} => "duplicate":false"#,
            r#"post publish {"event":"e","rooms":"x","class":$,"attachments":$} => "ok":true"#,
            r#"post publish {"event":"e","rooms":"x","all":$} => "ok":true"#,
            r#"post server-side-emit {"event":"e","with_ack":$,"timeout_ms":$} => "ok":true"#,
            r#"post revoke {"identity":"eve","token":$,"for":$} => "ok":true"#,
        ],
    ),
    (
        &[""],
        &[
            r#"get history?room=42&after=$&before=$&last=$&limit=$ => "args":[1]"#,
            r#"get members?room=42&after=$&away=$ => "ada""#,
            r#"get members?room=42&namespace=$ => "invalid""#,
            r#"get sockets?all=$ => "invalid""#,
            r#"get follow?all=$ => "invalid""#,
        ],
    ),
    (
        &["null", r#""""#],
        &[r#"post publish {"event":"e","rooms":"x","namespace":$} => "invalid""#],
    ),
    // A target that has lost its value must not select every socket.
    (
        &[
            "null",
            r#""""#,
            "[]",
            "[null]",
            r#"[""]"#,
            "{}",
            "false",
            "null\t\r   ",
        ],
        &[
            r#"emit ["publish",{"rooms":$},"e"] => "invalid""#,
            r#"post publish {"rooms":$,"event":"e"} => "invalid""#,
            r#"post sockets-join {"rooms":$,"join":["x"]} => "invalid""#,
            r#"post disconnect-sockets {"rooms":$} => "invalid""#,
        ],
    ),
    (
        &[r#""/chat""#, r#""chat""#],
        &[
            r#"post publish {"namespace":$,"rooms":["r"],"event":"e"} => "ok":true"#,
            r#"get history?namespace=$&room=r => "event":"e""#,
            r#"get status?namespace=$ => "name":"/chat""#,
        ],
    ),
];

struct Scene {
    cluster: Cluster,
    ada: Session,
}

/// Returns the text of all packets up to the first one that has `end`.
async fn read_until(session: &mut Session, end: &str) -> String {
    let mut read = String::new();
    while !read.contains(end) {
        match session.wire.frame(SOON).await.unwrap() {
            Frame::Text(text) => read.extend(["\n", &text]),
            other => panic!("{other:?}"),
        }
    }
    read
}

/// Returns the acknowledgement, after the events that precede it.
async fn emit(session: &mut Session, event: &str) -> String {
    session.wire.try_send(format!("420{event}")).await;
    read_until(session, "30[").await
}

impl Scene {
    async fn start() -> Self {
        let cluster = Cluster::start(&ClusterSpec::new(1)).await.unwrap();
        let auth = json!({ "identity": "ada", "meta": true });
        let mut ada = Session::open(cluster.addrs[0].client, "", &auth)
            .await
            .unwrap();
        ada.join("42").await.unwrap();
        Self { cluster, ada }
    }

    /// Returns what a new client receives, including its own entry in a member list.
    async fn connect(&self, query: &str, auth: &Value) -> String {
        match Session::open(self.cluster.addrs[0].client, query, auth).await {
            Ok(mut session) => {
                let request = json!(["members", session.sid()]).to_string();
                emit(&mut session, &request).await + &session.connected.data.to_string()
            }
            Err(error) => error.to_string(),
        }
    }

    async fn send(&mut self, request: &str) -> String {
        let (kind, text) = request.split_once(' ').unwrap();
        let (api, unquoted) = (self.cluster.addrs[0].api, text.replace('"', ""));
        match kind {
            "emit" => emit(&mut self.ada, text)
                .await
                .lines()
                .last()
                .unwrap()
                .to_owned(),
            "connect" => self.connect("", &text.parse().unwrap()).await,
            "query" => self.connect(&unquoted, &json!({})).await,
            "get" => {
                http::get(api, &format!("/v1/{unquoted}"))
                    .await
                    .unwrap()
                    .body
            }
            _ => {
                let (path, body) = text.split_once(' ').unwrap();
                http::post(api, &format!("/v1/{path}"), body)
                    .await
                    .unwrap()
                    .body
            }
        }
    }
}

#[tokio::test]
async fn every_path_accepts_the_same_spellings() {
    let mut scene = Scene::start().await;
    for request in [
        r#"emit ["publish","42","e",1]"#,
        r#"emit ["publish","42","e",2]"#,
        r#"emit ["publish","42","e",3]"#,
        r#"emit ["publish",{"rooms":["7"],"key":"42"},"e"]"#,
        r#"post publish {"rooms":["7"],"event":"42","key":"42"}"#,
    ] {
        scene.send(request).await;
    }
    let mut wrong = Vec::new();
    for (spellings, rows) in TABLE {
        for row in *rows {
            let (request, expected) = row.split_once(" => ").unwrap();
            for request in spellings.iter().map(|it| request.replace('$', it)) {
                let response = scene.send(&request).await;
                if !response.contains(expected) {
                    wrong.push(format!("{request}: no {expected} in {response:?}"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test]
async fn data_and_status_keep_every_digit() {
    const NUMBERS: &str = "[25000000000000000001,1234567.123456789012345]";
    let mut scene = Scene::start().await;
    let id = scene.ada.sid().to_owned();
    scene
        .send(&format!(
            r#"post set-data {{"socket":"{id}","data":{NUMBERS}}}"#
        ))
        .await;
    scene.send(r#"emit ["publish",42,"e"]"#).await;
    for request in [
        r#"emit ["members",42]"#,
        r#"emit ["presence",42]"#,
        r#"emit ["history",42]"#,
        "get members?room=42",
        "get sockets?room=42",
        "get history?room=42",
    ] {
        let response = scene.send(request).await;
        assert!(response.contains(NUMBERS), "{request}: {response}");
    }
    scene
        .ada
        .wire
        .try_send(format!(r#"42["status",{NUMBERS}]"#))
        .await;
    let diff = read_until(&mut scene.ada, r#""status""#).await;
    assert!(diff.contains(&format!(r#""status":{NUMBERS}"#)), "{diff}");
}
