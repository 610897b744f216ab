//! Compiles the protobuf files with a pure-Rust compiler: no system `protoc` is needed.

#[cfg(not(feature = "protobuf"))]
fn main() {}

#[cfg(feature = "protobuf")]
fn main() -> Result<(), Box<dyn std::error::Error>> {
    let files = [
        "proto/command.proto",
        "proto/peer.proto",
        "proto/api.proto",
        "proto/backend.proto",
        "proto/backup.proto",
    ];
    for file in files {
        println!("cargo:rerun-if-changed={file}");
    }
    let descriptors = protox::compile(files, ["proto"])?;
    tonic_prost_build::configure()
        .bytes(".")
        .compile_fds(descriptors)?;
    let mut api = protox::Compiler::new(["proto"])?;
    api.open_files(["proto/api.proto", "proto/backend.proto"])?;
    let file = std::path::Path::new(&std::env::var("OUT_DIR")?).join("api_descriptors.bin");
    std::fs::write(file, api.encode_file_descriptor_set())?;
    Ok(())
}
