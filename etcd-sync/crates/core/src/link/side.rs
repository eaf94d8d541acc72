//! The two clusters of a link.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Side {
    /// The cluster that serves users.
    Primary,
    /// The cluster that receives the copies.
    Standby,
}

impl Side {
    pub const BOTH: [Side; 2] = [Side::Primary, Side::Standby];

    pub fn other(self) -> Side {
        match self {
            Side::Primary => Side::Standby,
            Side::Standby => Side::Primary,
        }
    }

    /// The name used in command-line flags.
    pub fn name(self) -> &'static str {
        match self {
            Side::Primary => "primary",
            Side::Standby => "standby",
        }
    }
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The direction of a link, relative to its configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// From `--primary-endpoints` to `--standby-endpoints`.
    Configured,
    /// From `--standby-endpoints` to `--primary-endpoints`.
    Reversed,
}

impl Direction {
    pub fn opposite(self) -> Direction {
        match self {
            Direction::Configured => Direction::Reversed,
            Direction::Reversed => Direction::Configured,
        }
    }

    /// The side whose flags describe the cluster that has `role` in this direction.
    pub fn configured_side(self, role: Side) -> Side {
        match self {
            Direction::Configured => role,
            Direction::Reversed => role.other(),
        }
    }

    /// The flag that has `setting` for the cluster with `role`, such as `--standby-endpoints`.
    pub fn flag(self, role: Side, setting: &str) -> String {
        format!("--{}-{setting}", self.configured_side(role))
    }

    /// The side that is read.
    pub fn source(self) -> Side {
        self.opposite().target()
    }

    /// The side that is written, or was until its promotion.
    pub fn target(self) -> Side {
        match self {
            Direction::Configured => Side::Standby,
            Direction::Reversed => Side::Primary,
        }
    }
}

/// One value for each side.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sides<T> {
    pub primary: T,
    pub standby: T,
}

impl<T> Sides<T> {
    pub fn each(&self) -> [(Side, &T); 2] {
        Side::BOTH.map(|side| (side, self.get(side)))
    }

    pub fn map<U>(self, convert: impl Fn(T) -> U) -> Sides<U> {
        Sides { primary: convert(self.primary), standby: convert(self.standby) }
    }

    pub fn get(&self, side: Side) -> &T {
        match side {
            Side::Primary => &self.primary,
            Side::Standby => &self.standby,
        }
    }

    pub fn get_mut(&mut self, side: Side) -> &mut T {
        match side {
            Side::Primary => &mut self.primary,
            Side::Standby => &mut self.standby,
        }
    }
}
