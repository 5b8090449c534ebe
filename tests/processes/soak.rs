//! Tests with real processes that take too long for the gate.

#[test]
#[ignore = "longer: make soak"]
fn flipped_bits_change_no_answer_in_200_rounds() {
    crate::damage::flip_bits(200, rand::random());
}
