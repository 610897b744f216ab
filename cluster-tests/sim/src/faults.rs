//! Injects one fault, and ends it after its duration.

use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{OptionFuture, join_all};
use tokio::time::sleep;

use crate::clients::Order;
use crate::cluster::{CLIENTS, DISK_RESERVE_BYTES, Node};
use crate::plan::{Action, Fault, Moment, Step};
use crate::run::Run;
use crate::world::disk::Trap;
use crate::world::network::{self, Loss, Partition};
use crate::world::process::End;
use crate::world::{self, clock, fired, note, one_in, pick, random, random_ms};
use crate::{checks, moments};

type Directions = Vec<(IpAddr, IpAddr)>;

pub(crate) async fn inject(run: &Run, fault: Fault, step: &Step) {
    let cluster = &run.cluster;
    let _allowed = cluster.faults.read().await;
    cluster.active_faults.update(|count| count + 1);
    let time = Duration::from_millis(step.for_ms);
    let name = Action::Fault(fault).name();
    if let Some(order) = client_order(fault, time) {
        let clients = run.clients.order(order);
        if !clients.is_empty() {
            note(format!("{name}: {}", clients.join(", ")));
            // The client counts a second connection when it opens one.
            if order != Order::ConnectAgain {
                fired(&name);
            }
        }
        sleep(time).await;
    } else {
        let is_of_disk = matches!(
            fault,
            Fault::CrashAtDiskCall
                | Fault::CrashDuringStart
                | Fault::DiskError
                | Fault::FullDisk
                | Fault::SlowDisk
                | Fault::HungDisk
        );
        let nodes = if is_of_disk {
            cluster.members()
        } else {
            cluster.nodes()
        };
        let nodes = run.choose(step.who, nodes).await;
        if !nodes.is_empty() {
            let names: Vec<_> = nodes.iter().map(|node| node.name.as_str()).collect();
            note(format!(
                "{name} for {:.1} s: {}",
                time.as_secs_f64(),
                names.join(", ")
            ));
            if takes_effect(run, fault, &nodes) {
                fired(&name);
            }
            let failover = async {
                if let [node] = &nodes[..]
                    && Fault::NEED_FAILOVER.contains(&fault)
                {
                    checks::majority::watch(run, node, time).await;
                }
            };
            tokio::join!(of_nodes(run, fault, &nodes, time), failover);
        }
    }
    cluster.active_faults.update(|count| count - 1);
    cluster.last_fault.set(clock::now());
}

/// Whether a fault has an effect at once. A disk counts its traps when they trigger.
fn takes_effect(run: &Run, fault: Fault, nodes: &[Rc<Node>]) -> bool {
    let runs = nodes.iter().any(|node| node.process().is_some());
    match fault {
        Fault::CrashAtDiskCall | Fault::DiskError => false,
        Fault::Partition
        | Fault::OneWayPartition
        | Fault::BrokenLink
        | Fault::RandomPartition
        | Fault::FlappingPartition
        | Fault::Delay => runs && run.cluster.running().len() > 1,
        _ => runs,
    }
}

fn client_order(fault: Fault, time: Duration) -> Option<Order> {
    match fault {
        Fault::SlowReader => Some(Order::StopReading(time)),
        Fault::ReconnectStorm => Some(Order::Reconnect(time)),
        Fault::DuplicateConnection => Some(Order::ConnectAgain),
        Fault::ClientVanishes => Some(Order::Vanish),
        _ => None,
    }
}

async fn of_nodes(run: &Run, fault: Fault, nodes: &[Rc<Node>], time: Duration) {
    let chosen: Vec<_> = nodes.iter().map(|node| node.host.get()).collect();
    let all = run.cluster.hosts();
    // If all nodes are chosen, each is cut off from every other one.
    let mut outgoing = pairs(&chosen, &all);
    outgoing.retain(|(_, to)| chosen.len() == all.len() || !chosen.contains(to));
    let incoming: Directions = outgoing.iter().map(|(from, to)| (*to, *from)).collect();
    let both = [outgoing.clone(), incoming.clone()].concat();
    match fault {
        Fault::Partition => {
            let _partition = Partition::new(both);
            let side = match chosen.len() == all.len() {
                true => 1,
                false => nodes.iter().filter(|node| node.is_member()).count(),
            };
            let watch = |node| checks::minority::watch_isolated(run, node, side, time);
            join_all(nodes.iter().map(|node| watch(node))).await;
        }
        Fault::OneWayPartition => block(if one_in(2) { outgoing } else { incoming }, time).await,
        Fault::BrokenLink => break_link(run, &nodes[0], time).await,
        Fault::RandomPartition => {
            block(
                pairs(&all, &all)
                    .into_iter()
                    .filter(|_| one_in(3))
                    .collect(),
                time,
            )
            .await;
        }
        Fault::FlappingPartition => {
            let (end, period_ms) = (clock::now() + time, random(100..2_000));
            while clock::now() < end {
                block(both.clone(), random_ms(1..period_ms)).await;
                sleep(random_ms(1..period_ms)).await;
            }
        }
        Fault::Delay => {
            let (delay, usual) = (random_ms(30..301), run.cluster.setup.latency_ms);
            change_links(&outgoing, move |sim, a, b| {
                sim.set_link_latency(a, b, delay)
            });
            sleep(time).await;
            change_links(&outgoing, move |sim, a, b| {
                sim.set_link_latency(a, b, Duration::ZERO);
                sim.set_link_max_message_latency(a, b, Duration::from_millis(usual));
            });
        }
        Fault::HalfOpen => {
            let mut directions =
                [both, pairs(&chosen, &[CLIENTS]), pairs(&[CLIENTS], &chosen)].concat();
            directions.retain(|_| one_in(2));
            change_links(&directions, |sim, from, to| sim.partition_oneway(from, to));
            sleep(time.min(Duration::from_secs(2))).await;
            change_links(&directions, |sim, from, to| sim.repair_oneway(from, to));
        }
        Fault::SilenceUntilDetach => silence_until_detach(nodes, outgoing).await,
        _ => drop(join_all(nodes.iter().map(|node| of_node(fault, node, time))).await),
    }
}

