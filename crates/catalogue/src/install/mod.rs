//! An app put together as somebody asks for it: itself, its database, what it needs beside it, what each of them is told, and the
//! containers that all this comes to. Pure.

mod containers;
mod parts;
mod resolve_settings;

pub use parts::Part;
pub use resolve_settings::ConfiguredPart;

use crate::{
    address::Address,
    app::{App, Engine},
    catalogue::Catalogue,
    error::RequestError,
    template::UrlPart,
};
use api::{
    Error, Name, Result,
    cluster::app::{AppRecord, GetRequest, Origin},
    spec::{Protocol, PublishedPort},
};
use std::net::Ipv4Addr;

/// Port of HTTP when an address says none.
const DEFAULT_HTTP_PORT: u16 = 80;

/// An app that is asked for, beside what is known of it.
#[derive(Clone, Copy)]
pub struct Installation<'a> {
    /// Where apps are looked up.
    pub catalogue: &'a Catalogue,
    /// What it is to be called.
    pub name: &'a Name,
    /// What is asked for.
    pub request: &'a GetRequest,
    /// What is remembered of it.
    pub record: Option<&'a AppRecord>,
    /// Names of containers end in this.
    pub domain: &'a str,
}

/// How an app is reached from outside.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exposure {
    /// Ports of its server that lead to it.
    pub publish: Vec<PublishedPort>,
    /// Host names that lead to its server.
    pub hosts: Vec<String>,
    /// A web server has these host names as sites.
    pub site: bool,
    /// It serves them by HTTPS.
    pub https: bool,
}

impl<'a> Installation<'a> {
    /// The app. What is there under this name must be the same.
    pub fn app(&self) -> Result<&'a App> {
        let app = self.catalogue.find(&self.request.app)?;
        match self.record.filter(|record| record.app != app.id) {
            Some(record) => Err(Error::conflict(format!("{} was got as {}, and its data is there", self.name, record.app))
                .hint(format!("get {} under another name, or: roost apps delete {}", app.id, self.name))),
            None => Ok(app),
        }
    }

    /// The address people reach it at: the one asked for, else the one of before.
    pub fn url(&self) -> Option<&'a str> {
        self.request.url.as_deref().or_else(|| self.record?.url.as_deref())
    }

    /// The kind of database asked for, which must be the one that has its data.
    fn engine(&self) -> Result<Option<Engine>> {
        let asked = self.request.database.as_deref().map(parse_engine).transpose()?;
        let before = self.record.and_then(|record| parts::recorded_engine(self.catalogue, record));
        match (asked, before) {
            (Some(asked), Some(before)) if asked != before => {
                Err(Error::conflict(format!("the data of {} is in a {before} database, not in {asked}", self.name)))
            }
            (asked, before) => Ok(asked.or(before)),
        }
    }

    /// What a part was made from before, else what is asked for. None: whatever can be had.
    pub fn origin(&self, part: &Part) -> Result<Option<Origin>> {
        let known = self.record.and_then(|record| record.parts.iter().find(|known| known.container == part.container));
        let before = known.map(|known| if known.packages { Origin::Packages } else { Origin::Image });
        // What is needed beside an app may have no recipe though the app has.
        let meant = |origin: &Origin| *origin != Origin::Packages || part.app.packages.is_some() || part.container == *self.name;
        match (self.request.from.filter(meant), before) {
            (Some(asked), Some(before)) if asked != before => {
                let was = if before == Origin::Packages { "packages" } else { "its makers' image" };
                Err(Error::conflict(format!("the data of {} was made with {was}: leave --from out", part.container)))
            }
            (Some(Origin::Packages), _) if part.app.packages.is_none() => Err(no_packages_error(&part.app)),
            (asked, before) => Ok(asked.or(before)),
        }
    }

    /// How the app itself is reached.
    pub fn exposure(&self) -> Result<Exposure> {
        let mut reach = Exposure { publish: self.request.publish.clone(), ..Exposure::default() };
        let app = self.app()?;
        for range in &app.publish {
            if self.request.publish.iter().all(|asked| asked.container_ports().overlap(*range).is_none()) {
                let (first, count, protocol) = (range.first, range.count(), range.protocol);
                reach.publish.push(PublishedPort { host: first, container: first, count, protocol, address: None });
            }
        }
        let Some(url) = self.url() else { return Ok(reach) };
        reach.https = url.starts_with("https://");
        let is_known = self.record.is_some_and(|record| record.url.as_deref() == Some(url));
        if reach.https && !(self.request.https || self.request.acme.is_some() || is_known) {
            return Err(Error::usage(format!(
                "{url} is not served: apps answer HTTP only; add --acme EMAIL or --https for a certificate"
            )));
        }
        let (host, port) = parse_host_and_port(url, self.domain)?;
        reach.site = host.is_some() && port.is_none();
        if reach.https && !reach.site {
            return Err(Error::usage(format!("{url} is not served: HTTPS needs a host name without a port")));
        }
        if reach.site && !is_known && Address::parse(url).is_some_and(|address| address.has_path()) {
            return Err(Error::usage(format!("{url} is not served: an app gets a whole host name, so leave out the path")));
        }
        let web = app.web.or_else(|| app.packaged().and_then(|packaged| packaged.web));
        let web =
            web.ok_or_else(|| Error::usage(format!("{} answers no HTTP: leave -u out", app.id)).hint("publish a port with -p"))?;
        let bare = PublishedPort {
            host: port.unwrap_or(DEFAULT_HTTP_PORT),
            container: web,
            count: 1,
            protocol: Protocol::Tcp,
            address: None,
        };
        reach.publish.extend((!reach.site).then_some(bare));
        reach.hosts.extend(host);
        Ok(reach)
    }
}

/// The error for an app that cannot be made of packages.
pub fn no_packages_error(app: &App) -> Error {
    Error::usage(format!("{} cannot be made of packages", app.id))
        .hint("those that can: roost apps --filter packages=, or leave --from out")
}

fn parse_engine(word: &str) -> Result<Engine> {
    Engine::from_name(word).ok_or_else(|| {
        let known: Vec<&str> = Engine::ALL.into_iter().map(Engine::as_str).collect();
        Error::usage(format!("{word:?} is not a kind of database: use one of {}", known.join(", ")))
    })
}

/// The host name of an address, if it is a name, and its port.
fn parse_host_and_port(url: &str, domain: &str) -> Result<(Option<String>, Option<u16>)> {
    let address = Address::parse(url).ok_or_else(|| Error::from(RequestError::BadUrl { url: url.to_owned() }))?;
    let host = address.part(UrlPart::Host);
    let is_number = host.parse::<Ipv4Addr>().is_ok();
    if !is_number {
        api::spec::validate::check(api::spec::validate::hosts(std::slice::from_ref(&host), domain))?;
    }
    Ok((Some(host).filter(|_| !is_number), address.port()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses() {
        let of = |url: &str| parse_host_and_port(url, "internal").map_err(|error| error.message);
        assert_eq!(of("blog.example"), Ok((Some("blog.example".into()), None)));
        assert_eq!(of("http://Blog.example:8080/"), Ok((Some("blog.example".into()), Some(8080))));
        assert_eq!(of("10.0.0.5"), Ok((None, None)));
        assert_eq!(of("https://blog.example"), Ok((Some("blog.example".into()), None)));
        assert!(of("ftp://blog.example").is_err_and(|why| why.contains("is not an address")));
        assert!(of("blog").is_err_and(|why| why.contains("\"blog\" is not a host name")));
    }
}
