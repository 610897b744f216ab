//! Tests that the released feature levels keep computing the same states.

use crate::group::Group;

const RULES: [&str; 4] = [
    "/:r1*:0:1,/:r2*:9000:0,/:r3*:4000:3",
    "/:*:6000:0,/:r1*:700:2",
    "none",
    "/:r*:0:2,/:r4*:20000:0",
];

/// Applies a fixed pseudo-random log, and combines the hashes of the states along the way.
/// `before_step` adds further entries.
fn hash_of_workload(level: u32, before_step: impl Fn(&mut Group, usize)) -> u128 {
    let mut seed = 1_u64;
    let mut below = |end: u64| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) % end
    };
    let mut group = Group::configured(level, "");
    group.ops(&[
        "connect s1 pid=p1 /",
        "connect s2 pid=p2 / as=ada",
        "connect s3 pid=p3 / as=bob name=mail rooms=r1,r20",
    ]);
    let mut hash = 0;
    for step in 0..480 {
        before_step(&mut group, step);
        if step % 40 == 0 {
            let (count, bytes) = (100 + below(1_500), 20_000 + below(400_000));
            let (ms, rules) = (500 + below(3_000), RULES[step / 40 % 4]);
            group.line(&format!(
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
        let index = group.index.saturating_sub(below(60));
        lines.push(format!("delete / 7:{index}.{}", below(25)));
        group.ops(&Vec::from_iter(lines.iter().map(String::as_str)));
        group.line(&format!("tick +{}", below(200)));
        if step % 16 == 0 {
            hash ^= group.state.hash();
            group.state = roomcast_state::GroupState::decode(&group.state.encode())
                .expect("its own snapshot");
        }
    }
    hash
}

/// A different hash means that a stored log would be replayed differently.
#[test]
fn released_levels_keep_their_state_hashes() {
    let expected = [
        0x8f2c360d57fee4f01d92b6bfe0ffb17b,
        0xc589c45367050f2d66dedaed878fd0de,
        0xd2227276e6561d25be1f0ef836db32d2,
        0x1ffeb1273ab227d6139efd1c6a19bd13,
    ];
    let hashes = [4, 7, 8, 9].map(|level| hash_of_workload(level, |_, _| {}));
    assert_eq!(hashes, expected, "{hashes:#x?}");
}

/// Uses grace periods, the memory limit, fences, lost events and epochs.
fn features_of_level_9(group: &mut Group, step: usize) {
    let (index, customer) = (group.index, format!("/org-{}", step % 300));
    group.ops(&[&format!("publish server {customer} to=a key=k{step} x")]);
    match step % 120 {
        5 => group.line("configure grace_ms=5000"),
        20 => drop(group.ops(&["fence close /org-1*", "fence purge /org-1*"])),
        30 => drop(group.ops(&[&format!("lose {customer} at={}.0", index + 1)])),
        50 => group.line(&format!("configure confirm={index}")),
        60 => drop(group.ops(&["fence open /org-1*", "fence begin /org-2*"])),
        70 => group.line(&format!("memory {} own=0", 100_000 + 2_000 * step)),
        90 => drop(group.ops(&["revoke identity=eve issued=1 for=9000", "fence abandon"])),
        100 => group.line("memory 100000000 own=0"),
        _ => {}
    }
    if step == 460 {
        group.line(&format!("epoch 8 through={index}"));
    }
}

#[test]
fn the_features_of_level_9_keep_their_state_hashes() {
    let from_the_start = hash_of_workload(9, features_of_level_9);
    let after_an_upgrade = hash_of_workload(8, |group, step| match step {
        ..130 => {}
        130 => group.line("level 9"),
        _ => features_of_level_9(group, step),
    });
    let hashes = [from_the_start, after_an_upgrade];
    let expected = [
        0x420a586f8863a57b4eaf42f71afc574f,
        0x976950e7e2ed4ed21aed1ef4bdc6b623,
    ];
    assert_eq!(hashes, expected, "{hashes:#x?}");
}

/// Adds memory budgets, stored removals, trials, ordered publishes, notices, statuses, exact
/// revocations and lost writes.
fn features_of_level_10(group: &mut Group, step: usize) {
    features_of_level_9(group, step);
    let index = group.index + 1;
    group.ops(&[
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
    group.ops(&[&operations]);
    match step {
        200 => group.line("memory 900000 own=20000 sessions=5000"),
        470 => group.line(&format!("epoch 9 through={index} loss=1")),
        _ => {}
    }
}

#[test]
fn the_features_of_level_10_keep_their_state_hashes() {
    let plain = hash_of_workload(10, |_, _| {});
    let from_the_start = hash_of_workload(10, features_of_level_10);
    let after_an_upgrade = hash_of_workload(9, |group, step| match step {
        ..130 => features_of_level_9(group, step),
        130 => group.line("level 10"),
        _ => features_of_level_10(group, step),
    });
    let hashes = [plain, from_the_start, after_an_upgrade];
    let expected = [
        0x260c18922369cd5b4ce8137a3c428f11,
        0x4f90d69ee4a0d7faedf2f53e6ba9ee2c,
        0x493dbfa75af75929c072c7fe156e49e6,
    ];
    assert_eq!(hashes, expected, "{hashes:#x?}");
}
