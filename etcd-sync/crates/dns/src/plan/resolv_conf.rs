//! Parses the `nameserver` lines of `/etc/resolv.conf` (resolv.conf(5)).

/// Returns the first three name servers. The C library ignores any others.
pub fn nameservers(text: &str) -> Vec<String> {
    let servers = text.lines().filter_map(|line| {
        let mut words = line.split_whitespace();
        (words.next()? == "nameserver").then(|| words.next().map(str::to_owned))?
    });
    servers.take(NAMESERVERS_MAX).collect()
}

/// `MAXNS` of the C libraries.
const NAMESERVERS_MAX: usize = 3;

#[cfg(test)]
mod tests {
    use super::nameservers;

    #[test]
    fn only_the_first_three_nameservers_are_read() {
        let text = "# nameserver 1.1.1.1\nsearch a b\n nameserver\t10.0.0.1 # first\nnameserver fd00::1\nnameserver\n\
                    options ndots:5\nnameserver 10.0.0.3\nnameserver 10.0.0.4\n";
        assert_eq!(nameservers(text), ["10.0.0.1", "fd00::1", "10.0.0.3"]);
        assert!(nameservers("").is_empty());
    }
}
