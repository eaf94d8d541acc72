//! The dashboard's files, built into the program.

use axum::response::Response;
use rust_embed::RustEmbed;

#[derive(RustEmbed)]
#[folder = "assets/"]
pub struct Assets;

pub async fn dashboard() -> Response {
    common_http::assets::file::<Assets>("index.html")
}

#[cfg(test)]
mod tests {
    use common_http::assets::{SharedAssets, content_type};

    use super::*;

    #[test]
    fn assets_have_content_types_and_reference_no_external_host() {
        let names: Vec<_> = Assets::iter().chain(SharedAssets::iter()).collect();
        assert!(names.iter().any(|name| name == "index.html") && names.iter().any(|name| name == "login.html"));
        for name in names.into_iter().filter(|name| !name.ends_with(".d.ts")) {
            assert_ne!(content_type(&name), "application/octet-stream", "{name}");
            let data = Assets::get(&name).or_else(|| SharedAssets::get(&name)).unwrap().data;
            let text = String::from_utf8(data.into_owned()).unwrap();
            let outside: Vec<&str> =
                text.split("://").skip(1).filter(|rest| !rest.starts_with("www.w3.org/")).collect();
            assert!(outside.is_empty(), "{name} names another host: {outside:?}");
        }
    }
}
