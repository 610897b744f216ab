//! Black-box tests of the replicated state: readable transcripts, and random commands checked
//! against a reference model, with snapshots taken along the way.

mod boundaries;
mod bounds;
mod checks;
mod compat;
mod followers;
mod footprints;
mod formats;
mod fuzz;
mod group;
mod join_replays;
mod lookups;
mod memory;
mod model;
mod model_cursors;
mod model_identities;
mod model_operations;
mod model_records;
mod model_room_rules;
mod model_shares;
mod model_sockets;
mod model_tokens;
mod print;
mod properties;
mod query_examples;
mod released;
mod retention;
mod room_rules;
mod script;
mod sizes;
mod slices;
mod steps;
mod thin;
mod transcripts;
mod world;
