//! Runs random requests, renewals, resumes, revocations and policy changes against a node.
//!
//! After each step, every client must have received exactly the events and the metadata that
//! `policy_model` allows. The header of `roomcast_types::fuzz` explains how to choose seeds.

use std::collections::{BTreeMap, BTreeSet};

use roomcast_types::fuzz::Mutator;

use super::authorizer::{Guarded, auth};
use super::client::{Client, merged, room_token};
use super::policy_model::{Attempt, Claims, EVENTS, Policy, ROOMS, one, rights};
use super::*;
use crate::Revocation;

const STEPS: usize = 250;

type Rooms = BTreeSet<&'static str>;

#[derive(Clone)]
struct Published {
    number: usize,
    rooms: Rooms,
    except: Rooms,
    /// `None` for the server.
    sender: Option<Value>,
}

#[derive(Default)]
struct User {
    /// `None` for the guest.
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
            (Some(name), Some(Claims { team, role })) => auth(
                name,
                json!({ "team": team, "role": role, "jti": self.token_id, "data": self.token_id }),
            ),
            _ => json!({}),
        }
    }

    fn by_policy(&self, policy: &Policy, room: &str, right: &str) -> bool {
        policy.allows(self.claims.as_ref(), room, right, None)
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
    users: [User; 4],
    log: Vec<Published>,
    step: usize,
    deliveries: usize,
}

impl World<'_> {
    async fn act(&mut self) {
        let (who, room, action) = (
            self.random.below(4),
            one(self.random, &ROOMS),
            self.random.below(40),
        );
        let (policy, user) = (&self.policy, &mut self.users[who]);
        match action {
            0 => self.change_policy().await,
            1 if user.claims.is_some() => self.revoke_login(who).await,
            2..=3 => self.revoke_room_token(who).await,
            4..=9 => self.publish(None).await,
            10..=24 if user.client.is_none() => self.connect(who).await,
            _ if user.client.is_none() => self.publish(None).await,
            10..=11 => user.go_away(),
            12..=13 if user.name.is_some() => {
                (user.claims, user.token_id) =
                    (Some(Claims::random(self.random)), self.step.to_string());
                let request = json!(["token", user.auth()["token"]]);
                assert_eq!(user.client().outcome(request).await, "ok");
                user.recheck(policy);
            }
            14..=16 => {
                let (id, rights) = (self.step.to_string(), rights(self.random));
                let name = user.name.as_deref().unwrap_or("guest");
                let token = room_token(name, 3600, &id, room, &rights.join(" "));
                let is_allowed = user.name.is_some();
                if request(user, json!(["join", room, { "token": token }]), is_allowed).await {
                    user.rooms.insert(room);
                    user.grants.insert(room, (id, rights));
                }
            }
            17..=22 => {
                let is_allowed = user.by_policy(policy, room, "join");
                if request(user, json!(["join", room]), is_allowed).await {
                    user.rooms.insert(room);
                }
            }
            23..=24 => {
                let is_allowed = !user.by_policy(policy, room, "joined");
                if request(user, json!(["leave", room]), is_allowed).await {
                    user.rooms.remove(room);
                    user.grants.remove(room);
                }
            }
            25..=28 => self.read(who, room).await,
            _ => self.publish(Some(who)).await,
        }
    }

    async fn connect(&mut self, who: usize) {
        let user = &mut self.users[who];
        user.claims = user.name.as_ref().map(|_| Claims::random(self.random));
        user.token_id = self.step.to_string();
        let resume = user.away.clone().map_or(json!({}), |(_, resume)| resume);
        user.client = Client::connect(&self.guarded, &merged(user.auth(), &resume))
            .await
            .ok();
        assert_eq!(
            user.client.is_some(),
            user.name.is_some() || self.policy.takes_guests()
        );
        if let Some(client) = &user.client {
            assert!(
                user.away.take().is_none_or(|(id, _)| id == client.id),
                "the resume failed"
            );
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
        self.guarded.set_policy(&self.policy.text());
        for user in self.users.iter_mut().filter(|user| user.client.is_some()) {
            match user.name.is_some() || self.policy.takes_guests() {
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
        assert_eq!(
            Client::connect(&self.guarded, &auth).await.err().unwrap(),
            "token_revoked"
        );
        *user = User {
            name,
            ..User::default()
        };
    }

    async fn revoke_room_token(&mut self, who: usize) {
        let user = &mut self.users[who];
        let Some((room, (id, _))) = user.grants.pop_first() else {
            return;
        };
        let token = room_token(user.name.as_ref().unwrap(), 3600, &id, room, "");
        self.guarded
            .io()
            .revoke(Revocation::of_token(id))
            .await
            .unwrap();
        user.expect_close().await;
        self.publish(None).await;
        self.connect(who).await;
        let join = json!(["join", room, { "token": token }]);
        assert_eq!(
            self.users[who].client().outcome(join).await,
            "token_revoked"
        );
    }

    async fn publish(&mut self, who: Option<usize>) {
        let random = &mut *self.random;
        let rooms: Rooms = (0..=random.below(2)).map(|_| one(random, &ROOMS)).collect();
        let except = Rooms::from_iter(random.one_in(5).then(|| one(random, &ROOMS)));
        let (name, is_large, number) = (one(random, &EVENTS), random.one_in(4), self.log.len());
        let text = "x".repeat(if is_large { 50 } else { 1 });
        let mut sender = None;
        if let Some(user) = who.map(|who| &mut self.users[who]) {
            let attempt = Attempt {
                name,
                is_large,
                has_except: !except.is_empty(),
            };
            let is_allowed = rooms.iter().all(|room| {
                user.by_token(room, "publish") && !attempt.has_except
                    || self
                        .policy
                        .allows(user.claims.as_ref(), room, "publish", Some(attempt))
            });
            let target = json!({ "rooms": rooms, "except": except });
            if !request(
                user,
                json!(["publish", target, name, number, text]),
                is_allowed,
            )
            .await
            {
                return;
            }
            let data = user.name.as_ref().map(|_| user.token_id.clone());
            sender = Some(json!({ "id": user.client().id, "identity": user.name, "data": data }));
        } else {
            let to = self.guarded.io().to(Vec::from_iter(rooms.clone()));
            to.except(Vec::from_iter(except.clone()))
                .emit(name, (number, text))
                .await
                .unwrap();
        }
        let event = Published {
            number,
            rooms,
            except,
            sender,
        };
        for user in &mut self.users {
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
        for event in self.log.iter().filter(|event| event.rooms.contains(room)) {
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
            let events = events.iter().filter(|event| event[0] != "left");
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
    let outcome = user.client().outcome(request.clone()).await;
    let expected: &[&str] = if is_allowed {
        &["ok"]
    } else {
        &["forbidden", "too_large"]
    };
    assert!(expected.contains(&&*outcome), "{request}: {outcome}");
    is_allowed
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
            let names = [Some("ada"), Some("bob"), Some("eve"), None];
            let mut world = World {
                guarded: Guarded::with_policy(&policy.text()).await,
                users: names.map(|name| User {
                    name: name.map(str::to_owned),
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
