//! Creates a cgroup for each node below this program's own cgroup, and removes them again.
//!
//! With cgroup v2, this program must be the only process of a delegated cgroup, as with
//! `systemd-run --scope -p Delegate=yes target/release/bench overload`. Without cgroups, the nodes
//! have no CPU quota, and this program kills a node whose resident memory exceeds the cap.

use std::path::{Path, PathBuf};
use std::{fmt, fs, io, process};

use roomcast_cluster_tests::reference::NODES;
use roomcast_platform::os::cgroup;

use crate::report::Report;

/// The period of the CPU quota. It is much shorter than Raft's timeouts, so a throttled node is
/// slow rather than paused.
const PERIOD_US: u64 = 20_000;

/// The cgroups of the nodes by index, or the reason why a controller is not available.
pub(crate) struct Cgroups {
    memory: io::Result<Vec<PathBuf>>,
    cpu: io::Result<Vec<PathBuf>>,
    memory_bytes: [u64; NODES],
    cpu_percent: u64,
    _changes: Changes,
}

impl Cgroups {
    /// Without `cpu_percent`, the nodes share the CPU like any other process.
    pub(crate) fn create(memory_bytes: [u64; NODES], cpu_percent: Option<u64>) -> Self {
        // Find both parents first, because version 2 moves this process.
        let [memory, cpu] = ["memory", "cpu"].map(|name| cgroup::folders(Path::new("/"), name));
        let mut changes = Changes::default();
        let limit = |(folder, bytes): (PathBuf, u64)| limit_memory(&folder, bytes).map(|()| folder);
        let limit_all =
            |folders: Vec<_>| folders.into_iter().zip(memory_bytes).map(limit).collect();
        let memory = changes.add_children(memory.first(), "memory");
        Self {
            memory: memory.and_then(limit_all),
            cpu: match cpu_percent {
                Some(_) => changes.add_children(cpu.first(), "cpu"),
                None => Err(io::Error::other("none was requested")),
            },
            memory_bytes,
            cpu_percent: cpu_percent.unwrap_or_default(),
            _changes: changes,
        }
    }

    /// Moves a node into its cgroups.
    pub(crate) fn add(&self, index: usize, pid: u32) -> io::Result<()> {
        let mut controllers = self.memory.iter().chain(&self.cpu);
        controllers.try_for_each(|folders| write(&folders[index], "cgroup.procs", pid))
    }

    /// Whether a node exceeds a cap that the kernel does not enforce.
    pub(crate) fn must_kill(&self, index: usize, resident_bytes: u64) -> bool {
        self.memory.is_err() && resident_bytes > self.memory_bytes[index]
    }

    /// Why the kernel does not enforce the memory cap.
    pub(crate) fn memory_remark(&self) -> Option<String> {
        let error = self.memory.as_ref().err()?;
        let rule = "A node is killed when its resident memory exceeds its limit.";
        Some(format!("No memory cgroup: {error}. {rule}"))
    }

    /// Reports the limits that the kernel enforces, and why another one is missing.
    pub(super) fn add_limits_to(&self, report: &mut Report) {
        let (mut limits, mut remarks) = (Vec::new(), Vec::new());
        match self.memory_remark() {
            None => limits.push(("MiB", (self.memory_bytes[0] >> 20) as f64)),
            Some(remark) => remarks.push(remark),
        }
        match &self.cpu {
            Ok(_) => limits.push(("% of a core", self.cpu_percent as f64)),
            Err(error) => remarks.push(format!(
                "No CPU quota: {error}. The generator may be too slow."
            )),
        }
        report.add("cgroup limits", "each node", &limits, remarks);
    }

    /// Sets or lifts the CPU quotas.
    pub(super) fn throttle(&self, is_on: bool) -> io::Result<()> {
        let quota = (PERIOD_US * self.cpu_percent / 100).to_string();
        let quota_or = |none| if is_on { quota.as_str() } else { none };
        for folder in self.cpu.iter().flatten() {
            if is_version_2(folder) {
                write(
                    folder,
                    "cpu.max",
                    format!("{} {PERIOD_US}", quota_or("max")),
                )?;
            } else {
                write(folder, "cpu.cfs_period_us", PERIOD_US)?;
                write(folder, "cpu.cfs_quota_us", quota_or("-1"))?;
            }
        }
        Ok(())
    }
}

/// Changes to the hierarchy, which a drop reverts in reverse order.
#[derive(Default)]
struct Changes(Vec<Box<dyn FnOnce() -> io::Result<()>>>);

impl Changes {
    fn add_children(&mut self, own: Option<&PathBuf>, name: &str) -> io::Result<Vec<PathBuf>> {
        let own = own.filter(|own| own.join("cgroup.procs").exists());
        let own = own.ok_or_else(|| io::Error::other("the controller is not mounted"))?;
        if is_version_2(own) {
            self.enable(own, name)?;
        }
        (1..=NODES).map(|node| self.add_child(own, node)).collect()
    }

    fn add_child(&mut self, own: &Path, name: impl fmt::Display) -> io::Result<PathBuf> {
        let folder = own.join(format!("roomcast-overload-{}-{name}", process::id()));
        if !folder.exists() {
            fs::create_dir(&folder)?;
            let folder = folder.clone();
            self.0.push(Box::new(|| fs::remove_dir(folder)));
        }
        Ok(folder)
    }

    /// In version 2, only a cgroup without processes can pass a controller to its children. This
    /// process therefore moves to a child too.
    fn enable(&mut self, own: &Path, controller: &str) -> io::Result<()> {
        const CONTROL: &str = "cgroup.subtree_control";
        let enabled = fs::read_to_string(own.join(CONTROL))?;
        if enabled.split_whitespace().any(|name| name == controller) {
            return Ok(());
        }
        if self.0.is_empty() {
            write(&self.add_child(own, "load")?, "cgroup.procs", process::id())?;
            self.write_on_drop(own, "cgroup.procs", process::id().to_string());
        }
        write(own, CONTROL, format!("+{controller}"))?;
        self.write_on_drop(own, CONTROL, format!("-{controller}"));
        Ok(())
    }

    fn write_on_drop(&mut self, folder: &Path, file: &'static str, value: String) {
        let folder = folder.to_owned();
        self.0.push(Box::new(move || write(&folder, file, value)));
    }
}

impl Drop for Changes {
    fn drop(&mut self) {
        for error in self.0.drain(..).rev().filter_map(|revert| revert().err()) {
            eprintln!("cannot remove a cgroup of the benchmark: {error}");
        }
    }
}

fn limit_memory(folder: &Path, bytes: u64) -> io::Result<()> {
    let (limit, swap) = match is_version_2(folder) {
        true => ("memory.max", "memory.swap.max"),
        false => ("memory.limit_in_bytes", "memory.swappiness"),
    };
    if folder.join(swap).exists() {
        write(folder, swap, 0)?;
    }
    write(folder, limit, bytes)
}

fn is_version_2(folder: &Path) -> bool {
    folder.join("cgroup.controllers").exists()
}

fn write(folder: &Path, file: &str, value: impl ToString) -> io::Result<()> {
    let path = folder.join(file);
    let named = |error| io::Error::other(format!("{}: {error}", path.display()));
    fs::write(&path, value.to_string()).map_err(named)
}
