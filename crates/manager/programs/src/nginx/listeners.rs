//! Generates the `listen` directives of the public ports.
//!
//! Nginx does not start with an IPv6 listener on a kernel without IPv6. Each such directive therefore has its own file, which Nginx
//! finds through a link that `control.sh` creates only if the kernel has IPv6.

use super::Nginx;
use crate::ConfigDir;

/// The pattern that matches that link. Unlike a plain path, a pattern in `include` may match nothing.
const IPV6_LINK: &str = "/dev/shm/ipv6*";

/// The way in which a `server` block listens.
#[derive(Clone, Copy)]
pub enum Listener {
    Http,
    Https,
    /// The block for requests that name no known host. Its use of the PROXY protocol applies to all blocks on the port.
    DefaultHttp,
    DefaultHttps,
}

impl Listener {
    /// Returns the name of the file that holds the directive for IPv6.
    const fn file(self) -> &'static str {
        match self {
            Self::Http => "listen-http.conf",
            Self::Https => "listen-https.conf",
            Self::DefaultHttp => "listen-default-http.conf",
            Self::DefaultHttps => "listen-default-https.conf",
        }
    }
}

impl Nginx<'_> {
    /// Returns a listener's port and parameters. Nginx 1.25 deprecates the `http2` parameter in favour of a directive, but earlier
    /// versions support only the parameter.
    fn listen_arguments(&self, listener: Listener) -> String {
        let default = if self.balancers.is_empty() { "default_server" } else { "default_server proxy_protocol" };
        match listener {
            Listener::Http => format!("{}{}", self.port, if self.plain_http2 { " http2" } else { "" }),
            Listener::Https if self.any_name => "443 ssl http2".to_owned(),
            // The default server turns HTTP/2 on for the whole port. Nginx 1.25 would warn of the parameter once for each site.
            Listener::Https => "443 ssl".to_owned(),
            Listener::DefaultHttp => format!("{} {default}", self.port),
            Listener::DefaultHttps => format!("443 ssl http2 {default}"),
        }
    }

    /// Generates the directives with which a `server` block listens.
    pub(super) fn listen(&self, listener: Listener) -> String {
        let mut text = format!("listen {};\n", self.listen_arguments(listener));
        text.extend(self.ipv6.then(|| format!("include {IPV6_LINK}/{};\n", listener.file())));
        text
    }

    /// Adds the files that [`Self::listen`] includes.
    pub(super) fn add_ipv6_listeners(&self, dir: &mut ConfigDir) {
        if self.ipv6 {
            for listener in [Listener::Http, Listener::Https, Listener::DefaultHttp, Listener::DefaultHttps] {
                dir.add_text(listener.file(), format!("listen [::]:{};\n", self.listen_arguments(listener)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_servers_expect_the_proxy_protocol_in_both_families() {
        let balancers: [ipnet::IpNet; 1] = ["2001:db8::/32".parse().unwrap()];
        let nginx = Nginx { port: 80, ipv6: true, balancers: &balancers, ..Nginx::default() };
        let text = nginx.sites();
        for (listener, port) in [(Listener::DefaultHttp, "80"), (Listener::DefaultHttps, "443 ssl http2")] {
            let both = format!("listen {port} default_server proxy_protocol;\n    include {IPV6_LINK}/{};\n", listener.file());
            assert!(text.contains(&both), "{text}");
        }
        assert!(!Nginx { ipv6: false, ..nginx }.sites().contains(IPV6_LINK));
    }
}
