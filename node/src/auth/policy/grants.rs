//! What one client may do: the rules of its namespace, with its claims substituted.

use std::iter::{once, once_with};
use std::sync::Arc;

use roomcast_proto::peer::SenderRooms;
use roomcast_types::limits;
use roomcast_types::rights::Rights;

use super::ownership::{Reading, splits_uuid};
use super::pattern::{Pattern, Room, SOCKET_PATTERN, expand};
use super::rooms_claim::RoomsClaim;
use super::rule::{EventFacts, EventLimits, Rule, Violation};
use crate::auth::jwt::Claims;

/// The number of ignored values that are described for one client.
const IGNORED_MAX: usize = 16;

/// The error for a token whose claims expand to more than [`limits::GRANTED_ROOMS_MAX`] rooms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the claims of this token expand to more than {} rooms",
    limits::GRANTED_ROOMS_MAX
)]
pub(crate) struct TooMany;

/// What one client may do in a namespace: the policy's rules with the client's claims substituted,
/// plus the rights in the token's `rooms` claim.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Grants {
    rooms: Table,
    /// Grants by prefix of the room name.
    prefixes: Table,
    /// The grant for the private rooms of sockets.
    sockets: Grant,
    /// The rules with limits, whether or not the client meets their conditions. Only their limits
    /// count, which apply to the rights that tokens grant.
    limited: Option<Arc<Grants>>,
    /// Describes the values that yield no room.
    ignored: Vec<String>,
    /// Whether the client may no longer be in the namespace, so that its room tokens are void.
    pub(crate) is_void: bool,
}

/// The sum of the rules for one room or prefix.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Grant {
    rights: Rights,
    /// Whether the name contains a claim's value.
    has_value: bool,
    /// The rights from rules without limits.
    unlimited: Rights,
    /// The rights from each other rule, with its limits.
    limited: Vec<(Rights, Arc<EventLimits>)>,
    /// The rights from the token's `rooms` claim.
    claimed: Rights,
}

impl Grant {
    fn of(rule: &Rule) -> Self {
        let rights = rule.rights;
        let mut grant = Self {
            rights,
            ..Self::default()
        };
        match &rule.limits {
            Some(limits) => grant.limited = vec![(rights, Arc::clone(limits))],
            None => grant.unlimited = rights,
        }
        grant
    }

    fn claimed(rights: Rights) -> Self {
        Self {
            rights,
            claimed: rights,
            ..Self::default()
        }
    }

    fn absorb(&mut self, other: &mut Self) {
        self.rights = self.rights.and(other.rights);
        self.has_value |= other.has_value;
        self.unlimited = self.unlimited.and(other.unlimited);
        self.limited.append(&mut other.limited);
        self.claimed = self.claimed.and(other.claimed);
    }
}

/// Grants, sorted by name. A tree would need about 600 bytes for its first entry.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Table(Arc<Vec<(String, Grant)>>);

impl Table {
    /// Adds grants, and merges those with the same name.
    fn extend(&mut self, added: Vec<(String, Grant)>) {
        let entries = Arc::make_mut(&mut self.0);
        entries.reserve_exact(added.len());
        entries.extend(added);
        entries.sort_by(|(one, _), (other, _)| one.cmp(other));
        entries.dedup_by(|(later_name, later), (name, grant)| {
            let is_same = later_name == name;
            if is_same {
                grant.absorb(later);
            }
            is_same
        });
        entries.shrink_to_fit();
    }

    fn get(&self, wanted: &str) -> Option<&Grant> {
        let index = self.0.binary_search_by_key(&wanted, |(name, _)| name);
        index.ok().map(|index| &self.0[index].1)
    }

    fn iter(&self) -> impl Iterator<Item = &(String, Grant)> {
        self.0.iter()
    }

    fn names(&self) -> impl Iterator<Item = &String> {
        self.iter().map(|(name, _)| name)
    }

    /// Uses the memory of `recent` if it is equal, and otherwise becomes the recent table.
    fn share(&mut self, recent: &mut Self) {
        match self == recent {
            true => self.clone_from(recent),
            false => recent.clone_from(self),
        }
    }
}

impl Grants {
    /// Returns the grants of a connected client that the policy no longer admits.
    pub(crate) fn void() -> Self {
        Self {
            is_void: true,
            ..Self::default()
        }
    }

    /// The memory that grows with the values of the claims.
    pub(crate) fn bytes(&self) -> usize {
        // Allocations are rounded up, and a grant can have a list of limits.
        let entry_bytes = 2 * size_of::<(String, Grant)>();
        let names = self.rooms.names().chain(self.prefixes.names());
        let own = names.chain(&self.ignored);
        let own: usize = own.map(|name| entry_bytes + name.len()).sum();
        own + self.limited.as_deref().map_or(0, Self::bytes)
    }

    /// Shares the tables that are equal to those of the previous client, for which `recent` was
    /// passed. Most clients differ only in a few rooms with their own names.
    pub(crate) fn share(&mut self, recent: &mut Self) {
        self.rooms.share(&mut recent.rooms);
        self.prefixes.share(&mut recent.prefixes);
        match self.limited == recent.limited {
            true => self.limited.clone_from(&recent.limited),
            false => recent.limited.clone_from(&self.limited),
        }
    }

