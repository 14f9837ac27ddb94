//! A blocking client for a node's HTTP API, with a timeout for each request.

use std::io::{Read as _, Write};
use std::net::SocketAddr;
use std::time::Duration;

use clap::Args;
use mnemon_http::api::{Failure, Status};
use reqwest::Url;
use reqwest::blocking::{ClientBuilder, Response};
use serde::de::DeserializeOwned;

use crate::client::Server;
use crate::error::CliError;
use crate::http_client;
use crate::trust::Trust;

/// The minimum timeout, in seconds, of a RESP connection to the node. Imports send long pipelines over it.
const MIN_RESP_TIMEOUT_SECS: u64 = 60;
/// The maximum size of a response, in bytes.
const MAX_RESPONSE_BYTES: u64 = 64 << 20;

/// The node to connect to.
#[derive(Debug, Clone, Args)]
pub(crate) struct Target {
    /// The node's HTTP address; use https:// for TLS.
    #[arg(long, env = "MNEMON_CONNECT_HTTP", value_name = "URL", default_value = "http://127.0.0.1:7072")]
    connect: String,

    /// The user to authenticate as.
    #[arg(long, env = "MNEMON_LOGIN", value_name = "NAME", default_value = "default")]
    user: String,

    /// The password; prefer the environment variable, which other users of this machine cannot read.
    #[arg(long, env = "MNEMON_PASSWORD", value_name = "PASSWORD", hide_env_values = true)]
    password: Option<String>,

    #[command(flatten)]
    trust: Trust,

    /// Response timeout in seconds.
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = crate::values::seconds(1..=3600))]
    timeout: u64,
}

/// The status and body of a response.
pub(crate) struct HttpReply {
    pub(crate) status: u16,
    pub(crate) text: String,
}

impl Target {
    /// A node without a password or TLS.
    pub(crate) fn at(url: &str) -> Self {
        let trust = Trust { ca: None };
        Self { connect: url.to_owned(), user: "default".to_owned(), password: None, trust, timeout: 10 }
    }

    /// The base URL without a trailing slash. The scheme defaults to `http://`.
    pub(crate) fn url(&self) -> String {
        let url = self.connect.trim_end_matches('/');
        if url.contains("://") { url.to_owned() } else { format!("http://{url}") }
    }

    /// The RESP address of the same node, with the same credentials.
    ///
    /// # Errors
    /// `Unreachable`; `Refused` if the node has no RESP listener.
    pub(crate) fn resp_server(&self) -> Result<Server, CliError> {
        let status: Status = self.read("/api/v1/status")?;
        let address = status.resp.as_deref().and_then(|address| address.parse::<SocketAddr>().ok());
        let address = address.ok_or_else(|| {
            CliError::Refused("the node has no address for Redis clients; start it with --resp".to_owned())
        })?;
        let url = self.url();
        // If the node listens on all interfaces, use the host of its HTTP URL.
        let connect = match Url::parse(&url).ok().as_ref().and_then(Url::host_str) {
            Some(host) if address.ip().is_unspecified() => format!("{host}:{}", address.port()),
            _ => address.to_string(),
        };
        let (user, password, trust) = (self.user.clone(), self.password.clone(), self.trust.clone());
        let tls = url.starts_with("https://");
        Ok(Server { connect, user, password, tls, trust, timeout: self.timeout.max(MIN_RESP_TIMEOUT_SECS) })
    }

    /// Sends a GET request.
    ///
    /// # Errors
    /// `Unreachable`.
    pub(crate) fn get(&self, path: &str) -> Result<HttpReply, CliError> {
        self.said(self.request(path, None)?)
    }

    /// Sends a POST request with a JSON body.
    ///
    /// # Errors
    /// `Unreachable`; the outcome of the request is then unknown.
    pub(crate) fn post(&self, path: &str, body: &[u8]) -> Result<HttpReply, CliError> {
        self.said(self.request(path, Some(("application/json", body)))?)
    }

    /// Like [`post`](Self::post), for a part of a file.
    pub(crate) fn post_binary(&self, path: &str, body: &[u8]) -> Result<HttpReply, CliError> {
        self.said(self.request(path, Some(("application/octet-stream", body)))?)
    }

