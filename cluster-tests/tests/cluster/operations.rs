//! Runs the shell commands of docs/operations.md in order, in one Bash. `ROUNDS` repeats the whole
//! page.
//!
//! The only substitution is the host: each run has its own loopback address, so that the printed
//! ports are free even when the machine runs another cluster.

use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use rand::Rng;
use roomcast_cluster_tests::cluster::temporary_folder;
use roomcast_cluster_tests::process::roomcast_binary;
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep};

/// The longest block restarts three nodes one after the other.
const BLOCK_WITHIN: Duration = Duration::from_secs(180);
/// Its commands need a container runtime and an image.
const SKIPPED_SECTION: &str = "In a container";
/// The page must show these commands.
const COMMANDS: [&str; 7] = [
    "serve",
    "add-node",
    "remove-node",
    "drain",
    "backup",
    "restore",
    "recover",
];
/// Lines of each log that a failure prints.
const TAIL_LINES: usize = 30;

/// A block of shell commands, and the heading above it.
struct Block {
    section: String,
    commands: String,
}

fn blocks() -> Vec<Block> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/operations.md");
    let page = fs::read_to_string(page).unwrap();
    let (mut lines, mut section, mut blocks) = (page.lines(), "", Vec::new());
    while let Some(line) = lines.next() {
        if line.starts_with('#') {
            section = line.trim_start_matches(['#', ' ']);
        } else if let Some(language) = line.strip_prefix("```") {
            let fenced: Vec<&str> = lines.by_ref().take_while(|line| *line != "```").collect();
            if language == "sh" && section != SKIPPED_SECTION {
                let (section, commands) = (section.to_owned(), fenced.join("\n"));
                blocks.push(Block { section, commands });
            }
        }
    }
    blocks
}

/// A loopback address at which the ports of the page are free.
fn free_host() -> Ipv4Addr {
    let [b, c, d] = [(); 3].map(|()| rand::rng().random_range(1..255));
    let host = Ipv4Addr::new(127, b, c, d);
    for port in [3000_u16, 4000, 5000]
        .into_iter()
        .flat_map(|at| at + 1..at + 20)
    {
        let is_free = TcpListener::bind((host, port)).is_ok();
        assert!(is_free, "port {port} is in use on all addresses");
    }
    host
}

/// A Bash in an empty directory that exits at the first failed command. Everything that it has
/// started is killed on drop.
struct Shell {
    bash: Child,
    group: Pid,
    host: Ipv4Addr,
    /// Holds the working directory `work`, the program in `bin`, and the shell's output.
    folder: TempDir,
}

impl Shell {
    fn start() -> Self {
        let folder = temporary_folder(None).unwrap();
        let [work, bin] = ["work", "bin"].map(|name| folder.path().join(name));
        fs::create_dir(&work).unwrap();
        fs::create_dir(&bin).unwrap();
        let binary = roomcast_binary().unwrap().canonicalize().unwrap();
        std::os::unix::fs::symlink(binary, bin.join("roomcast")).unwrap();
        let path = format!("{}:{}", bin.display(), std::env::var("PATH").unwrap());
        let output = File::create(folder.path().join("shell.log")).unwrap();
        let bash = Command::new("bash")
            .args(["-e", "-o", "pipefail"])
            .current_dir(work)
            .env_clear()
            .env("PATH", path)
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(output.try_clone().unwrap())
            .stderr(output)
            .spawn()
            .unwrap();
        Self {
            group: Pid::from_raw(bash.id().unwrap().cast_signed()),
            bash,
            host: free_host(),
            folder,
        }
    }

    async fn run(&mut self, block: &Block) {
        let Block { section, commands } = block;
        let commands = commands
            .replace("127.0.0.1", &self.host.to_string())
            .replace("localhost:", &format!("{}:", self.host));
        fs::write(self.folder.path().join("block"), &commands).unwrap();
        let input = self.bash.stdin.as_mut().unwrap();
        let line = b"source ../block < /dev/null; : > ../done\n";
        input.write_all(line).await.unwrap();
        let deadline = Instant::now() + BLOCK_WITHIN;
        while fs::remove_file(self.folder.path().join("done")).is_err() {
            let exit = self.bash.try_wait().unwrap();
            assert_eq!(exit, None, "a command of {section:?} failed:\n{commands}");
            let is_in_time = Instant::now() < deadline;
            assert!(is_in_time, "a command of {section:?} hangs:\n{commands}");
            sleep(Duration::from_millis(20)).await;
        }
    }

    fn print_logs(&self) {
        let work = fs::read_dir(self.folder.path().join("work")).unwrap();
        let files = work.map(|entry| entry.unwrap().path());
        let logs = files.filter(|path| path.extension().is_some_and(|end| end == "log"));
        for log in logs.chain([self.folder.path().join("shell.log")]) {
            let text = fs::read_to_string(&log).unwrap_or_default();
            let lines: Vec<&str> = text.lines().collect();
            let tail = lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n");
            eprintln!("--- {}\n{tail}", log.display());
        }
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        let _already_empty = killpg(self.group, Signal::SIGKILL).is_err();
        if std::thread::panicking() {
            self.print_logs();
        }
    }
}

#[tokio::test]
async fn the_commands_of_the_operations_page_run_as_printed() {
    let blocks = blocks();
    for command in COMMANDS {
        let command = format!("roomcast {command} ");
        let is_shown = blocks.iter().any(|block| block.commands.contains(&command));
        assert!(is_shown, "the page does not show `{command}`");
    }
    let rounds: u32 = std::env::var("ROUNDS").map_or(1, |rounds| rounds.parse().unwrap());
    for round in 1..=rounds {
        let (mut shell, started) = (Shell::start(), Instant::now());
        for block in &blocks {
            shell.run(block).await;
        }
        let (count, seconds) = (blocks.len(), started.elapsed().as_secs());
        println!("round {round} of {rounds}: {count} blocks ran in {seconds} s");
    }
}
