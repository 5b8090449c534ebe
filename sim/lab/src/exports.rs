//! Exports [`Lab`] to browsers. `page/simulator.js` is the other side.
//!
//! The script writes a request to the address that `reserve` returns, and calls `answer`. All texts
//! come back through imported functions.

use std::cell::RefCell;

use crate::Lab;

thread_local! {
    static LAB: RefCell<Lab> = RefCell::default();
    static INPUT: RefCell<Vec<u8>> = RefCell::default();
}

// SAFETY: the script only reads these bytes, during the call.
#[link(wasm_import_module = "lab")]
unsafe extern "C" {
    safe fn answered(text: *const u8, len: usize);
    safe fn panicked(text: *const u8, len: usize);
    safe fn progressed(share: f64);
}

/// Returns the address of `len` bytes for the next input.
#[unsafe(no_mangle)]
pub extern "C" fn reserve(len: usize) -> *mut u8 {
    INPUT.set(vec![0; len]);
    INPUT.with_borrow_mut(Vec::as_mut_ptr)
}

/// Answers the request at the beginning of the input. The rest of the input is its file.
#[unsafe(no_mangle)]
pub extern "C" fn answer(request_len: usize) {
    std::panic::set_hook(Box::new(|panic| {
        let text = panic.to_string();
        panicked(text.as_ptr(), text.len());
    }));
    let input = INPUT.take();
    let (request, file) = input.split_at(request_len);
    let text = LAB.with_borrow_mut(|lab| lab.answer(request, file, &mut |share| progressed(share)));
    answered(text.as_ptr(), text.len());
}
