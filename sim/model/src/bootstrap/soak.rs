//! The large bounds of the bootstrap, which `make test-model` searches.

use super::tests::check;

#[test]
#[ignore = "longer: make soak"]
fn four_servers() {
    check(4, 2);
}
