//! Socket.IO clients that publish, join and leave, and record what they see.
//!
//! - `abandoned`: the connections that a client has given up.
//! - `book`: the record of one namespace.
//! - `client`: one client's connections.
//! - `jumps`: the numbers by which offsets name entries.
//! - `link`: the transports.
//! - `phone`: a client that resumes by joining with `after`.
//! - `session`: one client's requests, and the checks of what it receives.

mod abandoned;
pub(crate) mod book;
mod client;
pub(crate) mod jumps;
pub(crate) mod link;
mod phone;
mod session;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use roomcast_testkit::wire::Packet;
use tokio::sync::Notify;

use self::book::Book;
pub(crate) use self::client::SILENCE_MAX;
use crate::api;
use crate::backend::RETENTION_COUNT;
use crate::run::Run;
use crate::world::{clock, fired, note, one_in, pick};

/// Every client is in the first room, and joins and leaves the others.
pub(crate) const ROOMS: [&str; 3] = ["all", "a", "b"];
const NAMESPACES_MAX: usize = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    StopReading(Duration),
    /// Drops the connection repeatedly for this time.
    Reconnect(Duration),
    /// Resumes on a new connection, and leaves the old one open. An attempt that it has abandoned
    /// in between may reach a node later.
    ConnectAgain,
    /// Reconnects once, and publishes one more event.
    Probe,
    /// Stops responding permanently.
    Vanish,
}

/// What the clients are to do.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    #[default]
    Busy,
    /// Publish one last event, and finish all requests.
    Finishing,
    /// Disconnect permanently.
    Leaving,
}

/// What others can see of a client.
#[derive(Debug, Default)]
pub(crate) struct Seat {
    pub(crate) name: String,
    /// The index of the client's book.
    pub(crate) book: usize,
    /// The socket ID, while the client is connected, is in its room and awaits no response.
    pub(crate) idle_as: RefCell<Option<String>>,
    pub(crate) has_vanished: Cell<bool>,
    pub(crate) last_error: RefCell<String>,
    orders: RefCell<VecDeque<Order>>,
}

#[derive(Default)]
pub(crate) struct Clients {
    pub(crate) start: Notify,
    pub(crate) phase: Cell<Phase>,
    pub(crate) books: RefCell<Vec<Book>>,
    pub(crate) seats: RefCell<Vec<Rc<Seat>>>,
    /// The nodes that are cut off from a majority, and since when.
    pub(crate) isolated: RefCell<BTreeMap<IpAddr, Duration>>,
    /// The Raft group of each book.
    groups: RefCell<Vec<usize>>,
    /// The number of restores.
    pub(crate) era: Cell<u32>,
    idle_until: Cell<Duration>,
}

impl Clients {
    /// Gives an order to some clients, and returns their names.
    pub(crate) fn order(&self, order: Order) -> Vec<String> {
        let mut seats = self.seats.borrow().clone();
        seats.retain(|seat| !seat.has_vanished.get());
        match order {
            Order::Reconnect(_) | Order::Probe => {}
            Order::Vanish if seats.len() <= 2 => seats.clear(),
            Order::Vanish => seats = pick(&seats).into_iter().collect(),
            _ => seats.retain(|_| one_in(2)),
        }
        for seat in &seats {
            seat.has_vanished.set(order == Order::Vanish);
            seat.orders.borrow_mut().push_back(order);
            seat.idle_as.take();
        }
        seats.iter().map(|seat| seat.name.clone()).collect()
    }

    /// Suspends all requests for this time.
    pub(crate) async fn idle(&self, time: Duration) {
        note(format!("the clients are idle for {} s", time.as_secs()));
        fired("idle period");
        self.idle_until.set(clock::now() + time);
        tokio::time::sleep(time).await;
    }

    pub(crate) fn are_idle(&self) -> bool {
        // Only the backend may exceed the size limit.
        let is_near_limit = |book: &Book| book.next_seq() as usize > RETENTION_COUNT * 3 / 4;
        clock::now() < self.idle_until.get()
            || crate::world::plan().setup.has_size_limit
                && self.phase.get() == Phase::Busy
                && self.books.borrow().iter().any(is_near_limit)
    }

    pub(crate) fn namespaces(&self) -> Vec<String> {
        let books = self.books.borrow();
        books.iter().map(|book| book.namespace.clone()).collect()
    }

    /// The number of events that the clients have tried to publish.
    pub(crate) fn event_count(&self) -> usize {
        let books = self.books.borrow();
        books.iter().map(|book| book.next_seq() as usize).sum()
    }

    pub(crate) fn group_of(&self, book: usize) -> usize {
        self.groups.borrow()[book]
    }

    /// The newest entry of each group that holds an acknowledged event.
    pub(crate) fn newest_acknowledged(&self) -> Vec<u64> {
        let mut newest = vec![0; crate::world::plan().setup.groups as usize];
        for (book, group) in self.books.borrow().iter().zip(&*self.groups.borrow()) {
            newest[*group] = book.newest_acknowledged.max(newest[*group]);
        }
        newest
    }

    /// Records a restore, with the last entry of each group in the backup. After `recover`, only
    /// the entries up to `applied` are certain.
    pub(crate) fn restored(&self, last_entries: &[u64], applied: Option<&[u64]>) {
        self.era.update(|era| era + 1);
        for (book, group) in self
            .books
            .borrow_mut()
            .iter_mut()
            .zip(&*self.groups.borrow())
        {
            let of_group = |entries: &[u64]| entries.get(*group).copied().unwrap_or_default();
            book.restored(of_group(last_entries), applied.map(of_group));
        }
    }

    /// Chooses namespaces in different groups, if the cluster has several.
    pub(crate) async fn choose_namespaces(&self, run: &Run) {
        let (node, groups) = (&run.cluster.nodes()[0], run.cluster.setup.groups as usize);
        for number in 0.. {
            let namespace = format!("/n{number}");
            let status = api::get(node, &format!("/v1/status?namespace={namespace}")).await;
            let group = status.expect("a ready node responds")["namespace"]["group"].as_u64();
            let group = group.expect("a ready node knows the group") as usize;
            if !self.groups.borrow().contains(&group) {
                self.groups.borrow_mut().push(group);
                self.books.borrow_mut().push(Book::new(namespace));
            }
            if self.groups.borrow().len() == groups.min(NAMESPACES_MAX) {
                return;
            }
        }
    }
}

/// Whether a packet is the notice that says why the node ends the connection.
pub(crate) fn is_parting_notice(packet: &Packet) -> bool {
    matches!(
        packet.text("/0"),
        Some("roomcast:disconnect" | "roomcast:reconnect")
    )
}

/// Starts the clients after the cluster has become ready.
pub(crate) async fn run_all(run: &'static Run) {
    let clients = &run.clients;
    clients.start.notified().await;
    for book in 0..clients.namespaces().len() {
        tokio::task::spawn_local(phone::run(run, book));
    }
    for number in 0..run.cluster.setup.clients {
        let name = format!("client {}", number + 1);
        let book = number % clients.books.borrow().len();
        let seat = Rc::new(Seat {
            name,
            book,
            ..Seat::default()
        });
        clients.seats.borrow_mut().push(Rc::clone(&seat));
        tokio::task::spawn_local(client::run(run, seat));
    }
}
