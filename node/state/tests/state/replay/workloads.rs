//! Long histories that reach the size limits and the work limits. They never change.

use super::assert_hashes;
use super::driver::{LEVELS, Replay};

const RULES: [&str; 4] = [
    "/:r1*:0:1,/:r2*:9000:0,/:r3*:4000:3",
    "/:*:6000:0,/:r1*:700:2",
    "none",
    "/:r*:0:2,/:r4*:20000:0",
];

fn bootstrap(name: &str, level: u32, stride: u64, settings: &str) -> Replay {
    let mut replay = Replay::new(format!("workload-{name}-level-{level}"), stride);
    replay.line("found epoch=7 level=1");
    replay.line("register 10 node=1");
    replay.line(&format!("level {level}"));
    replay.line(&format!("configure grace_ms=0 {settings}"));
    replay
}

/// Publishes and deletes pseudo-random events under changing limits and room rules. `before_step`
/// adds further entries.
fn traffic(name: &str, level: u32, before_step: impl Fn(&mut Replay, usize)) -> String {
    let mut seed = 1_u64;
    let mut below = |end: u64| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) % end
    };
    let mut replay = bootstrap(name, level, 32, "");
    replay.ops(&[
        "connect s1 pid=p1 /",
        "connect s2 pid=p2 / as=ada",
        "connect s3 pid=p3 / as=bob name=mail rooms=r1,r20",
    ]);
    for step in 0..480 {
        before_step(&mut replay, step);
        if step % 40 == 0 {
            let (count, bytes) = (100 + below(1_500), 20_000 + below(400_000));
            let (ms, rules) = (500 + below(3_000), RULES[step / 40 % 4]);
            replay.line(&format!(
                "configure retention_count={count} retention_bytes={bytes} retention_ms={ms} \
                 keys_max=200 subscriber_events=400 room_rules={rules}"
            ));
        }
        let mut lines = Vec::from_iter((0..25).map(|n| {
            let publisher = ["server", "s1#1", "s2#1"][below(3) as usize];
            let options = match below(8) {
                0 => format!("key=k{step}-{n}"),
                1 => format!("to=r{},r{}", below(50), below(5)),
                2 | 3 => format!("to=r{}", below(5)),
                _ => format!("to=r{}", below(300)),
            };
            let payload = "x".repeat(1 + below(300) as usize);
            format!("publish {publisher} / {options} {payload}")
        }));
        let index = replay.index().saturating_sub(below(60));
        lines.push(format!("delete / 7:{index}.{}", below(25)));
        replay.ops(&lines);
        replay.line(&format!("tick +{}", below(200)));
    }
    replay.finish()
}

/// Uses grace periods, the memory limit, fences, lost events and epochs.
fn features_of_level_9(replay: &mut Replay, step: usize) {
    let (index, customer) = (replay.index(), format!("/org-{}", step % 300));
    replay.ops(&[&format!("publish server {customer} to=a key=k{step} x")]);
    match step % 120 {
        5 => replay.line("configure grace_ms=5000"),
        20 => replay.ops(&["fence close /org-1*", "fence purge /org-1*"]),
        30 => replay.ops(&[&format!("lose {customer} at={}.0", index + 1)]),
        50 => replay.line(&format!("configure confirm={index}")),
        60 => replay.ops(&["fence open /org-1*", "fence begin /org-2*"]),
        70 => replay.line(&format!("memory {} own=0", 100_000 + 2_000 * step)),
        90 => replay.ops(&["revoke identity=eve issued=1 for=9000", "fence abandon"]),
        100 => replay.line("memory 100000000 own=0"),
        _ => {}
    }
    if step == 460 {
        replay.line(&format!("epoch 8 through={index}"));
    }
}

/// Adds memory budgets, stored removals, trials, ordered publishes, notices, statuses, exact
/// revocations and lost writes.
fn features_of_level_10(replay: &mut Replay, step: usize) {
    features_of_level_9(replay, step);
    let index = replay.index() + 1;
    replay.ops(&[
        &format!("publish s2#1 / to=r7 key=first{step} x"),
        &format!("publish s2#1 / to=r7 after=first{} x", step + step % 2),
    ]);
    let operations = match step % 12 {
        0 => "sockets-join / to=@s1 r7".to_owned(),
        2 => format!("trial s1#1 event={index}.0 attempts=2"),
        4 => format!("publish server / to=r7 deletes=7:{index}.0 x"),
        6 => "sockets-leave / to=@s1 r7".to_owned(),
        8 => format!("set-status s2#1 {step}"),
        10 => format!("revoke identity=eve issued={step} for=9000 exact=yes"),
        _ => "fence close /org-3*".to_owned(),
    };
    replay.ops(&[&operations]);
    match step {
        200 => replay.line("memory 900000 own=20000 sessions=5000"),
        470 => replay.line(&format!("epoch 9 through={index} loss=1")),
        _ => {}
    }
}

