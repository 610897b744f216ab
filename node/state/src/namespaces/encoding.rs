//! Encodes the namespaces. The order of the values is that of the released formats, so the parts of
//! a namespace take turns. New data belongs in a new part; see `group::snapshot`.

use std::sync::Arc;

use super::NamespaceTable;
use super::namespace::NamespaceState;
use super::reserved_pins::ReservedPins;
use crate::format::{Decoded, Format, SnapshotError, ValueReader, ValueWriter, Wire};
use crate::group_settings::GroupSettings;
use crate::old_rules::FeatureLevel;
use crate::rooms::{RoomNumbers, RuleBounds, Tombstones};
use crate::sessions::Session;
use crate::settings::{RoomRules, Settings};

impl NamespaceState {
    /// Writes everything except the sessions, and returns the numbers of the rooms.
    pub(crate) fn write(&self, out: &mut ValueWriter) -> RoomNumbers<'_> {
        out.text(&self.name);
        out.position(self.events.low_water_mark());
        self.events.write_next_check(out);
        self.rooms.write_drops(out);
        self.keys.write(out);
        let numbers = self.rooms.write(out);
        self.events.write(out, &numbers);
        self.keys.write_charged(out);
        self.creator.put(out);
        self.events.write_states(out);
        out.int(self.frozen_until_us);
        self.events.write_rechecks(out);
        self.rooms.tombstones().write_ruled(out);
        numbers
    }

    /// Reads what follows the name and the low-water mark, and returns the rooms by their numbers.
    fn read(&mut self, from: &mut ValueReader<'_>) -> Decoded<Vec<Arc<str>>> {
        self.events.read_next_check(from)?;
        self.rooms.read_drops(from)?;
        self.keys.read(from)?;
        let names = self.transitions().read(from)?;
        if from.format.has_level(6) {
            self.keys.read_charged(from)?;
            self.creator = Wire::get(from)?;
        }
        self.events.read_states(from)?;
        if from.format.has_level(9) {
            self.frozen_until_us = from.int()?;
        }
        if from.format.has_level(9) {
            self.events.read_rechecks(from)?;
            self.rooms
                .tombstones_mut()
                .read_ruled(from, &self.events.policy().rules)?;
        }
        Ok(names)
    }

    /// Adds a decoded session to its rooms and to its pinned events.
    pub(crate) fn restore_session(&mut self, session: &mut Session) -> Decoded<()> {
        for room in session.rooms() {
            self.rooms.enter(
                room,
                session.id,
                session.subscription.is_some(),
                session.is_connected(),
            );
        }
        session.restore_pins(&mut self.events)?;
        self.add_session(session)
            .then_some(())
            .ok_or(SnapshotError::Invalid("subscriber"))
    }
}

impl NamespaceTable {
    /// Reads a namespace without its sessions, and returns it with its rooms by their numbers.
    pub(crate) fn read_namespace(
        &self,
        from: &mut ValueReader<'_>,
        settings: &GroupSettings,
        level: FeatureLevel,
    ) -> Decoded<(NamespaceState, Vec<Arc<str>>)> {
        let mut namespace = self.new_namespace(from.text()?, from.position()?, settings, level);
        let rooms = namespace.read(from)?;
        Ok((namespace, rooms))
    }

    /// Adds a decoded namespace after its sessions have been restored.
    pub(crate) fn restore(
        &mut self,
        namespace: NamespaceState,
        format: Format,
        settings: &Settings,
    ) -> Decoded<()> {
        let name = Arc::clone(&namespace.name);
        for (position, _) in namespace
            .events
            .pin_counts()
            .filter(|(_, count)| *count == 0)
        {
            if !format.has_level(9) {
                return Err(SnapshotError::Invalid("pinned event"));
            }
            self.released.insert((Arc::clone(&name), position));
        }
        if let Some(creator) = namespace.creator.clone() {
            self.creators.insert((creator, Arc::clone(&name)));
        }
        if self
            .by_name
            .insert(Arc::clone(&name), Arc::new(namespace))
            .is_some()
        {
            return Err(SnapshotError::Invalid("namespace"));
        }
        self.reconcile_settled(&name, settings);
        Ok(())
    }

    pub(crate) fn write_tombstones(&self, out: &mut ValueWriter) {
        self.tombstones.write(out);
    }

    pub(crate) fn read_tombstones(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.tombstones = Tombstones::read(from)?;
        Ok(())
    }

    pub(crate) fn write_rule_bounds(&self, out: &mut ValueWriter) {
        self.rule_bounds.write(out);
    }

    pub(crate) fn read_rule_bounds(
        &mut self,
        from: &mut ValueReader<'_>,
        rules: &RoomRules,
    ) -> Decoded<()> {
        self.rule_bounds = RuleBounds::read(from, rules)?;
        Ok(())
    }

    pub(crate) fn write_reserved_pins(&self, out: &mut ValueWriter) {
        self.iter()
            .for_each(|namespace| namespace.reserved_pins.put(out));
    }

    /// The namespaces must have been read.
    pub(crate) fn read_reserved_pins(
        &mut self,
        from: &mut ValueReader<'_>,
        settings: &Settings,
    ) -> Decoded<()> {
        for name in self.names() {
            let reserved = ReservedPins::get(from)?;
            if reserved.count() > 0 {
                let namespace = self.get_mut(&name).expect("the namespace was just listed");
                namespace.reserved_pins = reserved;
                self.reconcile_settled(&name, settings);
            }
        }
        Ok(())
    }

    pub(crate) fn write_oversized(&self, out: &mut ValueWriter) {
        Vec::from_iter(self.oversized.clone()).put(out);
    }

    pub(crate) fn read_oversized(&mut self, from: &mut ValueReader<'_>) -> Decoded<()> {
        self.oversized.extend(Vec::<(Arc<str>, bool)>::get(from)?);
        Ok(())
    }
}
