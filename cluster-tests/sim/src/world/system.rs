//! Replaces libc's clocks, randomness, limits and resource usage for the simulation's thread.
//!
//! The linker prefers these definitions to libc's, in the node's dependencies too. Other threads
//! get the real system calls.

#![allow(
    unsafe_code,
    reason = "these functions have libc's names and contracts"
)]

use std::cell::{Cell, RefCell};
use std::ptr::null;

use libc::{c_int, c_uint, c_void, clockid_t, rlimit, rusage, size_t, ssize_t, syscall, timespec};
use rand::rngs::StdRng;
use rand::{RngCore, SeedableRng};

use super::{clock, is_active, plan};

thread_local! {
    static ENTROPY: RefCell<StdRng> = RefCell::new(StdRng::seed_from_u64(!plan().seed));
    /// While this is set, each reading of a clock is a second later than the previous one.
    static RACING_CLOCK: Cell<Option<i64>> = const { Cell::new(None) };
}

/// The metrics library calibrates a timer against the clock once per process. That takes 200 ms on
/// the real clock, and never ends on the simulated one. The node's metrics do not use that timer.
pub(super) fn skip_calibration() {
    RACING_CLOCK.set(Some(1));
    drop(roomcast_platform::metrics::recorder());
    RACING_CLOCK.set(None);
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(id: clockid_t, out: *mut timespec) -> c_int {
    if let Some(seconds) = RACING_CLOCK.get() {
        RACING_CLOCK.set(Some(seconds + 1));
        unsafe {
            out.write(timespec {
                tv_sec: seconds,
                tv_nsec: 0,
            })
        };
        return 0;
    }
    if !is_active() {
        return unsafe { syscall(libc::SYS_clock_gettime, id, out) } as c_int;
    }
    let time = match id {
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => clock::wall(),
        _ => clock::monotonic(),
    };
    let (tv_sec, tv_nsec) = (time.as_secs() as i64, time.subsec_nanos().into());
    unsafe { out.write(timespec { tv_sec, tv_nsec }) };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(out: *mut c_void, len: size_t, flags: c_uint) -> ssize_t {
    if !is_active() || len == 0 {
        return unsafe { syscall(libc::SYS_getrandom, out, len, flags) } as ssize_t;
    }
    let mut bytes = vec![0; len];
    ENTROPY.with_borrow_mut(|entropy| entropy.fill_bytes(&mut bytes));
    unsafe { out.cast::<u8>().copy_from(bytes.as_ptr(), len) };
    len as ssize_t
}

/// Simulated processes use no CPU time.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrusage(who: c_int, out: *mut rusage) -> c_int {
    if !is_active() {
        return unsafe { syscall(libc::SYS_getrusage, who, out) } as c_int;
    }
    unsafe { out.write_bytes(0, 1) };
    0
}

/// Simulated processes have ample limits, whatever the limits of the real process are.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrlimit(resource: c_uint, out: *mut rlimit) -> c_int {
    if !is_active() {
        return unsafe { syscall(libc::SYS_prlimit64, 0, resource, null::<rlimit>(), out) }
            as c_int;
    }
    let (rlim_cur, rlim_max) = (1 << 20, 1 << 20);
    unsafe { out.write(rlimit { rlim_cur, rlim_max }) };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn setrlimit(resource: c_uint, new: *const rlimit) -> c_int {
    if is_active() {
        return 0;
    }
    unsafe { syscall(libc::SYS_prlimit64, 0, resource, new, null::<rlimit>()) as c_int }
}
