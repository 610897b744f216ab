//! Tests that the protobuf messages in the logs and backups of every release keep their fields.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use protox::prost_reflect::{DescriptorPool, FieldDescriptor, Kind};

use super::{RELEASES, released};

/// Lists everything that stored data relies on, one sentence each.
fn promises(folder: PathBuf) -> BTreeSet<String> {
    let files = std::fs::read_dir(&folder).unwrap();
    let files: Vec<PathBuf> = files.map(|file| file.unwrap().path()).collect();
    let set = protox::compile(files, [folder]).unwrap();
    let pool = DescriptorPool::from_file_descriptor_set(set).unwrap();
    let mut promises = BTreeSet::new();
    for message in pool.all_messages() {
        promises.insert(format!("message {}", message.full_name()));
        promises.extend(message.fields().map(|field| promise(&field)));
    }
    for kind in pool.all_enums() {
        let name = kind.full_name();
        let value = kind.values().map(|value| (value.number(), value));
        promises
            .extend(value.map(|(number, value)| format!("{name}: {number} = {}", value.name())));
    }
    promises
}

fn promise(field: &FieldDescriptor) -> String {
    let kind = match field.kind() {
        Kind::Message(message) => message.full_name().to_owned(),
        Kind::Enum(kind) => kind.full_name().to_owned(),
        scalar => format!("{scalar:?}"),
    };
    let choice = field
        .containing_oneof()
        .filter(|oneof| !oneof.is_synthetic());
    let choice = choice.map_or(String::new(), |oneof| format!(" in {}", oneof.name()));
    let (name, number) = (field.full_name(), field.number());
    format!(
        "field {name} = {number}: {:?} {kind}{choice}",
        field.cardinality()
    )
}

#[test]
fn every_stored_message_keeps_its_fields() {
    let today = Path::new(env!("CARGO_MANIFEST_DIR")).join("../proto/proto");
    let today = promises(today);
    for release in RELEASES {
        let released = promises(released(release).join("proto"));
        assert!(released.len() > 100, "{} promises", released.len());
        let missing: Vec<_> = released.difference(&today).collect();
        assert!(missing.is_empty(), "{release} stored {missing:#?}");
    }
}
