//! Counts the heap memory of each process. A block belongs to the process that allocated it.

#![allow(unsafe_code, reason = "an allocator handles raw memory")]

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use mimalloc::MiMalloc;

use super::{heap_profile, is_active, process, switched_off};

/// Blocks can outlive their process, so an account is never freed.
pub(super) type Account = &'static Usage;

/// The bytes that a process holds, and the most that it has ever held.
#[derive(Default)]
pub(super) struct Usage {
    pub(super) held: AtomicUsize,
    pub(super) peak: AtomicUsize,
}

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
            let account = owner.as_ref().map(|process| process.heap);
            if let Some((process, usage)) = owner.zip(account) {
                let held = usage.held.fetch_add(layout.size(), Relaxed) + layout.size();
                usage
                    .peak
                    .store(held.max(usage.peak.load(Relaxed)), Relaxed);
                heap_profile::allocated(&process, block, layout.size());
            }
            let trailer = unsafe { block.add(layout.size()) }.cast::<Option<Account>>();
            unsafe { trailer.write_unaligned(account) };
        }
        block
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let trailer = unsafe { block.add(layout.size()) }.cast::<Option<Account>>();
        if let Some(usage) = unsafe { trailer.read_unaligned() } {
            usage.held.fetch_sub(layout.size(), Relaxed);
            heap_profile::freed(block);
        }
        unsafe { MiMalloc.dealloc(block, with_trailer(layout)) };
    }
}
