//! The order in which a fill writes pages and watched changes.
