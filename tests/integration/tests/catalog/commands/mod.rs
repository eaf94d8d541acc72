//! The commands that read the database.
