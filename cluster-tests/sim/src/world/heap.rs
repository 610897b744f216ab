//! Counts the heap memory of each process. A block belongs to the process that allocated it.

#![allow(unsafe_code, reason = "an allocator handles raw memory")]

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use mimalloc::MiMalloc;

use super::{is_active, process, switched_off};

/// The bytes that a process holds. Blocks can outlive their process, so an account is never freed.
pub(super) type Account = &'static AtomicUsize;

/// Stores the account of each block after the block's end.
struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

thread_local! {
    static IS_COUNTING: Cell<bool> = const { Cell::new(true) };
}

/// Runs code that allocates the simulator's own memory on behalf of a process.
pub(super) fn uncounted<T>(work: impl FnOnce() -> T) -> T {
    switched_off(&IS_COUNTING, work)
}

fn with_trailer(layout: Layout) -> Layout {
    let size = layout.size() + size_of::<Option<Account>>();
    Layout::from_size_align(size, layout.align()).unwrap_or_else(|_| std::process::abort())
}

// SAFETY: every block has room for its trailer, which `alloc` writes before `dealloc` reads it.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let block = unsafe { MiMalloc.alloc(with_trailer(layout)) };
        if !block.is_null() {
            let is_counted = is_active() && IS_COUNTING.get();
            let owner = is_counted.then(process::current).flatten();
            let account = owner.map(|process| process.heap);
            account.map(|bytes| bytes.fetch_add(layout.size(), Relaxed));
            let trailer = unsafe { block.add(layout.size()) }.cast::<Option<Account>>();
            unsafe { trailer.write_unaligned(account) };
        }
        block
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let trailer = unsafe { block.add(layout.size()) }.cast::<Option<Account>>();
        if let Some(bytes) = unsafe { trailer.read_unaligned() } {
            bytes.fetch_sub(layout.size(), Relaxed);
        }
        unsafe { MiMalloc.dealloc(block, with_trailer(layout)) };
    }
}
