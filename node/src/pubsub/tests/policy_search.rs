//! Runs random requests, renewals, resumes, revocations and policy changes against a node.
//! The clients use two namespaces, and some of their requests are concurrent.
//!
//! After each step, every client must have received exactly the events and the metadata that
//! `policy_model` allows. The header of `roomcast_types::fuzz` explains how to choose seeds.

use std::collections::{BTreeMap, BTreeSet};

use roomcast_types::fuzz::Mutator;

use super::authorizer::{Guarded, auth, token};
use super::client::{Client, merged};
use super::policy_model::{Attempt, Claims, EVENTS, NAMESPACES, Policy, ROOMS, one, rights};
use super::*;
use crate::Revocation;

const STEPS: usize = 250;
const USERS: usize = 6;
/// No client joins this room, because the delivery of volatile events is not guaranteed.
const EMPTY_ROOM: &str = "t:red:empty";

type Rooms = BTreeSet<&'static str>;

#[derive(Clone)]
struct Published {
    namespace: &'static str,
    number: usize,
    rooms: Rooms,
    except: Rooms,
    /// `None` for the server.
    sender: Option<Value>,
}

#[derive(Default)]
struct User {
    namespace: &'static str,
    /// `None` for a guest.
    name: Option<String>,
    claims: Option<Claims>,
    token_id: String,
    client: Option<Client>,
    /// The ID and the resume data of a session that is away.
    away: Option<(String, Value)>,
    rooms: Rooms,
    /// The ID and the rights of each room's token.
    grants: BTreeMap<&'static str, (String, Vec<&'static str>)>,
    /// The events since the last check, each reduced to the rooms that the session was in.
    pending: Vec<Published>,
}

impl User {
    fn client(&mut self) -> &mut Client {
        self.client.as_mut().expect("the user is connected")
    }

    fn auth(&self) -> Value {
        match (&self.name, &self.claims) {
            (Some(name), Some(Claims { team, role, orgs })) => auth(
                name,
                json!({
                    "team": team, "role": role, "org": orgs, "rooms": { "own": "join" },
                    "jti": self.token_id, "data": self.token_id,
                }),
            ),
            _ => json!({}),
        }
    }

    fn room_token(&self, id: &str, namespace: &str, room: &str, allow: &str) -> String {
        let grant = json!({ "namespace": namespace, "room": room, "allow": allow });
        let name = self.name.as_deref().unwrap_or("guest");
        token(name, 3600, json!({ "jti": id, "room_grant": grant }))
    }

    /// Returns the `auth` of a random token, and whether the policy admits it. The user keeps the
    /// previous token otherwise.
    fn next_token(&mut self, random: &mut Mutator, policy: &Policy, id: usize) -> (Value, bool) {
        let previous = (self.claims.take(), self.token_id.clone());
        self.claims = self.name.as_ref().map(|_| Claims::random(random));
        self.token_id = id.to_string();
        let (auth, is_admitted) = (self.auth(), self.is_admitted(policy));
        if !is_admitted {
            (self.claims, self.token_id) = previous;
        }
        (auth, is_admitted)
    }

    fn is_admitted(&self, policy: &Policy) -> bool {
        policy.admits(self.namespace, self.claims.as_ref())
    }

    fn may_publish(&self, policy: &Policy, room: &str, attempt: Attempt) -> bool {
        let section = policy.of(self.namespace);
        let is_granted =
            self.by_token(room, "publish") || attempt.is_volatile && self.by_token(room, "signal");
        let fits = |claims| section.lets_token_publish(claims, room, attempt);
        is_granted && !attempt.has_except && self.claims.as_ref().is_some_and(fits)
            || section.allows(self.claims.as_ref(), room, "publish", Some(attempt))
    }

    async fn join(&mut self, policy: &Policy, room: &'static str) {
        let is_allowed = self.by_policy(policy, room, "join");
        if request(self, json!(["join", room]), is_allowed).await {
            self.rooms.insert(room);
        }
    }

    fn by_policy(&self, policy: &Policy, room: &str, right: &str) -> bool {
        policy
            .of(self.namespace)
            .allows(self.claims.as_ref(), room, right, None)
    }

    fn by_token(&self, room: &str, right: &str) -> bool {
        self.grants
            .get(room)
            .is_some_and(|(_, rights)| right == "join" || rights.contains(&right))
    }

    fn may(&self, policy: &Policy, room: &str, right: &str) -> bool {
        self.by_policy(policy, room, right) || self.by_token(room, right)
    }

