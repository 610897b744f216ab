//! Configures a proxy to cut each connection at a random byte, in either direction.

use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use roomcast_testkit::proxy::{Proxy, Route, Verdict};

#[derive(Default)]
pub(super) struct Faults {
    /// Bytes count towards a cut only while this is set.
    pub(super) is_cutting: bool,
    /// Whether a third of the later connections can carry 100 kB.
    pub(super) passes_large: bool,
    /// Closes every connection that requests a WebSocket.
    pub(super) blocks_websocket: bool,
    /// The number of connections that were cut or blocked.
    pub(super) count: usize,
}

impl Faults {
    /// Deducts a chunk from the bytes that its direction may still carry.
    fn inspect(&mut self, chunk: &[u8], budget: &mut usize) -> Verdict {
        if self.blocks_websocket && String::from_utf8_lossy(chunk).contains("transport=websocket") {
            self.count += 1;
            return Verdict::CutAfter(0);
        }
        if self.is_cutting {
            if chunk.len() >= *budget {
                self.count += 1;
                return Verdict::CutAfter(*budget);
            }
            *budget -= chunk.len();
        }
        Verdict::Forward
    }
}

pub(super) struct Cutter {
    pub(super) addr: SocketAddr,
    pub(super) faults: Arc<Mutex<Faults>>,
    _proxy: Proxy,
}

impl Cutter {
    /// Each connection goes to a random upstream.
    pub(super) async fn start(upstreams: Vec<SocketAddr>, seed: u64) -> Self {
        let proxy = Proxy::start(upstreams, Route::Random(seed)).await.unwrap();
        let faults = Arc::<Mutex<Faults>>::default();
        let (shared, mut rng) = (faults.clone(), StdRng::seed_from_u64(seed));
        proxy.filter(move || {
            // From within the handshake to beyond the largest replay.
            let mut budget = rng.random_range(7.5..14.0_f64).exp2() as usize;
            if shared.lock().passes_large && rng.random_ratio(2, 3) {
                budget = rng.random_range(1..200_000);
            }
            let faults = shared.clone();
            Box::new(move |chunk| faults.lock().inspect(chunk, &mut budget))
        });
        Self {
            addr: proxy.addr(),
            faults,
            _proxy: proxy,
        }
    }
}
