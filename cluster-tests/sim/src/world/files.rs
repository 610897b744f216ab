//! Replaces the file system calls of libc, so that the node's own file code runs on a [`Disk`].
//!
//! Each function lets the disk decide whether the call takes effect, makes the real system call,
//! and records the change. Calls for other paths, and calls of other threads, pass through.

#![allow(
    unsafe_code,
    reason = "these functions have libc's names and contracts"
)]

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ffi::{CStr, OsStr};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use libc::{
    AT_FDCWD, c_char, c_int, c_long, c_uint, c_void, iovec, off_t, size_t, ssize_t, syscall,
};

use super::disk::{self, Change, Disk, Entry, NameChange};
use super::{heap, is_active, switched_off, trace};

#[derive(Clone)]
struct Open {
    disk: Rc<Disk>,
    path: PathBuf,
    entry: Entry,
}

thread_local! {
    static OPEN: RefCell<BTreeMap<c_int, Open>> = RefCell::default();
    static IS_RECORDING: Cell<bool> = const { Cell::new(true) };
}

/// Runs the simulator's own file operations.
pub(super) fn unrecorded<T>(work: impl FnOnce() -> T) -> T {
    switched_off(&IS_RECORDING, work)
}

/// Closes the files that the abandoned threads of a process still hold, including its lock.
pub(super) fn close_all(disk: &Rc<Disk>) {
    OPEN.with_borrow_mut(|open| {
        open.retain(|fd, file| {
            let is_of_disk = Rc::ptr_eq(&file.disk, disk);
            if is_of_disk {
                unsafe { syscall(libc::SYS_close, *fd) };
            }
            !is_of_disk
        });
    });
}

fn is_recording() -> bool {
    is_active() && IS_RECORDING.get()
}

fn by_fd(fd: c_int) -> Option<Open> {
    is_recording().then(|| OPEN.with_borrow(|open| open.get(&fd).cloned()))?
}

/// Resolves a path that is relative to a directory, as the `*at` calls take it.
unsafe fn by_path(directory: c_int, path: *const c_char) -> Option<(Rc<Disk>, PathBuf)> {
    if !is_recording() || path.is_null() {
        return None;
    }
    let path = Path::new(OsStr::from_bytes(
        unsafe { CStr::from_ptr(path) }.to_bytes(),
    ));
    let base = match directory {
        AT_FDCWD => PathBuf::new(),
        fd => by_fd(fd)?.path,
    };
    let path: PathBuf = base.join(path).components().collect();
    Some((disk::of_path(&path)?, path))
}

fn finish(result: Result<c_long, c_int>) -> c_long {
    result.unwrap_or_else(|errno| {
        unsafe { *libc::__errno_location() = errno };
        -1
    })
}

fn checked(result: c_long) -> Result<c_long, c_int> {
    match result {
        -1 => Err(unsafe { *libc::__errno_location() }),
        result => Ok(result),
    }
}

fn change_name(
    disk: &Disk,
    name: &str,
    call: impl FnOnce() -> c_long,
    change: NameChange,
) -> c_int {
    let result = disk.admit(name).and_then(|()| checked(call()));
    finish(result.inspect(|_| disk.change_name(change))) as c_int
}

