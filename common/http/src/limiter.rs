//! Who stays connected when more come than there is room for. Pure.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;

/// How far a connection has come. Each kind has its own room, so a crowd of one kind takes nothing from the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Standing {
    /// It has not sent a whole request yet.
    Arriving,
    /// Its request is whole, and is being answered.
    Asking,
    /// Its last request had the token.
    Known,
}

impl Standing {
    /// Connections of this kind at once. All together leave room for the program's own files below the usual 1,024.
    pub const fn room(self) -> usize {
        match self {
            Standing::Arriving | Standing::Known => 200,
            Standing::Asking => 400,
        }
    }
}

/// The open connections. Newcomers always get in: where the room is full, the address that has most of it loses its oldest connection.
#[derive(Debug)]
pub struct Guests<T> {
    steps: u64,
    present: HashMap<u64, Guest<T>>,
    rooms: HashMap<Standing, Room>,
}

#[derive(Debug)]
struct Guest<T> {
    from: IpAddr,
    standing: Standing,
    /// Which step it has this standing since.
    since: u64,
    /// Dropped with the guest: this is how the connection is told.
    _ticket: T,
}

/// Who has a standing: by address, and there by the step that it is from.
#[derive(Debug, Default)]
struct Room {
    taken: usize,
    by_address: HashMap<IpAddr, BTreeMap<u64, u64>>,
}

impl<T> Default for Guests<T> {
    fn default() -> Self {
        Guests { steps: 0, present: HashMap::new(), rooms: HashMap::new() }
    }
}

impl<T> Guests<T> {
    /// A connection was accepted: its number.
    pub fn enter(&mut self, from: IpAddr, ticket: T) -> u64 {
        self.steps += 1;
        let id = self.steps;
        self.present.insert(id, Guest { from, standing: Standing::Arriving, since: id, _ticket: ticket });
        self.take_place(id);
        id
    }

    /// It has come further, or has to begin again.
    pub fn stands(&mut self, id: u64, standing: Standing) {
        self.steps += 1;
        self.free_place(id);
        // Absent: its place was given to another, and it ends in a moment.
        let Some(guest) = self.present.get_mut(&id) else { return };
        (guest.standing, guest.since) = (standing, self.steps);
        self.take_place(id);
    }

    /// Whether its last request had the token.
    pub fn is_known(&self, id: u64) -> bool {
        self.present.get(&id).is_some_and(|guest| guest.standing == Standing::Known)
    }

    /// It was closed.
    pub fn leave(&mut self, id: u64) {
        self.free_place(id);
        self.present.remove(&id);
    }

    fn free_place(&mut self, id: u64) {
        let Some(guest) = self.present.get(&id) else { return };
        let room = self.rooms.entry(guest.standing).or_default();
        let Some(alike) = room.by_address.get_mut(&guest.from) else { return };
        room.taken -= usize::from(alike.remove(&guest.since).is_some());
        if alike.is_empty() {
            room.by_address.remove(&guest.from);
        }
    }

    fn take_place(&mut self, id: u64) {
        let Some(guest) = self.present.get(&id) else { return };
        let room = self.rooms.entry(guest.standing).or_default();
        room.by_address.entry(guest.from).or_default().insert(guest.since, id);
        room.taken += 1;
        if room.taken > guest.standing.room() {
            let crowd =
                room.by_address.values().max_by_key(|alike| (alike.len(), Reverse(alike.keys().next().copied())));
            if let Some(oldest) = crowd.and_then(|alike| alike.values().next().copied()) {
                self.leave(oldest);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CROWD: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
    const OTHER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));

    #[test]
    fn a_crowd_from_one_address_crowds_out_only_itself() {
        let mut guests = Guests::default();
        let other = guests.enter(OTHER, ());
        let crowd: Vec<u64> = (0..10_000).map(|_| guests.enter(CROWD, ())).collect();
        assert!(guests.present.contains_key(&other));
        assert_eq!(guests.present.len(), Standing::Arriving.room());
        // The newest are those that are left.
        assert!(crowd[crowd.len() - 100..].iter().all(|id| guests.present.contains_key(id)));
    }

    #[test]
    fn who_has_the_token_stays_whatever_others_do_from_the_same_address() {
        let mut guests = Guests::default();
        let operator = guests.enter(CROWD, ());
        guests.stands(operator, Standing::Asking);
        guests.stands(operator, Standing::Known);
        for _ in 0..2_000 {
            let id = guests.enter(CROWD, ());
            guests.stands(id, Standing::Asking);
        }
        for _ in 0..2_000 {
            guests.enter(CROWD, ());
        }
        // Its next request begins among the others, as their newest.
        guests.stands(operator, Standing::Asking);
        guests.stands(operator, Standing::Known);
        assert!(guests.present.contains_key(&operator));
        let most = [Standing::Arriving, Standing::Asking].map(Standing::room).iter().sum::<usize>() + 1;
        assert!(guests.present.len() <= most, "{}", guests.present.len());
        assert!(guests.is_known(operator));
        guests.leave(operator);
        guests.stands(operator, Standing::Known);
        assert!(!guests.is_known(operator));
    }
}
