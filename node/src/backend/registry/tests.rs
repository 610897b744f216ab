use std::collections::BTreeMap;

use roomcast_proto::api::{Hello, Registration};
use roomcast_types::ids::Entropy;

use super::*;
use crate::backend::assignment::tests::document;
use crate::config::{LiveDocument, Mode};

const SOCKET: SocketId = SocketId([7; 16]);

/// A registry in which any backend may serve any namespace.
fn open_registry() -> Registry {
    let live = LiveDocument::fixed(document(Mode::Development, ""));
    Registry::new(Assignments::following(live))
}

/// The last word of `id` is the name of the backend's token.
fn backend(id: &str, namespaces: &[&str]) -> Arc<Backend> {
    let registration = |name: &&str| Registration {
        namespace: (*name).to_owned(),
        admits: id.starts_with("admits"),
        open: !id.starts_with("admits"),
        ..Registration::default()
    };
    let hello = Hello {
        name: id.to_owned(),
        namespaces: namespaces.iter().map(registration).collect(),
        window: 0,
        ..Hello::default()
    };
    let description = Description::read(hello).unwrap();
    let transport = Transport::Remote(Tunnel::new(1, id.to_owned()));
    let token = id.rsplit(' ').next().unwrap().to_owned();
    Backend::new(id.to_owned(), 1, token, description, transport)
}

fn ids(registry: &Registry, namespace: &str) -> Vec<String> {
    let serving = registry.serving(namespace);
    serving
        .iter()
        .map(|binding| binding.backend.id.clone())
        .collect()
}

#[test]
fn an_exact_name_wins_over_patterns_until_its_backend_is_removed() {
    let registry = open_registry();
    registry.add(backend("all", &["/*"]));
    registry.add(backend("games", &["/game-*"]));
    registry.add(backend("one", &["/game-1", "/*"]));
    assert_eq!(ids(&registry, "/game-1"), ["one"]);
    assert_eq!(ids(&registry, "/game-2"), ["games"]);
    assert_eq!(ids(&registry, "/chat"), ["all", "one"]);
    assert_eq!(registry.remove(|backend| backend.id == "one"), 1);
    assert_eq!(ids(&registry, "/game-1"), ["games"]);
    registry.remove(|_| true);
    assert!(ids(&registry, "/game-1").is_empty());
    assert!(registry.has_seen("/game-1") && registry.has_seen("/anything"));
    assert!(!registry.serves("/game-1") && registry.lost("/game-1").is_some());
}

#[test]
fn a_socket_is_reassigned_only_when_its_own_backend_is_removed() {
    let registry = open_registry();
    for id in ["a", "b", "c"] {
        registry.add(backend(id, &["/"]));
    }
    let entropy = Entropy::from_seed(7);
    let sockets: Vec<_> = (0..300).map(|_| entropy.socket_id()).collect();
    let of = |registry: &Registry, id| {
        let binding = registry.for_socket("/", id, None);
        binding.unwrap().backend.id.clone()
    };
    let before: Vec<String> = sockets.iter().map(|id| of(&registry, *id)).collect();
    let mut shares = BTreeMap::new();
    for id in &before {
        *shares.entry(id.clone()).or_insert(0) += 1;
    }
    assert!(shares.values().all(|share| *share > 60), "{shares:?}");
    registry.remove(|backend| backend.id == "b");
    for (socket, before) in sockets.iter().zip(before) {
        let now = of(&registry, *socket);
        assert!(now == before || before == "b", "{now} {before}");
    }
}