    /// Streams the response for a path to `out`, without a size limit. Returns the number of bytes.
    ///
    /// # Errors
    /// `Unreachable`, also if the response is cut off; `Refused` with the node's error; `System` if writing
    /// to `out` fails.
    pub(crate) fn download(&self, path: &str, out: &mut impl Write) -> Result<u64, CliError> {
        let mut response = self.request(path, None)?;
        if response.status().as_u16() != 200 {
            return Err(self.refusal(&self.said(response)?));
        }
        let (mut chunk, mut bytes) = (vec![0; 64 << 10], 0);
        loop {
            let read = response.read(&mut chunk).map_err(|error| self.failed(http_client::cause(error)))?;
            let Some(part) = chunk.get(..read).filter(|part| !part.is_empty()) else { return Ok(bytes) };
            out.write_all(part)?;
            bytes += part.len() as u64;
        }
    }

    fn failed(&self, cause: String) -> CliError {
        CliError::Unreachable { url: self.url(), cause }
    }

    /// Sends a request and waits for the response headers. The timeout then applies to each read of the body.
    fn request(&self, path: &str, body: Option<(&str, &[u8])>) -> Result<Response, CliError> {
        let url = self.url() + path;
        if !matches!(url.split_once("://"), Some(("http" | "https", _))) {
            return Err(self.failed("only http:// and https:// are supported".to_owned()));
        }
        let failed = |error: reqwest::Error| self.failed(http_client::cause(error));
        let client = ClientBuilder::from(http_client::builder(&url, &self.trust)?).no_proxy();
        let client = client.timeout(Duration::from_secs(self.timeout)).build().map_err(failed)?;
        let mut request = match body {
            None => client.get(url),
            Some((content_type, body)) => {
                client.post(url).header("content-type", content_type).body(body.to_vec())
            }
        };
        if let Some(password) = &self.password {
            request = request.basic_auth(&self.user, Some(password));
        }
        request.send().map_err(failed)
    }

    fn said(&self, response: Response) -> Result<HttpReply, CliError> {
        let (status, mut text) = (response.status().as_u16(), String::new());
        let mut body = response.take(MAX_RESPONSE_BYTES + 1);
        body.read_to_string(&mut text).map_err(|error| self.failed(http_client::cause(error)))?;
        if body.limit() == 0 {
            return Err(self.failed(format!("the response is larger than {MAX_RESPONSE_BYTES} bytes")));
        }
        Ok(HttpReply { status, text })
    }

    /// Sends a GET request and decodes the response.
    ///
    /// # Errors
    /// `Unreachable`; `Refused` with the node's error.
    pub(crate) fn read<T: DeserializeOwned>(&self, path: &str) -> Result<T, CliError> {
        self.decode_response(&self.get(path)?)
    }

    /// Decodes a JSON response.
    ///
    /// # Errors
    /// `Api` with the node's error; `Refused` if the response is invalid.
    pub(crate) fn decode_response<T: DeserializeOwned>(&self, said: &HttpReply) -> Result<T, CliError> {
        if !matches!(said.status, 200 | 202) {
            return Err(self.refusal(said));
        }
        serde_json::from_str(&said.text).map_err(|cause| {
            CliError::Refused(format!(
                "{} returned an invalid response ({cause}); is it a Mnemon node?",
                self.url()
            ))
        })
    }

    fn refusal(&self, said: &HttpReply) -> CliError {
        match serde_json::from_str::<Failure>(&said.text) {
            // The node's message is written for HTTP clients, so replace it.
            Ok(failure) if failure.error == "NOAUTH" && self.password.is_none() => {
                let message = "the node requires a password: set MNEMON_PASSWORD or pass --password";
                CliError::Api(Failure { error: failure.error, message: message.to_owned() })
            }
            Ok(failure) => CliError::Api(failure),
            Err(_) => CliError::Refused(format!(
                "{} returned HTTP status {}; is it a Mnemon node?",
                self.url(),
                said.status
            )),
        }
    }
}