async fn break_link(run: &Run, node: &Rc<Node>, time: Duration) {
    let mut others = run.cluster.nodes();
    others.retain(|other| other.name != node.name);
    let Some(other) = pick(&others) else {
        return;
    };
    let [from, to] = if one_in(2) {
        [node, &other]
    } else {
        [&other, node]
    };
    let mut directions = vec![(from.host.get(), to.host.get())];
    if one_in(2) {
        directions.push((to.host.get(), from.host.get()));
    }
    let is_narrow = one_in(3);
    let lost = if is_narrow { "large" } else { "all" };
    note(format!(
        "the link loses {lost} packets in these directions: {directions:?}"
    ));
    let is_checked = checks::links::applies(run, node, time).await;
    let watch = is_checked.then(|| checks::links::watch(run, [from, to], is_narrow));
    let broken = async {
        let loss = if is_narrow { Loss::Large } else { Loss::All };
        let _partition = Partition::losing(loss, directions);
        sleep(time).await;
    };
    tokio::join!(broken, OptionFuture::from(watch));
}

/// The batches of these nodes then reach the leader just before or after their detach.
async fn silence_until_detach(nodes: &[Rc<Node>], outgoing: Directions) {
    let pauses = one_in(2);
    let _partition = (!pauses).then(|| Partition::new(outgoing));
    let paused = Vec::from_iter(
        nodes
            .iter()
            .filter(|_| pauses)
            .filter_map(|it| it.process()),
    );
    paused.iter().for_each(|process| process.pause());
    moments::next(Moment::Detach).await;
    paused.iter().for_each(|process| process.wake());
}

fn pairs(sources: &[IpAddr], targets: &[IpAddr]) -> Directions {
    let all = sources
        .iter()
        .flat_map(|from| targets.iter().map(|to| (*from, *to)));
    all.filter(|(from, to)| from != to).collect()
}

async fn block(directions: Directions, time: Duration) {
    let _partition = Partition::new(directions);
    sleep(time).await;
}

fn change_links(
    directions: &Directions,
    change: impl Fn(&mut turmoil::Sim<'_>, IpAddr, IpAddr) + 'static,
) {
    let mut directions = directions.clone();
    directions.retain(|(from, to)| network::has_host(*from) && network::has_host(*to));
    world::command(move |sim| {
        directions
            .into_iter()
            .for_each(|(from, to)| change(sim, from, to))
    });
}

async fn of_node(fault: Fault, node: &Rc<Node>, time: Duration) {
    let crash = || {
        if one_in(3) {
            End::Killed
        } else {
            End::PowerLost
        }
    };
    match fault {
        Fault::Kill | Fault::PowerLoss => {
            let _hold = node.hold();
            node.end(if fault == Fault::Kill {
                End::Killed
            } else {
                End::PowerLost
            });
            sleep(time).await;
        }
        Fault::CrashDuringStart => {
            node.start_trap
                .replace(Some((random(0..60), Trap::End(crash()))));
            node.end(crash());
            sleep(time.max(Duration::from_millis(500))).await;
            node.start_trap.take();
            node.disk().iter().for_each(|disk| disk.disarm());
        }
        Fault::CrashAtDiskCall => of_disk(fault, node, time, Trap::End(crash())).await,
        Fault::Pause | Fault::ClockJump | Fault::ClockDrift => of_clock(fault, node, time).await,
        _ => of_disk(fault, node, time, Trap::Error).await,
    }
}

async fn of_disk(fault: Fault, node: &Node, time: Duration, trap: Trap) {
    let Some(disk) = node.disk() else {
        return;
    };
    match fault {
        Fault::FullDisk => {
            let free = [0, 4_000, DISK_RESERVE_BYTES / 3, DISK_RESERVE_BYTES * 2 / 3];
            disk.leave_free(pick(&free));
            sleep(time).await;
            disk.leave_free(None);
        }
        Fault::SlowDisk => {
            disk.slowness.set(random_ms(50..1_000));
            sleep(time).await;
            disk.slowness.take();
        }
        Fault::HungDisk => {
            disk.hangs.update(|count| count + 1);
            sleep(time).await;
            disk.hangs.update(|count| count - 1);
        }
        Fault::CrashAtDiskCall | Fault::DiskError => {
            // The number of calls in this time is unknown, so the trap is set at a random moment.
            sleep(random_ms(0..time.as_millis() as u64 / 2 + 1)).await;
            disk.arm(random(0..40), trap);
            sleep(time / 2).await;
            disk.disarm();
        }
        _ => unimplemented!("the fault {fault:?}"),
    }
}

async fn of_clock(fault: Fault, node: &Node, time: Duration) {
    let Some(process) = node.process() else {
        return;
    };
    match fault {
        Fault::Pause => {
            process.pause();
            sleep(time).await;
            process.wake();
        }
        Fault::ClockJump if one_in(2) => process.jump_clock(time),
        Fault::ClockJump => {
            process
                .wall_offset_ms
                .set(random(0..7_200_000) as i64 - 3_600_000);
            sleep(time).await;
            process.wall_offset_ms.take();
        }
        _ => {
            let (end, gain) = (clock::now() + time, random_ms(1..100));
            while clock::now() < end {
                process.jump_clock(gain);
                sleep(Duration::from_millis(100)).await;
            }
        }
    }
}