    /// A lost membership is erased, together with its undelivered events.
    fn recheck(&mut self, policy: &Policy) {
        let kept = self
            .rooms
            .iter()
            .copied()
            .filter(|room| self.may(policy, room, "join"));
        let mut rooms: Rooms = kept.collect();
        for event in &mut self.pending {
            (event.rooms, event.except) = (&event.rooms & &rooms, &event.except & &rooms);
        }
        rooms.extend(
            ROOMS
                .into_iter()
                .filter(|room| self.by_policy(policy, room, "joined")),
        );
        self.rooms = rooms;
    }

    fn meta(&self, policy: &Policy, event: &Published, rooms: &Rooms) -> Value {
        let origin = if event.sender.is_some() {
            "client"
        } else {
            "server"
        };
        let is_shown = rooms.iter().any(|room| self.may(policy, room, "sender"));
        json!([
            event.number,
            rooms,
            origin,
            event.sender.as_ref().filter(|_| is_shown)
        ])
    }

    fn go_away(&mut self) {
        if let Some(client) = self.client.take() {
            self.away = Some((client.id, client.resume));
        }
    }

    async fn expect_close(&mut self) {
        if let Some(client) = &mut self.client {
            client.wire.closed().await;
        }
        self.go_away();
    }
}

fn seen(number: &Value, meta: &Value) -> Value {
    json!([number, meta["rooms"], meta["origin"], meta["sender"]])
}

struct World<'a> {
    random: &'a mut Mutator,
    guarded: Guarded,
    policy: Policy,
    users: [User; USERS],
    log: Vec<Published>,
    step: usize,
    deliveries: usize,
}

