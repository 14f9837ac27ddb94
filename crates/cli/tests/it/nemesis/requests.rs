//! Requests to a node. A failure says whether the request may have taken effect.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use mnemon_http::api;
use redis::{Connection, RedisError};
use reqwest::blocking::{Client, Response};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::cluster::ask;
use crate::crash::connect;

/// Longer than several of the longest faults.
const REPLY_WITHIN: Duration = Duration::from_secs(300);

#[derive(Debug)]
pub(super) enum Failure {
    /// The request was not sent.
    NotSent(String),
    /// The node replied that the request had no effect.
    Refused { code: String, message: String },
    /// The request may have taken effect, or may do so later.
    Unknown(String),
}

impl Failure {
    fn from_reply(code: &str, message: impl fmt::Display) -> Self {
        match code {
            "OUTCOMEUNKNOWN" | "INCOMPLETE" => Self::unknown(format_args!("{code} {message}")),
            _ => Self::Refused { code: code.to_owned(), message: message.to_string() },
        }
    }

    pub(super) fn unknown(cause: impl fmt::Display) -> Self {
        Self::Unknown(cause.to_string())
    }

    pub(super) fn has_code(&self, wanted: &str) -> bool {
        matches!(self, Self::Refused { code, .. } if code == wanted)
    }
}

impl From<RedisError> for Failure {
    fn from(error: RedisError) -> Self {
        assert!(!error.is_timeout(), "a command had no reply within {REPLY_WITHIN:?}");
        match error.code() {
            Some(code) => Self::from_reply(code, error.detail().unwrap_or_default()),
            None => Self::unknown(error),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotSent(cause) => write!(f, "not sent: {cause}"),
            Self::Refused { code, message } => write!(f, "refused: {code} {message}"),
            Self::Unknown(cause) => write!(f, "outcome unknown: {cause}"),
        }
    }
}

/// The addresses of one process. A node has new ones after each restart.
pub(super) struct Endpoint {
    pub(super) resp: SocketAddr,
    /// `http://HOST:PORT`
    pub(super) http: String,
}

impl Endpoint {
    pub(super) fn connect(&self) -> Result<Connection, Failure> {
        let not_sent = |cause: RedisError| Failure::NotSent(cause.to_string());
        let client = connect(self.resp).map_err(not_sent)?;
        client.set_read_timeout(Some(REPLY_WITHIN)).map_err(not_sent)?;
        Ok(client)
    }

    /// Sends a command whose arguments are separated by spaces.
    pub(super) fn command(&self, command: &str) -> Result<(), Failure> {
        let words: Vec<&str> = command.split(' ').collect();
        Ok(ask(&mut self.connect()?, &words)?)
    }

    pub(super) fn check_ready(&self) -> Result<(), Failure> {
        match read(client().get(format!("{}/readyz?verbose", self.http)).send())? {
            (200, _) => Ok(()),
            (_, text) => Err(Failure::from_reply("NOTREADY", text)),
        }
    }

    pub(super) fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        decode(read(client().get(format!("{}/api/v1/{path}", self.http)).send())?)
    }

    pub(super) fn post(&self, path: &str, body: &Value) -> Result<Value, Failure> {
        let request = client().post(format!("{}/api/v1/{path}", self.http));
        decode(read(request.header("content-type", "application/json").body(body.to_string()).send())?)
    }

    /// Starts a background job and waits until it has ended.
    pub(super) fn run_job(&self, path: &str, body: &Value) -> Result<(), Failure> {
        let mut job = self.post(path, body)?;
        while job["state"] == "running" {
            job = self.get(&format!("jobs/{}?wait", job["id"])).map_err(Failure::unknown)?;
        }
        job["error"].as_str().map_or(Ok(()), |code| Err(Failure::from_reply(code, &job["message"])))
    }
}

fn client() -> Client {
    crate::http::client(REPLY_WITHIN).build().expect("a client")
}

/// The status and the body of a response.
fn read(response: reqwest::Result<Response>) -> Result<(u16, String), Failure> {
    assert!(
        !response.as_ref().is_err_and(reqwest::Error::is_timeout),
        "a request had no response within {REPLY_WITHIN:?}"
    );
    let response = response.map_err(Failure::unknown)?;
    Ok((response.status().as_u16(), response.text().map_err(Failure::unknown)?))
}

fn decode<T: DeserializeOwned>((status, body): (u16, String)) -> Result<T, Failure> {
    match serde_json::from_str::<api::Failure>(&body) {
        _ if status < 300 => Ok(serde_json::from_str(&body).expect("the response has its documented form")),
        Ok(failure) if status < 500 => Err(Failure::from_reply(&failure.error, failure.message)),
        _ => Err(Failure::unknown(format_args!("status {status}: {body}"))),
    }
}
