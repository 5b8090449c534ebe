//! Quorum sizes: how many voters are a majority.
//!
//! The simulator has its own implementation: a checker that called this one would share its errors.

/// Returns the smallest number that is a majority of `voters`.
pub const fn size(voters: usize) -> usize {
    voters / 2 + 1
}

/// Returns whether `count` of `voters` are a majority.
pub const fn is_reached(count: usize, voters: usize) -> bool {
    count >= size(voters)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quorums_are_those_of_the_readme() {
        let table = [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (6, 4), (7, 4)];
        for (voters, quorum) in table {
            assert_eq!(size(voters), quorum);
            assert!(is_reached(quorum, voters) && !is_reached(quorum - 1, voters));
        }
        assert!(!is_reached(0, 0), "nobody is no majority");
    }
}
