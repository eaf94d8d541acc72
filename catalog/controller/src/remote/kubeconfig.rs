//! Reads an untrusted kubeconfig. Errors never quote it.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use common_text::encoding;
use serde::Deserialize;
use serde_json::Value;

use super::endpoint::{Credentials, Endpoint, Impersonation};

const BYTES_MAX: usize = 1 << 20;
const DEPTH_MAX: usize = 64;

/// Fields that would run a program, read a file, or send traffic to a second address, by list and entry.
const UNSAFE_FIELDS: [(&str, &str, &[&str]); 2] = [
    ("clusters", "cluster", &["certificate-authority", "proxy-url"]),
    ("users", "user", &["exec", "auth-provider", "tokenFile", "client-certificate", "client-key"]),
];

/// Returns the server and credentials of the current context. Unsafe fields are refused in all contexts.
pub fn parse(bytes: &[u8]) -> Result<Endpoint, String> {
    let config = parse_yaml(bytes)?;
    for (list, entry, fields) in UNSAFE_FIELDS {
        for (index, named) in entries(&config, list).iter().enumerate() {
            let is_set = |field: &&&str| !matches!(&named[entry][**field], Value::Null) && named[entry][**field] != "";
            if let Some(field) = fields.iter().find(is_set) {
                return Err(format!(
                    "the kubeconfig sets {list}[{index}].{entry}.{field}, which is not allowed. Use only inline \
                     certificates, keys, tokens and passwords"
                ));
            }
        }
    }
    let find =
        |list, name: &Value| entries(&config, list).iter().find(|named| name.is_string() && named["name"] == *name);
    let context = find("contexts", &config["current-context"]).ok_or("the kubeconfig has no current context")?;
    let context = &context["context"];
    let cluster =
        &find("clusters", &context["cluster"]).ok_or("the kubeconfig lacks the cluster of its context")?["cluster"];
    let user = match text(context, "user")? {
        Some(_) => &find("users", &context["user"]).ok_or("the kubeconfig lacks the user of its context")?["user"],
        None => &Value::Null,
    };
    let impersonation = Option::<Impersonation>::deserialize(user);
    let credentials = Credentials {
        ca: data(cluster, "certificate-authority-data")?,
        server_name: text(cluster, "tls-server-name")?,
        token: text(user, "token")?.map(String::into_bytes),
        cert: data(user, "client-certificate-data")?,
        key: data(user, "client-key-data")?,
        username: text(user, "username")?,
        password: text(user, "password")?,
        impersonation: impersonation.map_err(|_| "the kubeconfig's user is malformed")?.unwrap_or_default(),
    };
    if cluster["insecure-skip-tls-verify"] == true {
        let problem = "the kubeconfig sets insecure-skip-tls-verify, but credentials go only to a verified server. \
                       Replace it with certificate-authority-data";
        return Err(problem.to_owned());
    }
    let server = text(cluster, "server")?.ok_or("the kubeconfig's cluster has no server")?;
    Endpoint::new(&server, credentials).map_err(|error| error.to_string())
}

fn parse_yaml(bytes: &[u8]) -> Result<Value, String> {
    if bytes.len() > BYTES_MAX {
        return Err(format!("the kubeconfig has {} bytes, and the limit is {BYTES_MAX} (1 MiB)", bytes.len()));
    }
    let text = encoding::decode(bytes).map_err(|error| format!("the kubeconfig cannot be read: {error}"))?;
    // The budget also counts the values that aliases repeat.
    let budget = serde_saphyr::budget! { max_total_scalar_bytes: BYTES_MAX, max_depth: DEPTH_MAX, max_nodes: 100_000 };
    let options = serde_saphyr::options! { budget: budget };
    let documents = serde_saphyr::from_multiple_with_options::<Value>(&text, options);
    let documents = documents.map_err(|error| {
        let place = error.location().map(|at| format!(" (line {}, column {})", at.line(), at.column()));
        format!(
            "the kubeconfig is not valid YAML, or exceeds 1 MiB with aliases expanded, {DEPTH_MAX} levels or 100,000 values{}",
            place.unwrap_or_default()
        )
    })?;
    let mut documents = documents.into_iter().filter(|document| !document.is_null());
    match (documents.next(), documents.next()) {
        (Some(config), None) if config.is_object() => Ok(config),
        _ => Err("the kubeconfig must be one YAML mapping. Check that it is base64-encoded exactly once".to_owned()),
    }
}

fn entries<'a>(config: &'a Value, list: &str) -> &'a [Value] {
    config[list].as_array().map_or(&[], Vec::as_slice)
}