    /// Applies `rules` to a client. `all` has every rule of the namespace.
    pub(super) fn of(
        rules: &[Rule],
        all: &[&Rule],
        claims: &Claims,
        own: RoomsClaim,
    ) -> Result<Self, TooMany> {
        let mut grants = Self::default();
        for rule in rules {
            if rule.when.unmet(claims).is_none() {
                grants.add(rule, all, claims)?;
            }
            if rule.limits.is_some() {
                Arc::make_mut(grants.limited.get_or_insert_default()).add(rule, all, claims)?;
            }
        }
        let claimed = own.rooms.into_iter();
        let claimed = claimed.map(|(name, rights)| (name, Grant::claimed(rights)));
        grants.rooms.extend(claimed.collect());
        grants.ignored.extend(own.problem);
        match grants.len() <= limits::GRANTED_ROOMS_MAX {
            true => Ok(grants),
            false => Err(TooMany),
        }
    }

    /// Adds a rule, regardless of its conditions.
    pub(super) fn add(
        &mut self,
        rule: &Rule,
        all: &[&Rule],
        claims: &Claims,
    ) -> Result<(), TooMany> {
        let Pattern::Rooms { parts, is_prefix } = &rule.rooms else {
            self.sockets.absorb(&mut Grant::of(rule));
            return Ok(());
        };
        let names_max = limits::GRANTED_ROOMS_MAX.saturating_sub(self.len());
        let mut added = Vec::new();
        for expansion in expand(parts, claims, names_max).ok_or(TooMany)? {
            if let Err(what) = Reading::new(&expansion, *is_prefix).check(all) {
                let note = format!("line {} ignores {what}", rule.line);
                if self.ignored.len() < IGNORED_MAX && !self.ignored.contains(&note) {
                    self.ignored.push(note);
                }
                continue;
            }
            let grant = Grant {
                has_value: !expansion.values.is_empty(),
                ..Grant::of(rule)
            };
            added.push((expansion.name, grant));
        }
        match is_prefix {
            true => self.prefixes.extend(added),
            false => self.rooms.extend(added),
        }
        Ok(())
    }

    /// Describes the values that yield no room, because they could name the rooms of other values.
    pub(crate) fn ignored(&self) -> &[String] {
        &self.ignored
    }

    fn len(&self) -> usize {
        self.rooms.0.len() + self.prefixes.0.len()
    }

    fn matching(&self, room: Room<'_>) -> impl Iterator<Item = &Grant> {
        let exact = match room {
            Room::Named(name) => self.rooms.get(name),
            Room::Private => Some(&self.sockets),
        };
        let prefixes = self.prefixes.iter().filter(move |(prefix, grant)| {
            let Room::Named(name) = room else {
                return false;
            };
            // Under `{org}-*`, a UUID's first eight digits must not open the UUID's rooms.
            name.starts_with(prefix) && !(grant.has_value && splits_uuid(name, prefix.len()))
        });
        exact.into_iter().chain(prefixes.map(|(_, grant)| grant))
    }

    /// Returns the client's rights in a room.
    #[must_use]
    pub(crate) fn rights(&self, room: &str) -> Rights {
        self.rights_in(Room::Named(room))
    }

    /// Like `rights`, for private rooms too.
    pub(crate) fn rights_in(&self, room: Room<'_>) -> Rights {
        self.matching(room)
            .fold(Rights::default(), |rights, grant| rights.and(grant.rights))
    }

    /// Returns the rights of a rule that these grants lack in one of its rooms, and whether they
    /// allow fewer events there. `own` has only that rule.
    pub(super) fn shortfall(&self, own: &Self, rule: &Rule) -> (Rights, bool) {
        let rooms = own.rooms.names();
        let rooms = rooms.map(|name| Vec::from_iter(self.matching(Room::Named(name))));
        let prefixes = own.prefixes.names().map(|start| {
            let wider = self.prefixes.iter().filter(|it| start.starts_with(&it.0));
            wider.map(|(_, grant)| grant).collect()
        });
        let sockets = (rule.rooms == Pattern::Sockets).then(|| vec![&self.sockets]);
        let unstated = EventLimits::default();
        let limits = rule.limits.as_deref().unwrap_or(&unstated);
        let sending = match rule.rights.contains(Rights::PUBLISH) {
            true => Rights::PUBLISH,
            false => Rights::SIGNAL,
        };
        let (mut lacking, mut is_narrower) = (Rights::default(), false);
        for grants in rooms.chain(prefixes).chain(sockets) {
            let rights = (grants.iter()).fold(Rights::default(), |all, it| all.and(it.rights));
            lacking = lacking.and(missing(rule.rights, rights));
            let mut rules = grants.iter().flat_map(|grant| {
                let limited = grant.limited.iter().map(|(rights, it)| (*rights, &**it));
                limited.chain([(grant.unlimited, &unstated)])
            });
            is_narrower |= rule.rights.may_send()
                && rights.allow(sending)
                && !rules.any(|(rights, it)| rights.allow(sending) && it.includes(limits));
        }
        (lacking, is_narrower)
    }

