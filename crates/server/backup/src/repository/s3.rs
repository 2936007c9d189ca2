//! Deletes and moves objects of an S3 repository with curl, which signs the requests.

use crate::{
    error_context,
    program::{self, MemoryFile},
};
use model::{
    Error, Result,
    backup::{BucketLookup, session::Access},
    error::sanitise_message,
};
use std::{fs, io};

/// The credentials that restic uses if the backup has none.
const ROOTS_CREDENTIALS: &str = "/root/.aws/credentials";
/// The region of a bucket whose server names none.
const DEFAULT_REGION: &str = "us-east-1";
/// The SHA-256 of an empty body. S3 requires it in a header, which older versions of curl do not add.
const EMPTY_BODY_HASH: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
/// The timeout of one request, in seconds.
const REQUEST_TIMEOUT: &str = "120";

/// The bucket of a repository.
pub struct Bucket<'a> {
    scheme: &'a str,
    host: &'a str,
    name: &'a str,
    /// The repository's path in the bucket. It may be empty.
    prefix: &'a str,
    lookup: BucketLookup,
    region: String,
    /// The lines of curl's configuration that authenticate a request.
    login: String,
}

impl<'a> Bucket<'a> {
    /// Reads the credentials, and asks the server for the region unless the backup sets it.
    pub fn open(access: &'a Access) -> Result<Self> {
        let credentials = access.credentials.clone().or_else(|| fs::read_to_string(ROOTS_CREDENTIALS).ok());
        let login = credentials.as_deref().and_then(login).ok_or_else(|| {
            Error::failed("this step needs an S3 access key, and cannot use the machine's role")
                .hint("give one: roost backup set <name> --s3-credentials <file>")
        })?;
        let mut bucket = Self::new(access, login);
        if access.s3_region.is_none() {
            // A refusal may name the region too, so the status does not matter.
            let answer = bucket.curl(&setting("url", &format!("{}/?location=", bucket.base_url())))?;
            bucket.region = region_in(&answer).unwrap_or(DEFAULT_REGION).to_owned();
        }
        Ok(bucket)
    }

    fn new(access: &'a Access, login: String) -> Self {
        let rest = access.repository.strip_prefix("s3:").unwrap_or_default();
        let (scheme, rest) = rest.split_once("://").unwrap_or(("https", rest));
        let (host, path) = rest.split_once('/').unwrap_or_default();
        let (name, prefix) = path.split_once('/').unwrap_or((path, ""));
        let region = access.s3_region.clone().unwrap_or_else(|| DEFAULT_REGION.to_owned());
        Self { scheme, host, name, prefix, lookup: access.s3_lookup.unwrap_or_default(), region, login }
    }

    fn base_url(&self) -> String {
        let Self { scheme, name, region, .. } = self;
        // Amazon's global endpoint redirects the requests for buckets of other regions.
        let host = if self.host == "s3.amazonaws.com" { format!("s3.{region}.amazonaws.com") } else { self.host.to_owned() };
        match self.lookup {
            BucketLookup::Dns => format!("{scheme}://{name}.{host}"),
            BucketLookup::Auto | BucketLookup::Path => format!("{scheme}://{host}/{name}"),
        }
    }

    /// Returns the percent-encoded key of a repository's file, with a leading slash.
    fn key(&self, path: &str) -> String {
        let mut key = String::new();
        for part in self.prefix.split('/').chain(path.split('/')).filter(|part| !part.is_empty()) {
            key.push('/');
            for byte in part.bytes() {
                if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
                    key.push(char::from(byte));
                } else {
                    key.push_str(&format!("%{byte:02X}"));
                }
            }
        }
        key
    }

    fn url_setting(&self, path: &str) -> String {
        setting("url", &format!("{}{}", self.base_url(), self.key(path)))
    }

    /// Deletes files in the given order, and stops at the first failure.
    pub fn delete(&self, paths: &[String]) -> Result<()> {
        let urls: String = paths.iter().map(|path| self.url_setting(path)).collect();
        self.curl(&format!("fail\nfail-early\nrequest = DELETE\n{urls}")).map(drop)
    }

    pub fn rename(&self, from: &str, to: &str) -> Result<()> {
        let source = setting("header", &format!("x-amz-copy-source: /{}{}", self.name, self.key(from)));
        let answer = self.curl(&format!("request = PUT\nheader = \"Content-Length: 0\"\n{source}{}", self.url_setting(to)))?;
        // A copy can fail after the status 200 has been sent.
        if !answer.contains("<CopyObjectResult") {
            // The rest of a refusal can repeat the request, with its access key and session token.
            let code = element(&answer, "Code").unwrap_or("no error code");
            return Err(Error::failed(format!("the S3 server has not copied {from}: {code}")));
        }
        self.delete(&[from.to_owned()])
    }

    /// Runs curl with these further lines of configuration, and returns the bodies of the responses.
    fn curl(&self, settings: &str) -> Result<String> {
        let signing = setting("aws-sigv4", &format!("aws:amz:{}:s3", self.region));
        let hash = setting("header", &format!("x-amz-content-sha256: {EMPTY_BODY_HASH}"));
        let configuration = MemoryFile::new(&format!("{}{signing}{hash}{settings}", self.login))?;
        let mut command = program::command("curl");
        command.args(["--disable", "--silent", "--show-error", "--globoff", "--max-time", REQUEST_TIMEOUT, "--config"]);
        let ended = command.arg(configuration.path()).output().map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => Error::failed("curl is not installed").hint("install it: apt install curl"),
            _ => error_context("start curl")(error),
        })?;
        if !ended.status.success() {
            let said = sanitise_message(String::from_utf8_lossy(&ended.stderr).trim());
            return Err(Error::failed(format!("a request for the S3 bucket {} has failed", self.name)).detail(said));
        }
        Ok(String::from_utf8_lossy(&ended.stdout).into_owned())
    }
}