/// Gives single entries more work than the levels with a work limit do at once.
fn backlogs(level: u32) -> String {
    let mut replay = bootstrap(
        "backlogs",
        level,
        1,
        "retention_ms=1000 lifecycle_records=20",
    );
    let rooms = |count| Vec::from_iter((0..count).map(|n| format!("r{n}"))).join(",");
    let connect = |n| format!("connect s{n} pid=p{n} / as=u{n} name=n rooms=a");
    replay.ops(&Vec::from_iter((1..=40).map(connect)));
    let publish = |n| format!("publish s{}#1 / to=a,r{} key=k{n} x", 1 + n % 3, n % 7);
    replay.ops(&Vec::from_iter((0..300).map(publish)));
    replay.line("configure retention_count=40 keys_max=10 room_rules=/:r*:0:2");
    replay.line("tick +1000");
    replay.ops(&[format!("ack-all 10 through={}.0", replay.index())]);
    replay.line("configure retention_count=900 retention_ms=9000 retention_min_ms=10");
    replay.ops(&Vec::from_iter((300..700).map(publish)));
    replay.line("tick +20");
    replay.line("configure retention_ms=5 subscriber_events=100");
    (0..3).for_each(|_| replay.line("tick +10"));
    let connect = |n| format!("connect s{n} pid=p{n} /big as=eve rooms={}", rooms(1_000));
    replay.ops(&Vec::from_iter((100..140).map(connect)));
    replay.ops(&[format!("publish server /big to={} x", rooms(1_001))]);
    replay.ops(&["disconnect-sockets /big", "publish server /big x"]);
    replay.line("detach 10");
    (0..3).for_each(|_| replay.line("tick +600000"));
    replay.finish()
}

/// Fills the memory with sessions, rooms, replays and events for lagging subscribers.
fn scarcity(level: u32) -> String {
    let mut replay = bootstrap("scarcity", level, 4, "retention_count=20");
    replay.line("memory 600000 own=0");
    for n in 1..=120 {
        let (namespace, user) = (format!("/n{}", n % 3), n % 7);
        let name = ["", "name=n"][usize::from(n <= 21)];
        replay.ops(&[
            format!("connect s{n} pid=p{n} {namespace} as=u{user} rooms=a {name}"),
            format!("join s{n}#1 b{n} c{} a after=7:1.0", n % 5),
            format!("publish s{n}#1 {namespace} to=a,c{} key=k{n} x", n % 4),
            format!("publish server {namespace} x"),
            format!("away s{}#1", 1 + n / 4 * 2),
        ]);
        if n % 40 == 0 {
            replay.line(&format!("memory {} own={}", 400_000 + n * 4_000, n * 2_000));
        }
    }
    replay.finish()
}

#[test]
fn plain_traffic_keeps_its_hashes() {
    let hashes = [4, 7, 8, 9, 10].map(|level| traffic("plain", level, |_, _| {}));
    assert_hashes("workload-plain-", &hashes);
}

#[test]
fn traffic_with_all_features_keeps_its_hashes_at_every_level() {
    let hashes = LEVELS.map(|level| traffic("full", level, features_of_level_10));
    assert_hashes("workload-full-", &Vec::from_iter(hashes));
    assert_hashes(
        "workload-limited-",
        &[traffic("limited", 9, features_of_level_9)],
    );
}

#[test]
fn traffic_across_an_upgrade_keeps_its_hashes() {
    let upgraded = |from: u32, before: fn(&mut Replay, usize), after: fn(&mut Replay, usize)| {
        traffic("upgraded", from, |replay, step| match step {
            ..130 => before(replay, step),
            130 => replay.line(&format!("level {}", from + 1)),
            _ => after(replay, step),
        })
    };
    let hashes = [
        upgraded(8, |_, _| {}, features_of_level_9),
        upgraded(9, features_of_level_9, features_of_level_10),
    ];
    assert_hashes("workload-upgraded-", &hashes);
}

#[test]
fn backlogs_keep_their_hashes_at_every_level() {
    assert_hashes("workload-backlogs-", &Vec::from_iter(LEVELS.map(backlogs)));
}

#[test]
fn a_full_memory_keeps_its_hashes() {
    assert_hashes("workload-scarcity-", &[8, 9, 10].map(scarcity));
}
