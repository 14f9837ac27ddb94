//! Nodes: several in one process, with and without Redis clients, and their shutdown.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use mnemon::{Durability, Error, Event, Node, StartError, Storage, Table, TransactionOptions};

use crate::{User, directory, node, user};

fn any_port() -> SocketAddr {
    ([127, 0, 0, 1], 0).into()
}

/// Sends inline commands and reads until the expected replies have arrived.
fn ask(address: SocketAddr, commands: &str, expected: &str) {
    let mut client = TcpStream::connect(address).unwrap();
    client.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    client.write_all(commands.as_bytes()).unwrap();
    let mut answer = vec![0; expected.len()];
    client.read_exact(&mut answer).unwrap();
    assert_eq!(String::from_utf8_lossy(&answer), expected);
}

#[tokio::test]
async fn nodes_of_one_process_share_nothing() {
    let (one, two) = (node().await, node().await);
    let here: Table<(u32, u32)> = one.create_table("t").await.unwrap();
    let there: Table<(u32, u32)> = two.create_table("t").await.unwrap();
    here.write(&(1, 1)).await.unwrap();
    assert_eq!(there.read(&1).await.unwrap(), None);
    let crossing = one.transaction(async |tx| tx.read(&there, &1).await).await;
    assert!(matches!(crossing, Err(Error::CrossGroup(_))));
    two.shutdown().await;
    assert_eq!(here.read(&1).await.unwrap(), Some((1, 1)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redis_clients_and_the_program_see_the_same_tables() {
    let node = Node::builder().name("shop1").resp(any_port()).resp_threads(1).start().await.unwrap();
    let address = node.resp_addr().unwrap();
    let users = node.create_table::<User>("users").await.unwrap();
    users.write(&user(1, "Ada", 36)).await.unwrap();
    let mut changes = users.subscribe().unwrap();
    let bob = r#"{"id":2,"name":"Bob","age":null}"#;
    let client = tokio::task::spawn_blocking(move || {
        let ada = r#"{"id":1,"name":"Ada","age":36}"#;
        let command = format!("T.READ users 1\r\nT.WRITE users '{bob}'\r\n");
        ask(address, &command, &format!("*1\r\n${}\r\n{ada}\r\n+OK\r\n", ada.len()));
    });
    client.await.unwrap();
    assert_eq!(users.read(&2).await.unwrap(), Some(user(2, "Bob", None)));
    assert!(matches!(changes.recv().await, Ok(Some(Event::Written { new: User { id: 2, .. }, .. }))));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shutdown_closes_clients_and_may_be_asked_for_twice() {
    let node = Node::builder().resp(any_port()).start().await.unwrap();
    let address = node.resp_addr().unwrap();
    let users = node.create_table::<User>("users").await.unwrap();
    let mut client = TcpStream::connect(address).unwrap();
    client.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    client.write_all(b"PING\r\n").unwrap();
    let mut pong = [0; 7];
    client.read_exact(&mut pong).unwrap();
    assert_eq!(&pong, b"+PONG\r\n");
    let again = node.clone();
    tokio::join!(node.shutdown(), again.shutdown());
    assert_eq!(client.read_to_end(&mut Vec::new()).unwrap(), 0, "the client was closed");
    assert!(TcpStream::connect(address).is_err(), "the listener is closed");
    users.write(&user(1, "Ada", None)).await.unwrap();
    assert!(users.read(&1).await.unwrap().is_some(), "handles outlive the node");
}

#[tokio::test]
async fn a_port_in_use_is_an_error_that_names_it() {
    let taken = std::net::TcpListener::bind(any_port()).unwrap();
    let address = taken.local_addr().unwrap();
    let error = Node::builder().resp(address).start().await.unwrap_err();
    assert!(matches!(error, StartError::Resp(_)));
    assert!(error.to_string().contains(&address.to_string()), "{error}");
}

#[tokio::test]
async fn a_bad_setting_is_named() {
    let error = Node::builder().name("a b").start().await.unwrap_err();
    assert!(matches!(error, StartError::BadSetting { setting: "name", .. }), "{error}");
    let error = Node::builder().maintenance_interval(Duration::ZERO).start().await.unwrap_err();
    assert!(matches!(error, StartError::BadSetting { setting: "maintenance_interval", .. }), "{error}");
}

/// Embedders need these bounds to use handles in tasks, statics and other threads.
#[test]
fn handles_are_send_sync_and_cheap_to_clone() {
    fn check<T: Clone + Send + Sync + 'static>() {}
    check::<Node>();
    // This holds even for record types that are not `Send` or `Sync`, since a handle stores no records.
    check::<Table<std::rc::Rc<std::cell::Cell<u8>>>>();
    check::<mnemon::Transaction>();
    check::<TransactionOptions>();
    fn check_send<T: Send>(_: T) {}
    let builder = Node::builder();
    check_send(builder.start());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_loading_table_is_waited_for_and_answers_nothing_before() {
    let data = directory("loading");
    let node = Node::builder().data(&data).start().await.unwrap();
    let table = node.create_table::<(u32, u32)>("t").index("val").disc(Durability::None).await.unwrap();
    for id in 0..50_000 {
        table.dirty_write(&(id, id % 10)).unwrap();
    }
    node.shutdown().await;
    let node = Node::builder().data(&data).load_in_background(true).start().await.unwrap();
    let table: Table<(u32, u32)> = node.table("t").unwrap();
    // Until loading completes, every reply is `Loading`. Partial contents are never visible.
    let mut waited = false;
    loop {
        match table.read(&49_999).await {
            Ok(found) => break assert_eq!(found, Some((49_999, 9))),
            Err(Error::Loading { table, percent }) => assert!(table == "t" && percent < 100),
            Err(other) => panic!("{other}"),
        }
        assert!(matches!(table.write(&(1, 1)).await, Ok(()) | Err(Error::Loading { .. })));
        if !waited {
            node.wait_for_tables(&["t"], Duration::from_secs(30)).await.unwrap();
            waited = true;
        }
    }
    assert_eq!(table.index_read("val", &9).await.unwrap().len(), 5_000);
    let missing = node.wait_for_tables(&["nosuch"], Duration::ZERO).await;
    assert!(matches!(missing, Err(Error::NoTable(_))));
    node.shutdown().await;
}

#[tokio::test]
async fn a_new_table_is_stored_in_the_data_directory_by_default() {
    let data = directory("default-storage");
    let kept = |table: &Table<(u32, u32)>| (table.schema().storage(), table.schema().durability());
    let synced = (Storage::Disc, Durability::Commit);
    let node = Node::builder().data(&data).start().await.unwrap();
    let plain = node.create_table::<(u32, u32)>("plain").await.unwrap();
    let cache = node.create_table::<(u32, u32)>("cache").ram().await.unwrap();
    assert_eq!(kept(&plain), synced);
    assert_eq!(kept(&cache).0, Storage::Ram);
    plain.write(&(1, 2)).await.unwrap();
    cache.write(&(1, 2)).await.unwrap();
    node.shutdown().await;

    let node = Node::builder().data(&data).default_storage(Storage::Ram).start().await.unwrap();
    let (plain, cache) = (node.table("plain").unwrap(), node.table::<(u32, u32)>("cache").unwrap());
    assert_eq!((plain.read(&1).await.unwrap(), kept(&plain)), (Some((1, 2)), synced));
    assert_eq!(cache.read(&1).await.unwrap(), None);
    assert_eq!(kept(&node.create_table("late").await.unwrap()).0, Storage::Ram);
    node.shutdown().await;

    let alone = Node::builder().start().await.unwrap();
    assert_eq!(kept(&alone.create_table("t").await.unwrap()).0, Storage::Ram);
    let refused = Node::builder().data(&data).default_storage(Storage::DiscOnly).start().await;
    assert!(matches!(refused, Err(StartError::BadSetting { setting: "default_storage", .. })));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_inside_a_program_opens_the_servers_that_a_server_has() {
    let node = Node::builder()
        .resp(any_port())
        .http(any_port())
        .line(any_port())
        .password("open sesame")
        .user("ada:hello:r:orders".parse().unwrap())
        .start()
        .await
        .unwrap();
    let resp = node.resp_addr().unwrap();
    ask(resp, "GET k\r\n", "-NOAUTH ");
    ask(resp, "AUTH ada hello\r\n", "+OK\r\n");
    let http = node.http_addr().unwrap();
    ask(http, "GET /metrics HTTP/1.1\r\nhost: localhost\r\n\r\n", "HTTP/1.1 401 ");
    ask(http, "GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n", "HTTP/1.1 200 ");
    ask(node.line_addr().unwrap(), "CREATE shopping\r\n", "OK\r\n");
    assert!(node.tls_addr().is_none() && node.https_addr().is_none() && node.cluster_addr().is_none());
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_password_protects_http_without_a_redis_listener() {
    let node = Node::builder()
        .http(any_port())
        .password("sesame")
        .user("ada:hello:r:orders".parse().unwrap())
        .role("ada=viewer".parse().unwrap())
        .start()
        .await
        .unwrap();
    let get = |login: &str| format!("GET /metrics HTTP/1.1\r\nhost: localhost\r\n{login}\r\n");
    ask(node.http_addr().unwrap(), &get(""), "HTTP/1.1 401 ");
    ask(node.http_addr().unwrap(), &get("authorization: Bearer sesame\r\n"), "HTTP/1.1 200 ");
    // The header holds `ada:hello` in Base64.
    ask(node.http_addr().unwrap(), &get("authorization: Basic YWRhOmhlbGxv\r\n"), "HTTP/1.1 200 ");
    node.shutdown().await;
}
