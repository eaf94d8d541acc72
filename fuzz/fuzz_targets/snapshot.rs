#![no_main]

use etcd_sync_snapshot::format::{Database, Error, Form, Survey};

fn read(file: &[u8]) -> Result<(), Error> {
    let database = Database::open(file, file.len() as u64)?;
    Survey::of(&database)?;
    database.index(|_| true)?.into_values().try_for_each(|location| database.read(location).map(drop))
}

libfuzzer_sys::fuzz_target!(|file: &[u8]| {
    Form::of(file);
    assert!(!matches!(read(file), Err(Error::Io(_))), "the reader went beyond the end of the file");
});
