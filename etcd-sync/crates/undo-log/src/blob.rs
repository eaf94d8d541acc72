//! Segments and values that need not be in memory.

use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;

/// Bytes that are loaded when they are needed. A clone shares them.
#[derive(Clone)]
pub struct Blob(Place);

/// Holds the bytes of blobs outside the memory.
pub trait BlobStore: Send + Sync {
    fn read(&self, offset: u64, size: usize) -> io::Result<Bytes>;
}

#[derive(Clone)]
enum Place {
    Memory(Bytes),
    Store { store: Arc<dyn BlobStore>, offset: u64, size: usize },
}

impl Blob {
    pub fn stored(store: Arc<dyn BlobStore>, offset: u64, size: usize) -> Blob {
        Blob(Place::Store { store, offset, size })
    }

    pub fn size(&self) -> usize {
        match &self.0 {
            Place::Memory(bytes) => bytes.len(),
            Place::Store { size, .. } => *size,
        }
    }

    pub fn load(&self) -> io::Result<Bytes> {
        match &self.0 {
            Place::Memory(bytes) => Ok(bytes.clone()),
            Place::Store { store, offset, size } => store.read(*offset, *size),
        }
    }

    pub fn concat(blobs: &[Blob]) -> io::Result<Bytes> {
        let mut all = Vec::new();
        for blob in blobs {
            all.extend_from_slice(&blob.load()?);
        }
        Ok(all.into())
    }

    pub fn equals(&self, other: &Blob) -> io::Result<bool> {
        Ok(self.size() == other.size() && self.load()? == other.load()?)
    }
}

impl From<Bytes> for Blob {
    fn from(bytes: Bytes) -> Blob {
        Blob(Place::Memory(bytes))
    }
}

impl Default for Blob {
    fn default() -> Blob {
        Bytes::new().into()
    }
}

/// Prints only the size, because the bytes may be a secret.
impl fmt::Debug for Blob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Blob({} bytes)", self.size())
    }
}
