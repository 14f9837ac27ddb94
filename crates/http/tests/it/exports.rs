//! Table exports that fail midway.

use std::io::{ErrorKind, Read, Write};
use std::sync::Arc;

use mnemon_http::HttpConfig;
use mnemon_store::ManualClock;
use mnemon_table::Catalog;
use mnemon_table::schema::Schema;
use mnemon_term::{Record, Term};

use crate::stand_in::{MockNode, TestServer};

/// Two pages of rows, each larger than the socket buffers.
const ROWS: i64 = 512;
const VALUE: usize = 64 << 10;

#[test]
fn an_export_that_breaks_off_does_not_look_complete() {
    let clock = Arc::new(ManualClock::at(1_000_000));
    let catalog = Arc::new(Catalog::local(Box::new(clock.clone())));
    let (site, node) = TestServer::start(HttpConfig::default(), MockNode { catalog, ..MockNode::new() });
    let schema = Schema::builder("t").build().unwrap();
    let table = site.runtime.block_on(node.catalog.admin().create(schema)).unwrap();
    let value = Term::from("x".repeat(VALUE).as_str());
    for key in 0..ROWS {
        table
            .local()
            .unwrap()
            .dirty_write(Record::new([&Term::from(key), &value]).unwrap().as_ref())
            .unwrap();
    }
    // In HTTP/1.0, closing the connection marks the end of the body.
    for version in ["1.0", "1.1"] {
        let mut stream = site.connect();
        let head = format!("GET /api/v1/tables/t/export HTTP/{version}\r\nhost: localhost\r\n\r\n");
        stream.write_all(head.as_bytes()).unwrap();
        // Read more than the response headers, to be sure that the export has read its first page of rows.
        let mut begin = [0; 4096];
        stream.read_exact(&mut begin).unwrap();
        assert!(begin.starts_with(format!("HTTP/{version} 200").as_bytes()), "{version}");
        // Advance past the snapshot's lifetime.
        clock.advance(25 * 3_600_000);
        node.catalog.maintenance().close_snapshots();
        let cause = stream.read_to_end(&mut Vec::new()).unwrap_err();
        assert_eq!(cause.kind(), ErrorKind::ConnectionReset, "{version}");
    }
}
