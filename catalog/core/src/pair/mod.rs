//! Comparisons between the two clusters of a pair.
