//! What all fuzz targets share: the allocator, and the list of reached edges for `run.py`.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::sync::{LazyLock, Mutex};

/// The allocator of the program that ships. The address sanitizer needs its own.
#[cfg(not(address_sanitizer))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Makes a fuzz target of a function that takes bytes.
#[macro_export]
macro_rules! target {
    ($body:path) => {
        libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
            $body(bytes);
            $crate::list_edges();
        });
    };
}

// The linker defines these around the tables of LLVM's SanitizerCoverage. Each edge of the code has
// a counter in one table, and its address and flags at the same index in the other.
unsafe extern "C" {
    static mut __start___sancov_cntrs: u8;
    static mut __stop___sancov_cntrs: u8;
    static __start___sancov_pcs: [usize; 2];
    static __ehdr_start: u8;
}

/// The file that `FUZZ_EDGES` names, and whether it lists each edge as reached.
struct Listed {
    file: BufWriter<File>,
    reached: Vec<Option<bool>>,
}

static LISTED: LazyLock<Option<Mutex<Listed>>> = LazyLock::new(|| {
    let file = File::create(std::env::var_os("FUZZ_EDGES")?).expect("FUZZ_EDGES can be created");
    Some(Mutex::new(Listed { file: BufWriter::new(file), reached: Vec::new() }))
});

/// If `FUZZ_EDGES` names a file, lists each edge there, and again when an input first reaches it.
/// libFuzzer has such a report only together with a sanitizer.
pub fn list_edges() {
    let Some(listed) = &*LISTED else { return };
    let Listed { file, reached } = &mut *listed.lock().expect("a panic ends the fuzzer");
    let (counters, places) = (&raw const __start___sancov_cntrs, &raw const __start___sancov_pcs);
    reached.resize((&raw const __stop___sancov_cntrs).addr() - counters.addr(), None);
    for (edge, known) in reached.iter_mut().enumerate() {
        // SAFETY: both tables have an element for each edge, for as long as the process runs.
        let (count, [address, _]) =
            unsafe { (counters.add(edge).read_volatile(), places.add(edge).read_volatile()) };
        if Some(count > 0) > *known {
            *known = Some(count > 0);
            let offset = address.wrapping_sub((&raw const __ehdr_start).addr());
            writeln!(file, "{offset:#x} {}", count > 0).expect("FUZZ_EDGES can be written");
        }
    }
    file.flush().expect("FUZZ_EDGES can be written");
}
