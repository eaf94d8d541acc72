//! Opens an etcd snapshot, and reads its keys. Code belongs here if it knows etcd's files: the pure module [`mod@format`]
//! decodes the database, and [`mod@file`] unpacks and verifies it. The choice of objects to restore belongs in the program.

pub mod file;
pub mod format;