impl World<'_> {
    async fn act(&mut self) {
        let (who, room, action) = (
            self.random.below(USERS),
            one(self.random, &ROOMS),
            self.random.below(42),
        );
        let (policy, user) = (&self.policy, &mut self.users[who]);
        match action {
            0 => self.change_policy().await,
            1 if user.claims.is_some() => self.revoke_login(who).await,
            2..=3 => self.revoke_room_token(who).await,
            4..=9 => self.emit(who).await,
            10..=24 if user.client.is_none() => self.connect(who).await,
            _ if user.client.is_none() => self.emit(who).await,
            10..=11 => user.go_away(),
            12..=13 if user.name.is_some() => {
                let (auth, is_admitted) = user.next_token(self.random, policy, self.step);
                let renewal = json!(["token", auth["token"]]);
                user.recheck(policy);
                if action == 12 {
                    request(user, renewal, is_admitted).await;
                } else {
                    // The new token decides a join that does not wait for the renewal.
                    user.client().send("", &renewal).await;
                    user.join(policy, room).await;
                }
            }
            14..=16 => {
                let (id, rights) = (self.step.to_string(), rights(self.random));
                let namespace = match action {
                    14 => one(self.random, &NAMESPACES),
                    _ => user.namespace,
                };
                let token = user.room_token(&id, namespace, room, &rights.join(" "));
                let is_allowed = user.name.is_some() && namespace == user.namespace;
                if request(user, json!(["join", room, { "token": token }]), is_allowed).await {
                    user.rooms.insert(room);
                    user.grants.insert(room, (id, rights));
                }
            }
            17..=22 => user.join(policy, room).await,
            23..=24 => {
                let is_allowed = !user.by_policy(policy, room, "joined");
                if request(user, json!(["leave", room]), is_allowed).await {
                    user.rooms.remove(room);
                    user.grants.remove(room);
                }
            }
            25..=28 => self.read(who, room).await,
            29..=31 => self.publish_volatile(who).await,
            32..=36 => self.publish(0..USERS).await,
            _ => self.publish(who..who + 1).await,
        }
    }

    async fn connect(&mut self, who: usize) {
        let user = &mut self.users[who];
        let (auth, is_admitted) = user.next_token(self.random, &self.policy, self.step);
        let mut resume = user.away.clone().map_or(json!({}), |(_, resume)| resume);
        let mut named = Vec::from_iter((0..self.random.below(4)).map(|_| one(self.random, &ROOMS)));
        resume["roomcast:join"] = json!(named);
        named.retain(|room| user.away.is_none() && user.by_policy(&self.policy, room, "join"));
        user.client = Client::connect_to(&self.guarded, user.namespace, &merged(auth, &resume))
            .await
            .ok();
        assert_eq!(user.client.is_some(), is_admitted);
        if let Some(client) = &user.client {
            assert!(
                user.away.take().is_none_or(|(id, _)| id == client.id),
                "the resume failed"
            );
            user.rooms.extend(named);
            user.recheck(&self.policy);
        }
    }

    async fn change_policy(&mut self) {
        self.policy = Policy::random(self.random);
        // A connection that the node still counts as open would lose its rooms now.
        let connected = self
            .users
            .iter()
            .filter(|user| user.client.is_some())
            .count() as u64;
        self.guarded
            .node
            .until("disconnects", |node| node.connected() == connected)
            .await;
        self.guarded.set_policy(&self.policy.text()).await;
        for user in self.users.iter_mut().filter(|user| user.client.is_some()) {
            match user.is_admitted(&self.policy) {
                true => user.recheck(&self.policy),
                false => user.expect_close().await,
            }
        }
    }

    async fn revoke_login(&mut self, who: usize) {
        let user = &mut self.users[who];
        let (revocation, name) = match self.random.one_in(2) {
            true => (Revocation::of_token(&user.token_id), user.name.clone()),
            false => (
                Revocation::of_identity(user.name.as_ref().unwrap()),
                Some(format!("new{}", self.step)),
            ),
        };
        self.guarded.io().revoke(revocation).await.unwrap();
        user.expect_close().await;
        let auth = merged(user.auth(), &user.away.as_ref().unwrap().1);
        let code = match user.is_admitted(&self.policy) {
            true => "token_revoked",
            false => "forbidden",
        };
        let rejected = Client::connect_to(&self.guarded, user.namespace, &auth).await;
        assert_eq!(rejected.err().unwrap(), code);
        *user = User {
            namespace: user.namespace,
            name,
            ..User::default()
        };
    }

    async fn revoke_room_token(&mut self, who: usize) {
        let user = &mut self.users[who];
        let Some((room, (id, _))) = user.grants.pop_first() else {
            return;
        };
        let token = user.room_token(&id, user.namespace, room, "");
        self.guarded
            .io()
            .revoke(Revocation::of_token(id))
            .await
            .unwrap();
        user.expect_close().await;
        self.emit(who).await;
        self.connect(who).await;
        let join = json!(["join", room, { "token": token }]);
        if let Some(client) = &mut self.users[who].client {
            assert_eq!(client.outcome(join).await, "token_revoked");
        }
    }

    fn random_event(&mut self, who: usize) -> Published {
        let random = &mut *self.random;
        Published {
            namespace: self.users[who].namespace,
            number: self.step * USERS + who,
            rooms: (0..=random.below(2)).map(|_| one(random, &ROOMS)).collect(),
            except: Rooms::from_iter(random.one_in(5).then(|| one(random, &ROOMS))),
            sender: None,
        }
    }

    /// The server publishes in a user's namespace.
    async fn emit(&mut self, who: usize) {
        let event = self.random_event(who);
        let to = self
            .guarded
            .io_of(event.namespace)
            .to(Vec::from_iter(event.rooms.clone()));
        to.except(Vec::from_iter(event.except.clone()))
            .emit("note", (event.number, "x"))
            .await
            .unwrap();
        self.record(event);
    }

    /// These users publish concurrently. The acknowledged offsets give the order of the events.
    async fn publish(&mut self, users: std::ops::Range<usize>) {
        let mut sent = Vec::new();
        for who in users {
            let mut event = self.random_event(who);
            let user = &mut self.users[who];
            if user.client.is_none() {
                continue;
            }
            let attempt = Attempt {
                name: one(self.random, &EVENTS),
                is_large: self.random.one_in(4),
                has_except: !event.except.is_empty(),
                is_volatile: false,
            };
            let is_allowed = event
                .rooms
                .iter()
                .all(|room| user.may_publish(&self.policy, room, attempt));
            let text = "x".repeat(if attempt.is_large { 50 } else { 1 });
            let target = json!({ "rooms": event.rooms, "except": event.except });
            let publish = json!(["publish", target, attempt.name, event.number, text]);
            user.client().send("1", &publish).await;
            let data = user.name.as_ref().map(|_| user.token_id.clone());
            event.sender =
                Some(json!({ "id": user.client().id, "identity": user.name, "data": data }));
            sent.push((who, event, publish, is_allowed));
        }
        let mut accepted = Vec::new();
        for (who, event, publish, is_allowed) in sent {
            let ack = self.users[who].client().ack().await;
            check_ack(&publish, &ack, is_allowed);
            if is_allowed {
                let offset: Offset = ack["offset"].as_str().unwrap().parse().unwrap();
                accepted.push((offset, event));
            }
        }
        accepted.sort_by_key(|(offset, _)| (offset.index, offset.op));
        for (_, event) in accepted {
            self.record(event);
        }
    }

    async fn publish_volatile(&mut self, who: usize) {
        let attempt = Attempt {
            name: one(self.random, &EVENTS),
            is_large: false,
            has_except: false,
            is_volatile: true,
        };
        let user = &mut self.users[who];
        let is_allowed = user.may_publish(&self.policy, EMPTY_ROOM, attempt);
        let target = json!({ "rooms": EMPTY_ROOM, "volatile": true });
        request(user, json!(["publish", target, attempt.name]), is_allowed).await;
    }

    fn record(&mut self, event: Published) {
        let users = self.users.iter_mut();
        for user in users.filter(|user| user.namespace == event.namespace) {
            let (rooms, except) = (&event.rooms & &user.rooms, &event.except & &user.rooms);
            user.pending.push(Published {
                rooms,
                except,
                ..event.clone()
            });
        }
        self.log.push(event);
    }

    async fn read(&mut self, who: usize, room: &'static str) {
        let (policy, user) = (&self.policy, &mut self.users[who]);
        let is_allowed = user.may(policy, room, "members");
        request(user, json!(["members", room]), is_allowed).await;
        let page = user.client().ask(json!(["history", room])).await;
        assert_eq!(page["ok"], user.may(policy, room, "history"));
        let Some(entries) = page["events"].as_array() else {
            return;
        };
        let mut entries = entries
            .iter()
            .map(|entry| seen(&entry["args"][0], entry))
            .peekable();
        let known = &user.rooms | &Rooms::from([room]);
        let log = self.log.iter().filter(|it| it.namespace == user.namespace);
        for event in log.filter(|event| event.rooms.contains(room)) {
            let is_read = entries
                .next_if_eq(&user.meta(policy, event, &(&event.rooms & &known)))
                .is_some();
            let is_own = event
                .sender
                .as_ref()
                .is_some_and(|sender| sender["identity"] == json!(user.name));
            if event.except.is_empty() || is_own {
                assert!(is_read, "event {} is missing in {page}", event.number);
            } else if !event.except.is_disjoint(&user.rooms) {
                assert!(!is_read, "event {} excludes the reader", event.number);
            }
        }
        assert_eq!(entries.next(), None);
    }

    async fn check_deliveries(&mut self) {
        for user in self.users.iter_mut().filter(|user| user.client.is_some()) {
            let mut pending = std::mem::take(&mut user.pending);
            pending.retain(|event| !event.rooms.is_empty() && event.except.is_empty());
            let events = user.client().events().await;
            let events = events
                .iter()
                .filter(|event| EVENTS.iter().any(|name| event[0] == *name));
            assert_eq!(
                Vec::from_iter(events.map(|event| seen(&event[1], &event[3]))),
                Vec::from_iter(pending.iter().map(|event| user.meta(
                    &self.policy,
                    event,
                    &event.rooms
                ))),
                "step {}, {:?}\n{}",
                self.step,
                user.claims,
                self.policy.text()
            );
            self.deliveries += pending.len();
        }
    }
}