fn change_file(file: &Open, name: &str, call: impl FnOnce() -> c_long, change: Change) -> c_long {
    let Entry::File(id) = file.entry else {
        return call();
    };
    let len = match &change {
        Change::Resize(len) => *len,
        Change::Write(offset, bytes) => {
            trace(bytes);
            offset + bytes.len() as u64
        }
    };
    let admitted = file
        .disk
        .admit(name)
        .and_then(|()| file.disk.admit_growth(id, len));
    let result = admitted.and_then(|()| checked(call()));
    finish(result.inspect(|_| file.disk.change_file(id, change)))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn open64(path: *const c_char, flags: c_int, mode: c_uint) -> c_int {
    // What the kernel reports about the real process differs between runs.
    let is_about_process = |path: &[u8]| path.starts_with(b"/proc/") || path.starts_with(b"/sys/");
    if is_recording() && is_about_process(unsafe { CStr::from_ptr(path) }.to_bytes()) {
        return finish(Err(libc::ENOENT)) as c_int;
    }
    unsafe { openat64(AT_FDCWD, path, flags, mode) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn openat64(at: c_int, path: *const c_char, flags: c_int, mode: c_uint) -> c_int {
    let call = || unsafe { syscall(libc::SYS_openat, at, path, flags, mode) };
    let Some((disk, path)) = (unsafe { by_path(at, path) }) else {
        return call() as c_int;
    };
    let open = || {
        if flags & (libc::O_CREAT | libc::O_TRUNC) != 0 {
            disk.admit("open")?;
        }
        let fd = checked(call())?;
        let entry = disk.entry(&path).unwrap_or_else(|| {
            let entry = Entry::File(disk::new_file_id());
            disk.change_name(NameChange::Add(path.clone(), entry));
            entry
        });
        if let (Entry::File(id), true) = (entry, flags & libc::O_TRUNC != 0) {
            disk.change_file(id, Change::Resize(0));
        }
        OPEN.with_borrow_mut(|open| open.insert(fd as c_int, Open { disk, path, entry }));
        Ok(fd)
    };
    finish(open()) as c_int
}

#[unsafe(no_mangle)]
unsafe extern "C" fn close(fd: c_int) -> c_int {
    if is_active() {
        OPEN.with_borrow_mut(|open| open.remove(&fd));
    }
    unsafe { syscall(libc::SYS_close, fd) as c_int }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn closedir(directory: *mut libc::DIR) -> c_int {
    type Real = unsafe extern "C" fn(*mut libc::DIR) -> c_int;
    if is_active() {
        OPEN.with_borrow_mut(|open| open.remove(&unsafe { libc::dirfd(directory) }));
    }
    unsafe {
        let real = libc::dlsym(libc::RTLD_NEXT, c"closedir".as_ptr());
        std::mem::transmute::<*mut c_void, Real>(real)(directory)
    }
}

unsafe fn copy(bytes: *const c_void, len: size_t) -> Vec<u8> {
    heap::uncounted(|| unsafe { std::slice::from_raw_parts(bytes.cast(), len) }.to_vec())
}

#[unsafe(no_mangle)]
unsafe extern "C" fn write(fd: c_int, bytes: *const c_void, len: size_t) -> ssize_t {
    let call = || unsafe { syscall(libc::SYS_write, fd, bytes, len) };
    let Some(file) = by_fd(fd) else {
        return call() as ssize_t;
    };
    let offset = unsafe { libc::lseek(fd, 0, libc::SEEK_CUR) } as u64;
    let change = Change::Write(offset, unsafe { copy(bytes, len) });
    change_file(&file, "write", call, change) as ssize_t
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pwrite64(fd: c_int, bytes: *const c_void, len: size_t, at: off_t) -> ssize_t {
    let piece = iovec {
        iov_base: bytes.cast_mut(),
        iov_len: len,
    };
    unsafe { pwritev(fd, &raw const piece, 1, at) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pwritev(fd: c_int, pieces: *const iovec, count: c_int, at: off_t) -> ssize_t {
    let call = || unsafe { syscall(libc::SYS_pwritev, fd, pieces, count, at, 0 as c_long) };
    let Some(file) = by_fd(fd) else {
        return call() as ssize_t;
    };
    let pieces = unsafe { std::slice::from_raw_parts(pieces, count as usize) }.iter();
    let pieces: Vec<_> = pieces
        .map(|it| unsafe { copy(it.iov_base, it.iov_len) })
        .collect();
    change_file(
        &file,
        "write",
        call,
        Change::Write(at as u64, heap::uncounted(|| pieces.concat())),
    ) as ssize_t
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pread64(fd: c_int, to: *mut c_void, len: size_t, at: off_t) -> ssize_t {
    let admitted = by_fd(fd).map_or(Ok(()), |file| file.disk.admit("read"));
    finish(admitted.map(|()| unsafe { syscall(libc::SYS_pread64, fd, to, len, at) })) as ssize_t
}

#[unsafe(no_mangle)]
unsafe extern "C" fn ftruncate64(fd: c_int, len: off_t) -> c_int {
    let call = || unsafe { syscall(libc::SYS_ftruncate, fd, len) };
    match by_fd(fd) {
        Some(file) => change_file(&file, "ftruncate", call, Change::Resize(len as u64)) as c_int,
        None => call() as c_int,
    }
}

/// The node preallocates only new files. The real file stays sparse.
#[unsafe(no_mangle)]
unsafe extern "C" fn fallocate(fd: c_int, mode: c_int, offset: off_t, len: off_t) -> c_int {
    match by_fd(fd) {
        Some(_) => unsafe { ftruncate64(fd, offset + len) },
        None => unsafe { syscall(libc::SYS_fallocate, fd, mode, offset, len) as c_int },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fsync(fd: c_int) -> c_int {
    match by_fd(fd) {
        Some(file) => finish(file.disk.sync(&file.path, file.entry).map(|()| 0)) as c_int,
        None if is_active() => 0,
        None => unsafe { syscall(libc::SYS_fsync, fd) as c_int },
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fdatasync(fd: c_int) -> c_int {
    unsafe { fsync(fd) }
}

/// Nodes give only the advice to drop pages. The simulation drops those of the whole file.
#[unsafe(no_mangle)]
unsafe extern "C" fn posix_fadvise(
    fd: c_int,
    _offset: off_t,
    _len: off_t,
    _advice: c_int,
) -> c_int {
    if let Some(file) = by_fd(fd)
        && let Entry::File(id) = file.entry
    {
        file.disk.uncache(id);
    }
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn mkdir(path: *const c_char, mode: libc::mode_t) -> c_int {
    let call = || unsafe { syscall(libc::SYS_mkdirat, AT_FDCWD, path, mode) };
    match unsafe { by_path(AT_FDCWD, path) } {
        Some((disk, path)) => change_name(
            &disk,
            "mkdir",
            call,
            NameChange::Add(path, Entry::Directory),
        ),
        None => call() as c_int,
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn rename(from: *const c_char, to: *const c_char) -> c_int {
    let call = || unsafe { syscall(libc::SYS_renameat2, AT_FDCWD, from, AT_FDCWD, to, 0) };
    match unsafe { (by_path(AT_FDCWD, from), by_path(AT_FDCWD, to)) } {
        (Some((disk, from)), Some((_, to))) => {
            change_name(&disk, "rename", call, NameChange::Rename(from, to))
        }
        _ => call() as c_int,
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn unlinkat(at: c_int, path: *const c_char, flags: c_int) -> c_int {
    let call = || unsafe { syscall(libc::SYS_unlinkat, at, path, flags) };
    match unsafe { by_path(at, path) } {
        Some((disk, path)) => change_name(&disk, "unlink", call, NameChange::Remove(path)),
        None => call() as c_int,
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn unlink(path: *const c_char) -> c_int {
    unsafe { unlinkat(AT_FDCWD, path, 0) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn rmdir(path: *const c_char) -> c_int {
    unsafe { unlinkat(AT_FDCWD, path, libc::AT_REMOVEDIR) }
}

/// A node recognises a copy of its disk by inodes and creation times.
#[unsafe(no_mangle)]
unsafe extern "C" fn statx(
    at: c_int,
    path: *const c_char,
    flags: c_int,
    mask: c_uint,
    out: *mut libc::statx,
) -> c_int {
    let result = unsafe { syscall(libc::SYS_statx, at, path, flags, mask, out) } as c_int;
    let entry = match flags & libc::AT_EMPTY_PATH {
        0 => unsafe { by_path(at, path) }.and_then(|(disk, path)| disk.entry(&path)),
        _ => by_fd(at).map(|file| file.entry),
    };
    if let (0, Some(Entry::File(id))) = (result, entry) {
        let out = unsafe { &mut *out };
        out.stx_mask |= libc::STATX_BTIME;
        (out.stx_ino, out.stx_btime.tv_sec, out.stx_btime.tv_nsec) = (id, id as i64, 0);
    }
    result
}

/// Only nodes make this call, and they read only the available space.
#[unsafe(no_mangle)]
unsafe extern "C" fn fstatvfs(fd: c_int, out: *mut libc::statvfs) -> c_int {
    let Some(file) = by_fd(fd) else {
        return finish(Err(libc::ENOSYS)) as c_int;
    };
    unsafe {
        out.write_bytes(0, 1);
        ((*out).f_frsize, (*out).f_bavail) = (1, file.disk.free_bytes());
    }
    0
}
