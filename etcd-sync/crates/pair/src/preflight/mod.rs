//! The observation before a copy, and the checks that need no more. The program lists them with all other checks.

pub mod copy;
mod options;
pub mod reviewed;
pub mod sources;

pub use self::copy::links::overlap_failure;
pub use self::copy::{CopyChecks, CopyObservation, Prober, observe_before_copy};
pub use self::options::Clients;
pub use self::reviewed::{apply_reviews, is_reviewed};
pub use self::sources::prefixes::is_plain_pair;

/// Declares a struct of facts, each with the expression that reads it. Its function `read` runs them concurrently.
#[macro_export]
macro_rules! observation {
    (
        $(#[$meta:meta])*
        pub struct $name:ident($context:ident: $source:ty) {
            $($(#[$doc:meta])* $field:ident: $fact:ty = $read:expr,)*
        }
    ) => {
        $(#[$meta])*
        pub struct $name {
            $($(#[$doc])* pub $field: $fact,)*
        }

        impl $name {
            pub async fn read($context: &$source) -> $name {
                // Boxed, because an unoptimized build copies futures on the stack.
                let ($($field,)*) = tokio::join!($(Box::pin(async { $read })),*);
                $name { $($field: $field.into(),)* }
            }
        }
    };
}