/// Sends a request, and checks that the node decides as the model does.
async fn request(user: &mut User, request: Value, is_allowed: bool) -> bool {
    let ack = user.client().ask(request.clone()).await;
    check_ack(&request, &ack, is_allowed);
    is_allowed
}

fn check_ack(request: &Value, ack: &Value, is_allowed: bool) {
    let outcome = ack["error"]["code"].as_str().unwrap_or("ok");
    let expected: &[&str] = if is_allowed {
        &["ok"]
    } else {
        &["forbidden", "too_large"]
    };
    assert!(expected.contains(&outcome), "{request}: {outcome}");
}

#[test]
fn fuzz_clients_get_exactly_what_the_policy_model_allows() {
    let mut deliveries = 0;
    roomcast_types::fuzz::run(8, |random| {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        runtime.unwrap().block_on(async {
            let policy = Policy::random(random);
            let names = ["ada", "bob", "eve", "joe", "kim"];
            let first = random.below(NAMESPACES.len());
            let mut world = World {
                guarded: Guarded::with_policy(&policy.text()).await,
                users: std::array::from_fn(|who| User {
                    namespace: NAMESPACES[(first + who % 2) % NAMESPACES.len()],
                    name: names.get(who).copied().map(str::to_owned),
                    ..User::default()
                }),
                random,
                policy,
                log: Vec::new(),
                step: 0,
                deliveries: 0,
            };
            while world.step < STEPS {
                world.act().await;
                world.check_deliveries().await;
                world.step += 1;
            }
            deliveries += world.deliveries;
            world.guarded.end().await;
        });
        true
    });
    println!("{deliveries} deliveries");
    assert!(deliveries > 0);
}