    /// Checks that one rule, or the `rooms` claim, allows all properties of an event.
    pub(crate) fn check_publish(
        &self,
        room: Room<'_>,
        event: EventFacts<'_>,
    ) -> Result<(), Violation> {
        let (mut closest, unstated) = (Violation::Room, EventLimits::default());
        for grant in self.matching(room) {
            let limited = grant.limited.iter().map(|(rights, it)| (*rights, &**it));
            let rules = once((grant.unlimited, &unstated)).chain(limited);
            let by_rules = rules.map(|(rights, limits)| limits.check(rights, event));
            let by_claim = || self.check_token_publish(room, grant.claimed, &unstated, event);
            for checked in by_rules.chain(once_with(by_claim)) {
                match checked {
                    Ok(()) => return Ok(()),
                    Err(violation) => closest = closest.max(violation),
                }
            }
        }
        Err(closest)
    }

    /// Checks that the rights from a token allow an event. A token overrides only the limits that
    /// it states. It inherits the others from every rule for the room.
    pub(crate) fn check_token_publish(
        &self,
        room: Room<'_>,
        rights: Rights,
        stated: &EventLimits,
        event: EventFacts<'_>,
    ) -> Result<(), Violation> {
        stated.check(rights, event)?;
        let grants = self.limited.iter().flat_map(|all| all.matching(room));
        let mut inherited = grants.flat_map(|grant| &grant.limited);
        inherited.try_for_each(|(_, limits)| limits.check_unless_stated(stated, event))
    }

    /// Returns the rooms that the client joins automatically.
    pub(crate) fn joined(&self) -> impl Iterator<Item = &str> {
        let rooms = self.rooms.iter();
        let joined = rooms.filter(|(_, grant)| grant.rights.contains(Rights::JOINED));
        joined.map(|(room, _)| room.as_str())
    }

    /// Returns the rooms that the client may be a member of, as exact names and as prefixes.
    #[must_use]
    pub(crate) fn may_be_in(&self) -> (Vec<String>, Vec<String>) {
        self.allowing(Rights::JOIN)
    }

    /// Returns the rooms in which the client sees who published an event.
    pub(crate) fn sender_rooms(&self) -> SenderRooms {
        let (rooms, prefixes) = self.allowing(Rights::SENDER);
        SenderRooms {
            rooms,
            prefixes,
            private: self.sockets.rights.contains(Rights::SENDER),
        }
    }

    /// Returns the sorted names and prefixes of the rooms in which the client has `wanted`.
    fn allowing(&self, wanted: Rights) -> (Vec<String>, Vec<String>) {
        let of = |table: &Table| {
            let rooms = table.iter().filter(|(_, grant)| grant.rights.allow(wanted));
            rooms.map(|(room, _)| room.clone()).collect()
        };
        (of(&self.rooms), of(&self.prefixes))
    }

    /// Returns the client's rights for display, one entry per room or prefix. The entry of a room
    /// combines all rules that match it.
    pub(crate) fn lines(&self) -> impl Iterator<Item = (String, Rights)> {
        let rooms = self.rooms.names();
        let rooms = rooms.map(|room| (room.clone(), self.rights(room)));
        let prefixes = self.prefixes.iter();
        let prefixes = prefixes.map(|(room, grant)| (format!("{room}*"), grant.rights));
        let sockets = Some(self.sockets.rights).filter(|rights| *rights != Rights::default());
        rooms
            .chain(prefixes)
            .chain(sockets.map(|rights| (SOCKET_PATTERN.to_owned(), rights)))
    }
}

/// Returns those of the `wanted` rights that `held` does not allow.
fn missing(wanted: Rights, held: Rights) -> Rights {
    if held.allow(wanted) {
        return Rights::default();
    }
    let names = wanted.to_string();
    let each = names.split(' ').map(Rights::parse_known);
    (each.filter(|right| !held.allow(*right))).fold(Rights::default(), Rights::and)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::auth::policy::Permissions;

    #[test]
    fn clients_share_equal_tables_and_keep_their_own_rights() {
        let file = "[\"/\"]\n\"chat:*\" = \"join\"\n\"user:{sub}\" = \"joined\"";
        let (permissions, mut recent) = (Permissions::parse(file).unwrap(), Grants::default());
        let [ada, bob] = ["ada", "bob"].map(|name| {
            let claims = Claims::new(json!({ "sub": name }).as_object().unwrap().clone());
            let own = permissions.grants("/", Some(&claims)).unwrap().unwrap();
            let mut shared = own.clone();
            shared.share(&mut recent);
            assert_eq!(shared, own);
            shared
        });
        assert!(Arc::ptr_eq(&ada.prefixes.0, &bob.prefixes.0));
        assert_eq!(Vec::from_iter(bob.joined()), ["user:bob"]);
    }
}
