//! Finds the one database in a compressed file or an archive.
//!
//! The names in an archive are used only in messages.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek, Write};

use common_text::escape;
use flate2::read::{DeflateDecoder, MultiGzDecoder};
use rawzip::{CompressionMethod, ZipArchive};

use super::error::{Error, FILES_MAX, SIZE_MAX};
use super::locate::temporary_file;
use super::source::Meter;
use crate::format::{Form, HEAD_BYTES, declared_size};

pub(crate) const BUFFER_BYTES: usize = 256 << 10;
/// The limit on the bytes after a database's used pages, or after the end of a tar archive. bbolt adds 16 MiB at a time.
const PADDING_MAX: u64 = 256 << 20;
/// The limit on the headers of one file in a tar archive, which the `tar` crate reads into memory.
const TAR_HEADERS_MAX: u64 = 1 << 20;
/// The limit on layers. A compressed snapshot in a tar.gz has three.
const DEPTH_MAX: usize = 4;

/// Returns a copy of the database.
pub(crate) fn unpack(mut file: File, form: Form) -> Result<File, Error> {
    let mut search = Search::default();
    file.rewind()?;
    match form {
        Form::Zip => search.visit_zip(file)?,
        _ => search.visit(&mut BufReader::new(file), "", 0)?,
    }
    search.database.map(|(_, copy)| copy).ok_or(search.unsupported.unwrap_or(Error::NoDatabase))
}

pub(crate) fn read_head(reader: &mut dyn Read) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    reader.take(HEAD_BYTES as u64).read_to_end(&mut head)?;
    Ok(head)
}

#[derive(Default)]
struct Search {
    /// The database's name in the archive, and its copy.
    database: Option<(String, File)>,
    /// A file that may contain the snapshot, but cannot be opened.
    unsupported: Option<Error>,
    files: usize,
    bytes: u64,
}

impl Search {
    fn visit(&mut self, reader: &mut dyn Read, name: &str, depth: usize) -> Result<(), Error> {
        let head = read_head(reader).map_err(Error::Archive)?;
        let mut whole = head.as_slice().chain(reader);
        match Form::of(&head) {
            Form::Database => self.copy_database(&mut whole, &head, name)?,
            _ if depth == DEPTH_MAX => {}
            Form::Gzip => self.visit(&mut MultiGzDecoder::new(whole), name, depth + 1)?,
            Form::Zstd => self.visit(&mut zstd::Decoder::new(whole).map_err(Error::Archive)?, name, depth + 1)?,
            Form::Tar => self.visit_tar(&mut whole, depth + 1)?,
            // A zip has its directory at the end, so it cannot be read from a stream.
            Form::Zip => self.unsupported = Some(Error::Archive(io::Error::other("it has a zip inside another file"))),
            Form::Age => self.unsupported = Some(Error::Age),
            Form::GardenerDelta => self.unsupported = Some(Error::GardenerDelta),
            Form::OtherCompression(program) => self.unsupported = Some(Error::OtherCompression(program)),
            Form::Other => {}
        }
        Ok(())
    }

    fn visit_tar(&mut self, reader: &mut dyn Read, depth: usize) -> Result<(), Error> {
        let allowance = Cell::new(TAR_HEADERS_MAX);
        let mut archive = tar::Archive::new(Limited { reader: reader.take(SIZE_MAX), allowance: &allowance });
        for entry in archive.entries().map_err(Error::Archive)? {
            let mut entry = entry.map_err(Error::Archive)?;
            self.count(entry.size())?;
            let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            allowance.set(u64::MAX);
            self.visit(&mut entry, &name, depth)?;
            io::copy(&mut entry, &mut io::sink()).map_err(Error::Archive)?;
            allowance.set(TAR_HEADERS_MAX);
        }
        // The checksum of the compression follows the end of the archive.
        let padding =
            io::copy(&mut archive.into_inner().reader.take(PADDING_MAX), &mut io::sink()).map_err(Error::Archive)?;
        if padding < PADDING_MAX { Ok(()) } else { Err(Error::TooMuchPadding) }
    }

    fn visit_zip(&mut self, file: File) -> Result<(), Error> {
        let damaged = |error: rawzip::Error| Error::Archive(io::Error::other(error));
        let mut buffer = vec![0; rawzip::RECOMMENDED_BUFFER_SIZE];
        let archive = ZipArchive::from_file(file, &mut buffer).map_err(damaged)?;
        let mut headers = archive.entries(&mut buffer);
        while let Some(header) = headers.next_entry().map_err(damaged)? {
            self.count(header.uncompressed_size_hint())?;
            let name = String::from_utf8_lossy(header.file_path().as_ref()).into_owned();
            let entry = archive.get_entry(header.wayfinder()).map_err(damaged)?;
            let contents: Box<dyn Read> = match header.compression_method() {
                _ if header.flags().is_encrypted() => {
                    return Err(Error::Archive(io::Error::other("it needs a password")));
                }
                CompressionMethod::STORE => Box::new(entry.reader()),
                CompressionMethod::DEFLATE => Box::new(DeflateDecoder::new(entry.reader())),
                _ => return Err(Error::Archive(io::Error::other("its compression method is not Deflate"))),
            };
            self.visit(&mut entry.verifying_reader(contents), &name, 1)?;
        }
        Ok(())
    }

    /// Counts a file by its declared size, so that a large one is refused before it is unpacked.
    fn count(&mut self, bytes: u64) -> Result<(), Error> {
        self.files += 1;
        self.bytes = self.bytes.saturating_add(bytes);
        if self.files > FILES_MAX || self.bytes > SIZE_MAX { Err(Error::TooLarge) } else { Ok(()) }
    }

    fn copy_database(&mut self, reader: &mut dyn Read, head: &[u8], name: &str) -> Result<(), Error> {
        if let Some((first, _)) = &self.database {
            return Err(Error::SeveralDatabases(escape(first), escape(name)));
        }
        let size = declared_size(head).ok_or(crate::format::Error::NoMetaPage)?;
        if size > SIZE_MAX {
            return Err(Error::TooLarge);
        }
        let mut copy = temporary_file()?;
        let mut limited = reader.take(size + PADDING_MAX);
        let mut meter = Meter::new("unpacking the snapshot", size);
        let mut buffer = vec![0; BUFFER_BYTES];
        while let read @ 1.. = limited.read(&mut buffer).map_err(Error::Archive)? {
            copy.write_all(&buffer[..read]).map_err(Error::TemporaryFile)?;
            meter.add(read);
        }
        if limited.limit() == 0 {
            return Err(Error::TooMuchPadding);
        }
        self.database = Some((name.to_owned(), copy));
        Ok(())
    }
}

/// A reader whose limit can change while an archive borrows it.
struct Limited<'a, R> {
    reader: R,
    allowance: &'a Cell<u64>,
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.reader.read(buffer)?;
        let rest = self.allowance.get().checked_sub(read as u64);
        self.allowance.set(rest.ok_or_else(|| io::Error::other("a file's headers exceed the limit of 1 MiB"))?);
        Ok(read)
    }
}
