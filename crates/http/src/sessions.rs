//! Browser login sessions.
//!
//! A session is a random token in a cookie that scripts cannot read and other sites cannot send. It ends
//! after a day, when the node stops, or when the user's password changes.

use std::collections::HashMap;
use std::time::Duration;

use axum::http::HeaderMap;
use axum::http::header::COOKIE;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use parking_lot::Mutex;
use ring::rand::{SecureRandom as _, SystemRandom};
use tokio::time::Instant;

/// How long a session lasts.
const SESSION_LIFETIME: Duration = Duration::from_secs(24 * 3_600);
/// The maximum number of sessions per user. A further login evicts the user's oldest session.
const SESSIONS_MAX: usize = 100;
const TOKEN_BYTES: usize = 32;

struct Session {
    until: Instant,
    /// The user who logged in.
    user: String,
    /// The password given at login. It is checked on every request, so changing it ends the session.
    password: String,
}

/// The sessions of a node.
#[derive(Default)]
pub(crate) struct Sessions {
    by_token: Mutex<HashMap<String, Session>>,
}

/// The name of the cookie. It includes the node name, because browsers share cookies between the ports of a
/// host.
fn cookie_name(node: &str) -> String {
    format!("mnemon-{}", node.replace('@', "."))
}

impl Sessions {
    /// Starts a session and returns its `Set-Cookie` value. Returns `None` if the system provides no random
    /// numbers.
    pub(crate) fn begin(
        &self,
        node: &str,
        (user, password): (String, String),
        is_secure: bool,
    ) -> Option<String> {
        let mut token = [0; TOKEN_BYTES];
        SystemRandom::new().fill(&mut token).ok()?;
        let token = URL_SAFE_NO_PAD.encode(token);
        let mut sessions = self.by_token.lock();
        let now = Instant::now();
        sessions.retain(|_, session| session.until > now);
        let own = || sessions.iter().filter(|(_, session)| session.user == user);
        if own().count() >= SESSIONS_MAX
            && let Some(oldest) =
                own().min_by_key(|(_, session)| session.until).map(|(token, _)| token.clone())
        {
            sessions.remove(&oldest);
        }
        sessions.insert(token.clone(), Session { until: now + SESSION_LIFETIME, user, password });
        let secure = if is_secure { "; Secure" } else { "" };
        let (name, age) = (cookie_name(node), SESSION_LIFETIME.as_secs());
        Some(format!("{name}={token}; Path=/; Max-Age={age}; HttpOnly; SameSite=Strict{secure}"))
    }

    /// Ends the request's session and returns the `Set-Cookie` value that deletes the cookie.
    pub(crate) fn end(&self, node: &str, headers: &HeaderMap) -> String {
        if let Some(token) = token(node, headers) {
            self.by_token.lock().remove(&token);
        }
        format!("{}=; Path=/; Max-Age=0; HttpOnly; SameSite=Strict", cookie_name(node))
    }

    /// The user of the request's session. `admits` checks a user's password.
    pub(crate) fn user(
        &self,
        node: &str,
        headers: &HeaderMap,
        admits: impl FnOnce(&str, &str) -> bool,
    ) -> Option<String> {
        let token = token(node, headers)?;
        let sessions = self.by_token.lock();
        let session = sessions.get(&token).filter(|session| session.until > Instant::now())?;
        admits(&session.user, &session.password).then(|| session.user.clone())
    }
}

fn token(node: &str, headers: &HeaderMap) -> Option<String> {
    let name = cookie_name(node);
    let cookies = headers.get_all(COOKIE).iter().filter_map(|line| line.to_str().ok());
    let mut cookies =
        cookies.flat_map(|line| line.split(';')).filter_map(|cookie| cookie.trim().split_once('='));
    cookies.find(|(known, _)| *known == name).map(|(_, token)| token.to_owned())
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    fn headers(pairs: &[(axum::http::HeaderName, &str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (name.clone(), HeaderValue::from_str(value).unwrap())).collect()
    }

    fn ada() -> (String, String) {
        ("ada".to_owned(), "first".to_owned())
    }

    fn fits(user: &str, password: &str) -> bool {
        (user, password) == ("ada", "first")
    }

    #[tokio::test(start_paused = true)]
    async fn a_session_lasts_a_day_and_ends_when_its_user_says_so() {
        let sessions = Sessions::default();
        let cookie = sessions.begin("n1@shop", ada(), false).unwrap();
        assert!(cookie.starts_with("mnemon-n1.shop=") && cookie.contains("HttpOnly; SameSite=Strict"));
        let sent = headers(&[(COOKIE, &format!("other=1; {}", cookie.split(';').next().unwrap()))]);
        assert_eq!(sessions.user("n1@shop", &sent, fits).as_deref(), Some("ada"));
        assert_eq!(sessions.user("n2", &sent, fits), None, "it is another node's");
        let has_changed = |_: &str, password: &str| password == "second";
        assert_eq!(sessions.user("n1@shop", &sent, has_changed), None, "its password has changed");
        tokio::time::advance(SESSION_LIFETIME).await;
        assert_eq!(sessions.user("n1@shop", &sent, fits), None);
        let again = sessions.begin("n1@shop", ada(), true).unwrap();
        assert!(again.ends_with("; Secure"));
        let sent = headers(&[(COOKIE, again.split(';').next().unwrap())]);
        sessions.end("n1@shop", &sent);
        assert_eq!(sessions.user("n1@shop", &sent, fits), None);
    }

    #[test]
    fn the_session_limit_evicts_only_the_same_users_sessions() {
        let sessions = Sessions::default();
        let begin = |user: &str| {
            let cookie = sessions.begin("n1", (user.to_owned(), "first".to_owned()), false).unwrap();
            headers(&[(COOKIE, cookie.split(';').next().unwrap())])
        };
        let (ada, first) = (begin("ada"), begin("vera"));
        for _ in 0..SESSIONS_MAX {
            begin("vera");
        }
        assert_eq!(sessions.user("n1", &first, |_, _| true), None);
        assert_eq!(sessions.user("n1", &ada, fits).as_deref(), Some("ada"));
    }
}
