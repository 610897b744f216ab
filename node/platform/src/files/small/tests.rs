use std::os::unix::fs::{MetadataExt, symlink};

use super::*;

const NAME: &str = "a.json";
const COPY: &str = "a.json.copy";

/// The type of `addresses.json`.
type Value = BTreeMap<u64, String>;

fn value(port: u16) -> Value {
    BTreeMap::from([(2, format!("h:{port}"))])
}

fn stored() -> (tempfile::TempDir, SmallFiles) {
    let root = tempfile::tempdir().unwrap();
    let files = SmallFiles::new(root.path());
    files.replace(NAME, &value(1)).unwrap();
    (root, files)
}

fn read(dir: &Path) -> Result<Value, ErrorKind> {
    read_json(dir, NAME).map_err(|error| error.kind())
}

#[test]
fn every_flipped_bit_is_detected_and_repaired_in_place() {
    let (root, _) = stored();
    let dir = root.path();
    for name in [NAME, COPY] {
        let path = dir.join(name);
        let (intact, inode) = (fs::read(&path).unwrap(), path.metadata().unwrap().ino());
        let flipped = (0..intact.len() * 8).map(|bit| {
            let mut bytes = intact.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            bytes
        });
        for damaged in flipped.chain([vec![0; intact.len()], Vec::new()]) {
            fs::write(&path, &damaged).unwrap();
            assert_eq!(read(dir), Ok(value(1)), "{damaged:?}");
            assert_eq!(SmallFiles::new(dir).repair(NAME).unwrap(), [name]);
            assert_eq!(fs::read(&path).unwrap(), intact);
            assert_eq!(path.metadata().unwrap().ino(), inode);
        }
    }
}

#[test]
fn an_unreadable_file_is_damaged_unless_the_process_is_the_cause() {
    assert!(is_damage(&Errno::EIO.into()) && !is_damage(&Errno::EMFILE.into()));
    let (root, files) = stored();
    let path = root.path().join(NAME);
    fs::remove_file(&path).unwrap();
    // A link to itself cannot be opened.
    symlink(NAME, &path).unwrap();
    assert_eq!(read(root.path()), Ok(value(1)));
    assert_eq!(files.repair(NAME).unwrap(), [NAME]);
    assert!(files.repair(NAME).unwrap().is_empty());
}

#[test]
fn two_damaged_copies_are_repaired_from_memory() {
    let (root, files) = stored();
    files.replace(NAME, &value(2)).unwrap();
    for name in [NAME, COPY] {
        fs::write(root.path().join(name), [0; 9]).unwrap();
    }
    assert_eq!(read(root.path()), Err(ErrorKind::InvalidData));
    assert_eq!(files.repair(NAME).unwrap(), [COPY, NAME]);
    assert_eq!(read(root.path()), Ok(value(2)));
}

#[test]
fn a_file_can_be_rewritten_without_a_checksum_and_removed() {
    let (root, files) = stored();
    let (dir, path) = (root.path(), root.path().join(NAME));
    fs::write(&path, serde_json::to_vec_pretty(&value(2)).unwrap()).unwrap();
    let inode = path.metadata().unwrap().ino();
    assert_eq!(read(dir), Ok(value(2)), "the copy is outdated");
    assert!(files.repair(NAME).unwrap().is_empty());
    assert_eq!(path.metadata().unwrap().ino(), inode);
    let flipped = fs::read_to_string(&path).unwrap().replace("h:2", "h:3");
    fs::write(&path, flipped).unwrap();
    assert_eq!(read(dir), Ok(value(2)), "the file is protected again");

    fs::remove_file(&path).unwrap();
    assert!(files.repair(NAME).unwrap().is_empty());
    assert_eq!(read(dir), Err(ErrorKind::NotFound));
}

/// A `life.json` that release 0.4.0 wrote.
const OLD_JSON: &str = r#"{
  "inode": 10068555,
  "born": 1799436389315201742,
  "number": 3,
  "doubtful": false,
  "outdated": false,
  "peers": {
    "1": {
      "run": 14795992881461901357,
      "number": 2
    },
    "3": {
      "run": 6313851580943018349,
      "number": 2
    }
  },
  "rollbacks": {}
}"#;
const OLD_CHECKSUM: &str = "\n \t\t \t\t\t\t\t\t\t\t\t \t\t \t\t\t\t\t\t\t\t\t      \t\t \t\
    \t        \t\t\t    \t \t \t \t   \t\t\n";

#[test]
fn both_old_forms_are_read_and_converted_in_place() {
    let expected: serde_json::Value = serde_json::from_str(OLD_JSON).unwrap();
    for old in [OLD_JSON.to_owned(), format!("{OLD_JSON}{OLD_CHECKSUM}")] {
        let root = tempfile::tempdir().unwrap();
        let (dir, path) = (root.path(), root.path().join(NAME));
        fs::write(&path, old).unwrap();
        let inode = path.metadata().unwrap().ino();
        assert_eq!(read_json::<serde_json::Value>(dir, NAME).unwrap(), expected);
        assert!(SmallFiles::new(dir).repair(NAME).unwrap().is_empty());
        assert_eq!(path.metadata().unwrap().ino(), inode);
        for name in [NAME, COPY] {
            let text = fs::read_to_string(dir.join(name)).unwrap();
            assert_eq!(text, format!("{OLD_JSON}\nxxh3 c550e01b03fedff6\n"));
        }
    }
}

#[test]
fn the_old_checksum_detects_damage() {
    let flipped = OLD_JSON.replace("10068555", "10068554") + OLD_CHECKSUM;
    assert!(Found::of(flipped.as_bytes()) == Found::Damaged);
}

#[test]
fn a_file_is_not_replaced_before_its_copy() {
    let (root, files) = stored();
    fs::create_dir(files.temporary(COPY)).unwrap();
    assert!(files.replace(NAME, &value(2)).is_err());
    assert_eq!(read(root.path()), Ok(value(1)));
}