fn text(object: &Value, field: &str) -> Result<Option<String>, String> {
    match &object[field] {
        Value::Null => Ok(None),
        Value::String(text) => Ok(Some(text.clone()).filter(|text| !text.is_empty())),
        _ => Err(format!("the kubeconfig's {field} is not a string. Put it in quotes")),
    }
}

fn data(object: &Value, field: &str) -> Result<Option<Vec<u8>>, String> {
    let decode = |text: String| STANDARD.decode(text.split_whitespace().collect::<String>());
    text(object, field)?.map(decode).transpose().map_err(|_| format!("the kubeconfig's {field} is not base64"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kubeconfig(cluster: &str, user: &str) -> String {
        format!(
            "current-context: x\ncontexts: [{{name: x, context: {{cluster: c, user: u}}}}]\n\
             clusters: [{{name: c, cluster: {{server: 'https://a.example', {cluster}}}}}]\n\
             users: [{{name: u, user: {{token: s3cr3t}}}}, {{name: unused, user: {{{user}}}}}]\n"
        )
    }

    fn error(text: &str) -> String {
        let error = parse(text.as_bytes()).err().expect("the kubeconfig is refused");
        assert!(!error.contains("s3cr3t"), "{error}");
        error
    }

    #[test]
    fn inline_credentials_of_the_current_context_are_read() {
        let text = format!("\u{feff}{}---\n", kubeconfig("tls-server-name: b, proxy-url: ''", "exec: null"));
        let endpoint = parse(text.replace('\n', "\r\n").as_bytes()).unwrap();
        assert_eq!(endpoint.url(), "https://a.example");
        assert_eq!(endpoint.credentials.token.as_deref(), Some(&b"s3cr3t"[..]));
        assert_eq!(endpoint.credentials.server_name.as_deref(), Some("b"));
    }

    #[test]
    fn kubeconfig_that_skips_verification_is_rejected() {
        assert!(error(&kubeconfig("insecure-skip-tls-verify: true", "")).contains("certificate-authority-data"));
        assert!(parse(kubeconfig("insecure-skip-tls-verify: false", "").as_bytes()).is_ok());
    }

    #[test]
    fn kubeconfig_in_utf16_is_read() {
        let text = format!("\u{feff}{}", kubeconfig("", ""));
        let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(parse(&bytes).unwrap().url(), "https://a.example");
    }

    #[test]
    fn unsafe_kubeconfig_fields_are_rejected_even_in_unused_entries() {
        for field in UNSAFE_FIELDS[0].2 {
            assert!(
                error(&kubeconfig(&format!("{field}: s3cr3t"), "")).contains(&format!("clusters[0].cluster.{field},"))
            );
        }
        for field in UNSAFE_FIELDS[1].2 {
            assert!(error(&kubeconfig("", &format!("{field}: s3cr3t"))).contains(&format!("users[1].user.{field},")));
        }
        assert!(error(&kubeconfig("", "<<: {exec: {command: s3cr3t}}")).contains("user.exec"));
    }

    #[test]
    fn kubeconfig_is_accepted_at_size_limit_and_rejected_above_it() {
        let text = kubeconfig("", "");
        let full = format!("{text}x: {}", "a".repeat(BYTES_MAX - text.len() - 3));
        assert!(parse(full.as_bytes()).is_ok());
        assert!(error(&format!("{full}a")).contains("1048577 bytes"));
    }

    #[test]
    fn kubeconfig_with_excessive_yaml_aliases_or_nesting_is_rejected() {
        let text = kubeconfig("", "");
        let aliases = |count| format!("{text}x: &x {}\ny: [{}]", "a".repeat(100_000), "*x, ".repeat(count));
        assert!(parse(aliases(9).as_bytes()).is_ok());
        assert!(error(&aliases(10)).contains("aliases expanded"));
        let nested = |levels| format!("{text}x: {}{}", "[".repeat(levels), "]".repeat(levels));
        let check = move || (parse(nested(63).as_bytes()).is_ok(), parse(nested(64).as_bytes()).is_ok());
        let result = std::thread::scope(|scope| {
            std::thread::Builder::new().stack_size(32 << 20).spawn_scoped(scope, check).unwrap().join().unwrap()
        });
        assert_eq!(result, (true, false));
    }

    #[test]
    fn parse_errors_do_not_leak_kubeconfig_content() {
        for text in ["s3cr3t", "a: [s3cr3t", "a: s3cr3t", "a: 1\n---\nb: s3cr3t", ""] {
            assert!(error(text).starts_with("the kubeconfig "));
        }
        assert!(error(&kubeconfig("certificate-authority-data: 's3cr3t!'", "")).contains("not base64"));
    }
}