#[test]
fn the_admitting_backend_serves_the_socket_if_all_backends_admit_clients() {
    let registry = open_registry();
    for id in ["admits 1", "admits 2", "admits 3"] {
        registry.add(backend(id, &["/"]));
    }
    let entropy = Entropy::from_seed(7);
    let of = |socket, by: &ServedBy| {
        let binding = registry.for_socket("/", socket, Some(by));
        binding.unwrap().backend.id.clone()
    };
    let first = registry.for_connect("/", SOCKET, &[]).unwrap().unwrap();
    let fallen = registry.for_socket("/", SOCKET, None).unwrap();
    assert_eq!(first.backend.id, fallen.backend.id, "without a word of it");
    let admitted = ServedBy {
        backend: "admits 2".into(),
        admitted: Some(SOCKET),
    };
    let sockets: Vec<_> = (0..50).map(|_| entropy.socket_id()).collect();
    assert!(sockets.iter().all(|id| of(*id, &admitted) == "admits 2"));
    // A backend that does not admit still gets its share of the sockets.
    registry.add(backend("silent", &["/"]));
    assert!(sockets.iter().any(|id| of(*id, &admitted) == "silent"));
    let bound = ServedBy {
        admitted: None,
        ..admitted
    };
    assert!(sockets.iter().all(|id| of(*id, &bound) == "admits 2"));
    registry.remove(|backend| backend.id == "admits 2");
    assert!(sockets.iter().all(|id| of(*id, &bound) != "admits 2"));
}

#[test]
fn connects_go_to_a_backend_that_has_registered_for_admission() {
    let registry = open_registry();
    assert_eq!(
        registry.for_connect("/", SOCKET, &[]).err(),
        Some(NotServed)
    );
    registry.add(backend("silent", &["/"]));
    assert!(registry.for_connect("/", SOCKET, &[]).unwrap().is_none());
    registry.add(backend("admits", &["/"]));
    assert_eq!(
        registry
            .for_connect("/", SOCKET, &[])
            .unwrap()
            .unwrap()
            .backend
            .id,
        "admits"
    );
    // Admission for a wider pattern does not apply to a name that has its own backends.
    registry.add(backend("admits all", &["/*"]));
    registry.add(backend("news", &["/news"]));
    registry.remove(|backend| backend.id.starts_with("admits"));
    assert!(
        registry
            .for_connect("/news", SOCKET, &[])
            .unwrap()
            .is_none()
    );
    assert_eq!(
        registry.for_connect("/", SOCKET, &[]).err(),
        Some(NotServed),
        "it is away"
    );
    let registration = Registration {
        namespace: "/".to_owned(),
        open: true,
        ..Registration::default()
    };
    let hello = Hello {
        name: "admits".to_owned(),
        namespaces: vec![registration],
        window: 0,
        ..Hello::default()
    };
    let transport = Transport::Remote(Tunnel::new(1, "again".to_owned()));
    let description = Description::read(hello).unwrap();
    let (id, token) = ("again".to_owned(), "admits".to_owned());
    registry.add(Backend::new(id, 1, token, description, transport));
    assert!(
        registry.for_connect("/", SOCKET, &[]).unwrap().is_none(),
        "it has changed its mind"
    );
}

#[test]
fn a_pattern_never_gets_the_namespace_of_another_owner() {
    let owners = "backends = { '/*' = 'shop', '/game-*' = 'games' }";
    let live = LiveDocument::fixed(document(Mode::Production, owners));
    let registry = Registry::new(Assignments::following(live));
    registry.add(backend("admits shop", &["/*"]));
    assert_eq!(ids(&registry, "/a"), ["admits shop"]);
    assert!(!registry.serves("/game-1") && registry.by_key("admits shop", "/game-1").is_none());
    assert!(registry.for_connect("/game-1", SOCKET, &[]).is_err());
    registry.add(backend("games", &["/game-*"]));
    assert_eq!(ids(&registry, "/game-1"), ["games"]);
}

#[test]
fn clients_do_not_wait_for_the_decision_of_a_former_owner() {
    let owned_by = |owners| document(Mode::Production, &format!("backends.'/' = '{owners}'"));
    let live = LiveDocument::fixed(owned_by("shop games"));
    let registry = Registry::new(Assignments::following(live.clone()));
    registry.add(backend("admits shop", &["/"]));
    registry.add(backend("games", &["/"]));
    registry.remove(|backend| backend.token == "shop");
    assert!(registry.for_connect("/", SOCKET, &[]).is_err());
    live.replace(Some(Arc::new(owned_by("games"))));
    assert!(registry.for_connect("/", SOCKET, &[]).unwrap().is_none());
}