/// Formats a line of curl's configuration.
fn setting(name: &str, value: &str) -> String {
    format!("{name} = \"{}\"\n", value.replace('\\', "\\\\").replace('"', "\\\""))
}

/// Returns curl's settings for the default profile of an AWS credentials file.
fn login(credentials: &str) -> Option<String> {
    let value = |key: &str| {
        let profile = credentials.lines().map(str::trim).skip_while(|line| *line != "[default]").skip(1);
        let mut pairs = profile.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once('='));
        pairs.find(|(name, _)| name.trim() == key).map(|(_, value)| value.trim())
    };
    let user = setting("user", &format!("{}:{}", value("aws_access_key_id")?, value("aws_secret_access_key")?));
    let token = value("aws_session_token").map(|token| setting("header", &format!("x-amz-security-token: {token}")));
    Some(format!("{user}{}", token.unwrap_or_default()))
}

/// Returns the region that the response to a `GetBucketLocation` request names.
fn region_in(xml: &str) -> Option<&str> {
    element(xml, "LocationConstraint").or_else(|| element(xml, "Region"))
}

/// Returns the text of the first element with this name, if it is a single word.
fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (before, _) = xml.split_once(&format!("</{name}>"))?;
    let (_, word) = before.rsplit_once('>')?;
    (!word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))).then_some(word)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url(repository: &str, s3_lookup: Option<BucketLookup>) -> String {
        let (repository, passphrase, s3_region) = (repository.to_owned(), String::new(), Some("eu-west-1".to_owned()));
        let access = Access { repository, passphrase, credentials: None, known_hosts: None, s3_region, s3_lookup };
        let bucket = Bucket::new(&access, String::new());
        format!("{}{}", bucket.base_url(), bucket.key("data/ab"))
    }

    #[test]
    fn a_file_is_addressed_in_the_style_and_region_of_its_bucket() {
        assert_eq!(url("s3:http://nas:9000/bucket/a b/", None), "http://nas:9000/bucket/a%20b/data/ab");
        assert_eq!(url("s3:https://nas/bucket", Some(BucketLookup::Dns)), "https://bucket.nas/data/ab");
        assert_eq!(url("s3:s3.amazonaws.com/bucket/x", None), "https://s3.eu-west-1.amazonaws.com/bucket/x/data/ab");
        assert_eq!(region_in(r#"<LocationConstraint xmlns="x">eu-west-1</LocationConstraint>"#), Some("eu-west-1"));
        assert_eq!(region_in("<Error><Region>garage</Region></Error>"), Some("garage"));
        assert_eq!(region_in("<LocationConstraint></LocationConstraint>"), None);
    }

    #[test]
    fn only_the_code_of_a_refusal_is_read() {
        let refusal = "<Error><Code>SignatureDoesNotMatch</Code><CanonicalRequest>token:secret</CanonicalRequest></Error>";
        assert_eq!([element(refusal, "Code"), element("Bad Gateway", "Code")], [Some("SignatureDoesNotMatch"), None]);
    }

    #[test]
    fn only_the_default_profile_is_used() {
        let other = "[other]\naws_access_key_id = no\naws_secret_access_key = no\naws_session_token = no\n";
        let file = format!("{other}[default]\naws_access_key_id=id\naws_secret_access_key = a\"b=\n{other}");
        assert_eq!(login(&file).as_deref(), Some("user = \"id:a\\\"b=\"\n"));
        assert_eq!(login(other), None);
    }
}
