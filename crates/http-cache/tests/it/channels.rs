//! Invalidation through Redis and Postgres channels.

use std::sync::Arc;
use std::time::Duration;

use mnemon_http_cache::{Channel, FetchError, HttpCache, Source};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;

use crate::cache;
use crate::origin::Origin;
use crate::peers::{Postgres, Redis};

/// The cached responses of two tagged URLs.
struct Answers {
    cache: HttpCache,
    news: String,
    weather: String,
}

impl Answers {
    async fn of(cache: &HttpCache, origin: &Origin) -> Self {
        let answers =
            Self { cache: cache.clone(), news: origin.url("/news"), weather: origin.url("/weather") };
        answers.are_dropped([true, true]).await;
        answers
    }

    /// Waits until the selected URLs are invalidated and fetches them again. The others must remain cached.
    async fn are_dropped(&self, [news, weather]: [bool; 2]) {
        let deadline = tokio::time::Instant::now() + Duration::from_secs(30);
        for (url, is_dropped) in [(&self.news, news), (&self.weather, weather)] {
            while is_dropped && self.cache.get(url).await.unwrap().source() != Source::Origin {
                assert!(tokio::time::Instant::now() < deadline, "{url} is still kept");
            }
            assert_eq!(self.cache.get(url).await.unwrap().source(), Source::Cache, "{url}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cache_drops_what_is_published_in_redis_and_everything_after_a_lost_connection() {
    let Some(mut redis) = Redis::start() else { return };
    let origin = Origin::start().await;
    let (cache, _node) = cache(HttpCache::builder()).await;
    cache.get(&origin.url("/news")).await.unwrap();
    let mut following = cache.follow(Channel::new(&redis.url(), "changes").unwrap());
    following.connected().await;
    // Earlier entries are invalidated, because messages may have been missed before the subscription.
    let answers = Answers::of(&cache, &origin).await;
    assert_eq!(redis.publish("changes", "news"), 1);
    answers.are_dropped([true, false]).await;
    redis.publish("changes", &format!("{} other", answers.weather));
    answers.are_dropped([false, true]).await;
    redis.publish("changes", "");
    answers.are_dropped([true, true]).await;
    assert!(redis.restart());
    answers.are_dropped([true, true]).await;
    redis.publish("changes", "weather");
    answers.are_dropped([false, true]).await;
    drop(following);
    while redis.publish("changes", "news") > 0 {}
    answers.are_dropped([false, false]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cache_follows_the_tables_of_a_postgres() {
    let Some(postgres) = Postgres::start().await else { return };
    let origin = Origin::start().await;
    let (cache, _node) = cache(HttpCache::builder()).await;
    let mut following = cache.follow(Channel::new(&postgres.url(), "http_cache").unwrap());
    following.connected().await;
    let answers = Answers::of(&cache, &origin).await;
    let trigger = "
        CREATE TABLE pages (name text PRIMARY KEY, text text);
        INSERT INTO pages VALUES ('news', ''), ('weather', '');
        CREATE FUNCTION page_changed() RETURNS trigger LANGUAGE plpgsql AS $$
        BEGIN
          PERFORM pg_notify('http_cache', coalesce(NEW.name, OLD.name));
          RETURN NULL;
        END $$;
        CREATE TRIGGER page_changed AFTER UPDATE OR DELETE ON pages FOR EACH ROW EXECUTE FUNCTION page_changed();";
    postgres.run(trigger).await;
    postgres.run("UPDATE pages SET text = 'rain' WHERE name = 'weather'").await;
    answers.are_dropped([false, true]).await;
    postgres.run("BEGIN; UPDATE pages SET text = 'war' WHERE name = 'news'; ROLLBACK").await;
    answers.are_dropped([false, false]).await;
    postgres.run("UPDATE pages SET text = 'peace' WHERE name = 'news'").await;
    answers.are_dropped([true, false]).await;
    postgres.run("DELETE FROM pages WHERE name = 'news'").await;
    answers.are_dropped([true, false]).await;
    // Simulate a lost connection.
    postgres
        .run("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'mnemon'")
        .await;
    answers.are_dropped([true, true]).await;
    postgres.run("NOTIFY http_cache").await;
    answers.are_dropped([true, true]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mixed_case_postgres_channel_receives_notify_and_pg_notify() {
    let Some(postgres) = Postgres::start().await else { return };
    let origin = Origin::start().await;
    let (cache, _node) = cache(HttpCache::builder()).await;
    let mut following = cache.follow(Channel::new(&postgres.url(), "Pages").unwrap());
    following.connected().await;
    let answers = Answers::of(&cache, &origin).await;
    for statement in ["NOTIFY Pages, 'news'", "NOTIFY \"Pages\", 'news'", "SELECT pg_notify('Pages', 'news')"]
    {
        postgres.run(statement).await;
        answers.are_dropped([true, false]).await;
    }
}

#[tokio::test]
async fn a_postgres_server_is_verified_against_sslrootcert() {
    let generate = || rcgen::generate_simple_self_signed(vec!["127.0.0.1".to_owned()]).unwrap();
    let (own, other) = (generate(), generate());
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let config = ServerConfig::builder_with_provider(Arc::new(mnemon_tls::crypto_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![own.cert.der().clone()], key)
        .unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let place = mnemon_testkit::scratch_directory(env!("CARGO_TARGET_TMPDIR"), "sslrootcert");
    std::fs::create_dir_all(&place).unwrap();
    let (cache, _node) = cache(HttpCache::builder()).await;
    for (root, mode, is_trusted) in
        [(&own, "&sslmode=verify-full", true), (&own, "", true), (&other, "", false)]
    {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let url = format!("postgres://u@{address}/db?sslrootcert={}/a+b%20c.pem{mode}", place.display());
        std::fs::write(place.join("a+b c.pem"), "").unwrap();
        assert!(matches!(Channel::new(&url, "c"), Err(FetchError::BadUrl { .. })));
        std::fs::write(place.join("a+b c.pem"), root.cert.pem()).unwrap();
        let _following = cache.follow(Channel::new(&url, "c").unwrap());
        let (mut socket, _) = listener.accept().await.unwrap();
        // Accept the client's `SSLRequest` message.
        socket.read_u64().await.unwrap();
        socket.write_all(b"S").await.unwrap();
        assert_eq!(acceptor.accept(socket).await.is_ok(), is_trusted, "{url}");
    }
}
