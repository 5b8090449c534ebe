//! Plans that failed once, made as small as possible. The errors that they found must not come
//! back.

use cronclave_sim::stored;

#[test]
#[ignore = "long: make test-long"]
fn what_was_found_once_is_not_found_again() {
    let names = stored::names("corpus").expect("it is there");
    let failed: Vec<String> = names
        .iter()
        .filter_map(|name| stored::replay("corpus", name, stored::world_of(name)).err())
        .collect();
    assert!(failed.is_empty(), "{}", failed.join("\n\n"));
}
