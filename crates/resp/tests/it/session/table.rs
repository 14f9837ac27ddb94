//! The `T.` commands.

use mnemon_resp::Settings;

use super::{Client, Node, check};

fn users(node: &Node) -> Client {
    let mut client = node.client();
    client.set_up(&[
        "T.CREATE users KIND ordered_set ATTRS id:int,name,age INDEX age",
        r#"T.WRITE users '{"id":1,"name":"Ada","age":36}'"#,
        r#"T.WRITE users '[2,"Bob",20]'"#,
        r#"T.WRITE users '[3,"Cyd",36]'"#,
    ]);
    client
}

fn error(client: &mut Client, command: &str, word: &str) {
    let reply = client.say(command);
    assert!(reply.starts_with(&format!("-{word} ")), "{command}: {reply}");
    assert_eq!(reply.matches('\n').count(), 1, "{command}: {reply}");
}

const ADA: &str = r#"{"id":1,"name":"Ada","age":36}"#;
const BOB: &str = r#"{"id":2,"name":"Bob","age":20}"#;
const CYD: &str = r#"{"id":3,"name":"Cyd","age":36}"#;

#[test]
fn records_are_written_read_and_deleted() {
    let node = Node::new();
    let mut client = users(&node);
    assert_eq!(client.strings("T.READ users 1"), [ADA]);
    assert_eq!(client.strings("T.READ users 3 9 2"), [CYD, BOB]);
    assert_eq!(client.say("T.READ users 99"), "*0\r\n");
    check(
        &mut client,
        &[
            (r#"T.WRITE users '{"id":1}' NX"#, "$-1\r\n"),
            (r#"T.WRITE users '{"id":4}' NX"#, "+OK\r\n"),
            ("T.COUNTER users 1 age 5", ":41\r\n"),
            ("T.COUNTER users 9 age -5", ":-5\r\n"),
            (r#"T.DELETEOBJECT users '[2,"Bob",21]'"#, ":0\r\n"),
            (r#"T.DELETEOBJECT users '[2,"Bob",20]'"#, ":1\r\n"),
            ("T.DELETE users 1 2 3", ":2\r\n"),
            ("T.CLEAR users", ":2\r\n"),
            ("T.READ users 1", "*0\r\n"),
        ],
    );
}

#[test]
fn records_are_found_by_range_index_and_condition() {
    let mut client = users(&Node::new());
    assert_eq!(client.strings("T.RANGE users"), [ADA, BOB, CYD]);
    assert_eq!(client.strings("T.RANGE users FROM 2 TO 3"), [BOB, CYD]);
    assert_eq!(client.strings("T.RANGE users TO 2 LIMIT 1 REV"), [BOB]);
    assert_eq!(client.strings("T.INDEXREAD users age 36"), [ADA, CYD]);
    assert_eq!(client.strings(r#"T.MATCH users '{"age":{">=":30}}' LIMIT 1"#), [ADA]);
    assert_eq!(client.strings(r#"T.MATCH users '{"id":{">":1}}' REV"#), [CYD, BOB]);
    assert_eq!(client.strings(r#"T.MATCH users '{"id":2}'"#), [BOB]);
    client.set_up(&["T.ADDINDEX users name"]);
    assert_eq!(client.strings("T.INDEXREAD users name Bob"), [BOB]);
    client.set_up(&["T.DELINDEX users name"]);
    error(&mut client, "T.INDEXREAD users name Bob", "NOINDEX");
}

#[test]
fn a_unique_index_refuses_a_whole_transaction_and_follows_a_renamed_attribute() {
    let mut client = Node::new().client();
    client.set_up(&["T.CREATE t ATTRS id,a,b UNIQUE a+b", "T.WRITE t [1,1,1]", "T.WRITE t [2,1,2]"]);
    error(&mut client, "T.WRITE t [3,1,1]", "DUPLICATE");
    error(&mut client, "T.ADDINDEX t a UNIQUE", "DUPLICATE");
    error(&mut client, "T.ADDINDEX t a UNIQ", "ERR");
    error(&mut client, "T.INDEXREAD t a+b 1", "BADQUERY");
    client.set_up(&["MULTI"]);
    check(&mut client, &[("T.WRITE t [4,4,4]", "+QUEUED\r\n"), ("T.WRITE t [3,1,1]", "+QUEUED\r\n")]);
    error(&mut client, "EXEC", "DUPLICATE");
    assert_eq!(client.say("T.TRANSFORM t ATTRS id,c,a RENAME b:c INDEX a"), ":2\r\n");
    error(&mut client, "T.WRITE t [3,2,1]", "DUPLICATE");
    client.set_up(&["T.DELINDEX t a+c", "T.WRITE t [3,2,1]"]);
}

#[test]
fn refusals_begin_with_a_word_that_programs_can_match() {
    let mut client = users(&Node::new());
    client.set_up(&["T.CREATE plain"]);
    for (command, word) in [
        ("T.READ nothing 1", "NOTABLE"),
        ("T.DROP nothing", "NOTABLE"),
        ("T.CREATE users", "EXISTS"),
        ("T.CREATE db3", "EXISTS"),
        ("T.CREATE other KIND heap", "BADSCHEMA"),
        ("T.CREATE other ATTRS id,id", "BADSCHEMA"),
        ("T.CREATE other INDEX nothing", "BADSCHEMA"),
        ("T.CREATE other TTL 0", "BADSCHEMA"),
        ("T.CREATE other KIND", "ERR"),
        ("T.CREATE other NOPE 1", "ERR"),
        (
            "T.CREATE other DURABILITY commit",
            "BADSCHEMA DURABILITY cannot be set for a table that is stored only in RAM;",
        ),
        (
            "T.CREATE other DURABILITY none STORAGE ram",
            "BADSCHEMA DURABILITY cannot be set for a table that is stored only in RAM;",
        ),
        (
            "T.STORAGE plain ram DURABILITY commit",
            "BADSCHEMA DURABILITY cannot be set for a table that is stored only in RAM;",
        ),
        (r#"T.WRITE users '{"id":"x"}'"#, "BADRECORD"),
        (r#"T.WRITE users '{"nope":1,"id":1}'"#, "BADRECORD"),
        ("T.WRITE users '{'", "BADRECORD"),
        ("T.WRITE users [1,2,3] NOPE", "ERR"),
        ("T.WRITE users [1,2,3] TTL 0", "ERR"),
        ("T.COUNTER users 1 nope 1", "BADRECORD"),
        (
            "T.READ users Ada",
            "BADKEY table \"users\" has keys of type int, but the given key is the string \"Ada\"; use",
        ),
        ("T.READ users 1 Ada", "BADKEY"),
        ("T.DELETE users Ada", "BADKEY"),
        ("T.COUNTER users Ada age 1", "BADKEY"),
        ("T.COUNTER users 1 name 1", "ERR"),
        ("T.COUNTER users 1 age x", "ERR"),
        ("T.DELINDEX users name", "NOINDEX"),
        ("T.INDEXREAD users name 1", "NOINDEX"),
        (r#"T.MATCH users '{"nope":1}'"#, "BADQUERY"),
        ("T.MATCH users '{}' LIMIT", "ERR"),
        ("T.RANGE users LIMIT -1", "ERR"),
        ("T.RANGE plain", "ERR"),
        ("T.RANGE db0", "ERR"),
        ("T.DROP db0", "ERR"),
        ("T.TRANSFORM db0", "ERR"),
        ("T.TRANSFORM users", "ERR"),
        ("T.ACCESS users no", "BADSCHEMA"),
        ("T.TTL users 0", "BADSCHEMA"),
        ("T.TTL users soon", "BADSCHEMA"),
        ("T.TTL db0 1000", "ERR"),
    ] {
        error(&mut client, command, word);
    }
}

#[test]
fn a_transformation_discards_only_the_attributes_that_it_names_for_that() {
    let mut client = Node::new().client();
    client.set_up(&["T.CREATE t ATTRS id,name,email", "T.WRITE t [1,2,3]"]);
    for options in [
        "ATTRS id,name,emial",
        "ATTRS id DROP name",
        "RENAME name:email",
        "DROP emial",
        "ATTRS id,name,mail RENAME email:mail DROP email",
    ] {
        error(&mut client, &format!("T.TRANSFORM t {options}"), "BADSCHEMA");
    }
    for (options, record) in [
        ("RENAME name:email,email:name", r#"{"id":1,"name":3,"email":2}"#),
        ("ATTRS id,name,email DROP name", r#"{"id":1,"name":null,"email":2}"#),
        ("ATTRS id,name RENAME email:name DROP name", r#"{"id":1,"name":2}"#),
        ("DROP name", r#"{"id":1}"#),
    ] {
        assert_eq!(client.say(&format!("T.TRANSFORM t {options}")), ":1\r\n");
        assert_eq!(client.strings("T.READ t 1"), [record]);
    }
}

#[test]
fn a_transformation_reshapes_records_keeps_indexes_and_fills_in_defaults() {
    let mut client = users(&Node::new());
    let transform =
        r#"T.TRANSFORM users ATTRS id:int,fullname,age,email RENAME name:fullname DEFAULTS '{"email":"-"}'"#;
    assert!(client.say(transform).starts_with(':'));
    assert_eq!(client.strings("T.READ users 1"), [r#"{"id":1,"fullname":"Ada","age":36,"email":"-"}"#]);
    assert_eq!(client.strings("T.INDEXREAD users age 36").len(), 2);
    assert_eq!(client.say("T.TRANSFORM users ATTRS id,fullname,age INDEX fullname DROP email"), ":3\r\n");
    error(&mut client, "T.INDEXREAD users age 36", "NOINDEX");
    assert_eq!(client.strings("T.INDEXREAD users fullname Ada"), [r#"{"id":1,"fullname":"Ada","age":36}"#]);
    for (command, word) in [
        ("T.TRANSFORM users ATTRS fullname,id,age INDEX age", "BADRECORD"),
        ("T.TRANSFORM users RENAME nope:age", "BADSCHEMA"),
        ("T.TRANSFORM users DEFAULTS 5", "ERR"),
        ("T.TRANSFORM users ATTRS", "ERR"),
        ("T.TRANSFORM users NOPE 1", "ERR"),
    ] {
        error(&mut client, command, word);
    }
    assert_eq!(client.strings("T.READ users 1").len(), 1);
}

#[test]
fn text_for_an_attribute_of_strings_is_a_string() {
    let mut client = Node::new().client();
    client.set_up(&["T.CREATE zips KIND ordered_set ATTRS zip:string,town:string,n INDEX town"]);
    client.set_up(&[r#"T.WRITE zips '["12345","99","x"]'"#, r#"T.WRITE zips '["08001","98","y"]'"#]);
    let first = r#"{"zip":"12345","town":"99","n":"x"}"#;
    for command in
        ["T.READ zips 12345", r#"T.READ zips '"12345"'"#, "T.INDEXREAD zips town 99", "T.RANGE zips FROM 1"]
    {
        assert_eq!(client.strings(command), [first], "{command}");
    }
    assert_eq!(client.say("T.DELETE zips 12345"), ":1\r\n");
}

#[test]
fn an_error_repeats_only_the_beginning_of_what_was_sent() {
    let mut client = Node::new().client();
    let name = "x".repeat(100_000);
    for command in [format!("T.READ {name} 1"), format!("T.DROP {name}"), format!("T.CREATE t INDEX {name}")]
    {
        let reply = client.say(&command);
        assert!(reply.starts_with('-') && reply.len() < 600, "{} bytes", reply.len());
    }
}

#[test]
fn a_read_only_table_refuses_writes_in_and_out_of_transactions() {
    let mut client = users(&Node::new());
    client.set_up(&["T.ACCESS users ro"]);
    for command in [
        "T.WRITE users [1,2,3]",
        "T.DELETE users 1",
        "T.DELETEOBJECT users [1,2,3]",
        "T.COUNTER users 1 age 1",
        "T.CLEAR users",
    ] {
        error(&mut client, command, "READONLY");
        client.set_up(&["MULTI"]);
        assert_eq!(client.say(command), "+QUEUED\r\n");
        let reply = client.say("EXEC");
        assert!(reply.starts_with("*1\r\n-READONLY "), "{command}: {reply}");
    }
    assert_eq!(client.strings("T.READ users 1"), [ADA]);
    client.set_up(&["T.ACCESS users rw", "T.WRITE users [1,2,3]"]);
}

#[test]
fn a_changed_time_to_live_applies_only_to_later_writes() {
    let node = Node::new();
    let mut client = node.client();
    client.set_up(&["T.CREATE t", "T.WRITE t [1,1]", "T.TTL t 1000", "T.WRITE t [2,2]"]);
    client.set_up(&["T.TTL t NONE", "T.WRITE t [3,3]"]);
    node.clock.advance(1_000);
    assert_eq!(client.strings("T.READ t 1 2 3"), [r#"{"key":1,"val":1}"#, r#"{"key":3,"val":3}"#]);
}

#[test]
fn records_expire_by_their_own_time_or_the_tables() {
    let node = Node::new();
    let mut client = node.client();
    client.set_up(&["T.CREATE t TTL 1000", "T.WRITE t [1,1]", "T.WRITE t [2,2] TTL 2000"]);
    node.clock.advance(1_000);
    assert_eq!(client.strings("T.READ t 1 2"), [r#"{"key":2,"val":2}"#]);
    client.set_up(&["T.WRITE t [2,3] KEEPTTL"]);
    assert_eq!(client.strings("T.READ t 2"), [r#"{"key":2,"val":3}"#]);
    node.clock.advance(1_000);
    assert_eq!(client.say("T.READ t 1 2"), "*0\r\n");
    error(&mut client, "T.WRITE t [2,3] KEEPTTL TTL 5", "ERR");
    error(&mut client, "T.WRITE t [2,3] TTL 5 KEEPTTL", "ERR");
}

#[test]
fn a_bag_holds_several_records_under_a_key() {
    let mut client = Node::new().client();
    client.set_up(&[
        "T.CREATE b KIND bag ATTRS k,v",
        "T.WRITE b [1,2]",
        "T.WRITE b [1,3]",
        "T.WRITE b [1,2]",
    ]);
    assert_eq!(client.strings("T.READ b 1"), [r#"{"k":1,"v":2}"#, r#"{"k":1,"v":3}"#]);
    check(
        &mut client,
        &[
            ("T.DELETEOBJECT b [1,2] [1,2] [7,7]", ":1\r\n"),
            ("T.DELETE b 1", ":1\r\n"),
            ("T.READ b 1", "*0\r\n"),
        ],
    );
    error(&mut client, "T.COUNTER b 1 v 1", "ERR");
}

#[test]
fn a_bounded_table_stays_within_its_bound() {
    let node = Node::new();
    let mut client = node.client();
    client.set_up(&["T.CREATE cache MAXENTRIES 10"]);
    for number in 0..100 {
        client.set_up(&[&format!("T.WRITE cache [{number},0]")]);
    }
    assert!(node.catalog.get("cache").unwrap().local().unwrap().size() <= 10);
}

#[test]
fn databases_are_tables_of_raw_strings() {
    let mut client = Node::new().client();
    client.set_up(&["SET k v", r#"T.WRITE db0 '["j","w"]'"#, r#"T.WRITE db0 '["n",7]'"#]);
    client.say("HSET h f v");
    client.call(&[b"SET", b"\xff", b"\xfe"]);
    check(
        &mut client,
        &[("GET j", "$1\r\nw\r\n"), ("INCR n", ":8\r\n"), ("T.COUNTER db0 n value 2", ":10\r\n")],
    );
    assert_eq!(client.strings("T.READ db0 k"), [r#"{"key":"k","value":"v"}"#]);
    assert_eq!(client.strings("T.READ db0 h"), [r#"{"key":"h","type":"hash","size":1}"#]);
    let reply = client.call(&[b"T.READ", b"db0", b"\xff"]);
    let expected = r#"{"key":{"$binary":"/w=="},"value":{"$binary":"/g=="}}"#;
    assert_eq!(String::from_utf8(reply).unwrap(), format!("*1\r\n${}\r\n{expected}\r\n", expected.len()));
    check(&mut client, &[("T.DELETE db0 k", ":1\r\n"), ("GET k", "$-1\r\n")]);
    error(&mut client, "T.WRITE db0 '[[1],2]'", "BADRECORD");
    error(&mut client, "T.COUNTER db0 n key 1", "ERR");
}

#[test]
fn tables_are_listed_described_and_dropped() {
    let mut client = users(&Node::new());
    assert_eq!(client.strings("T.LIST"), ["db0", "users"]);
    client.say("HELLO 3");
    let info = client.say("T.INFO users");
    assert!(info.starts_with("%26\r\n"), "{info}");
    for part in [
        "$11\r\nordered_set\r\n",
        "$6\r\nid:int\r\n",
        "$4\r\nsize\r\n:3\r\n",
        "$6\r\nttl_ms\r\n_\r\n",
        "$6\r\nloaded\r\n:1\r\n",
        "$6\r\ndamage\r\n_\r\n",
        "$10\r\ndisc_bytes\r\n",
    ] {
        assert!(info.contains(part), "{part:?} in {info}");
    }
    client.set_up(&["T.DROP users"]);
    error(&mut client, "T.READ users 1", "NOTABLE");
    error(&mut client, "T.INFO users", "NOTABLE");
}

#[test]
fn an_option_is_given_once() {
    let mut client = Node::new().client();
    let twice = |option: &str| format!("-ERR the option '{option}' is given twice; specify it only once\r\n");
    assert_eq!(client.say("T.CREATE t KIND set kind bag"), twice("kind"));
    client.set_up(&["T.CREATE t KIND ordered_set"]);
    assert_eq!(client.say("T.WRITE t [1,1] NX NX"), twice("NX"));
    assert_eq!(client.say("T.RANGE t LIMIT 1 LIMIT 2"), twice("LIMIT"));
    assert_eq!(client.say("T.MATCH t {} REV rev"), twice("rev"));
    assert_eq!(client.say("T.TRANSFORM t ATTRS a,b ATTRS a,c"), twice("ATTRS"));
    assert_eq!(client.say("T.READ t 1"), "*0\r\n");
}

#[test]
fn cancel_fails_without_a_running_change() {
    let node = Node::new();
    let mut client = users(&node);
    assert_eq!(client.say("T.CHANGES"), "*0\r\n");
    error(&mut client, "T.CANCEL users", "NOCHANGE");
    error(&mut client, "T.CANCEL", "ERR");
}

#[test]
fn a_write_locked_table_asks_writers_to_try_again_and_answers_readers() {
    let node = Node::new();
    let mut client = users(&node);
    let store = node.catalog.local_store();
    let rows = store.copy(node.catalog.get("users").unwrap().id()).unwrap();
    store.set_schema_version(&rows, 10, true);
    for command in ["T.WRITE users [7,1,2]", "T.COUNTER users 1 age 1", "T.DELETE users 1", "T.CLEAR users"] {
        error(&mut client, command, "TRYAGAIN");
    }
    assert_eq!(client.strings("T.READ users 1").len(), 1);
    store.set_schema_version(&rows, 11, false);
    assert_eq!(client.say("T.DELETE users 1"), ":1\r\n");
}

/// Regression test: a key that was valid JSON but not a valid term was treated as a string, so commands
/// accessed another key's row.
#[test]
fn a_json_key_that_is_not_a_valid_term_is_rejected() {
    let mut client = Node::new().client();
    client.set_up(&["T.CREATE mixed KIND ordered_set", r#"T.WRITE mixed '["9223372036854775808",1]'"#]);
    for command in [
        "T.READ mixed 340282366920938463463374607431768211456",
        "T.READ mixed 1 -9223372036854775809",
        "T.DELETE mixed 340282366920938463463374607431768211456",
        "T.DELETE mixed 1e309",
        "T.COUNTER mixed -9223372036854775809 val 5",
        "T.RANGE mixed TO 340282366920938463463374607431768211456",
        r#"T.RANGE mixed FROM '{"$foo":1}'"#,
    ] {
        assert!(client.say(command).starts_with("-BADRECORD"), "{command}: {}", client.say(command));
    }
    assert_eq!(client.strings(r#"T.READ mixed '"9223372036854775808"'"#).len(), 1);
    // This is not JSON, so it is taken literally as a string.
    assert_eq!(client.say("T.READ mixed 9223372036854775808b"), "*0\r\n");
}

#[test]
fn a_match_above_the_output_limit_suggests_limit() {
    let mut settings = Settings::default();
    settings.bounds.output_normal.hard = 100;
    let mut client = users(&Node::with(settings));
    error(&mut client, "T.MATCH users {}", "TOOLARGE");
    assert!(client.say("T.MATCH users {}").contains("LIMIT"));
    assert_eq!(client.strings("T.MATCH users {} LIMIT 1"), [ADA]);
    client.set_up(&["MULTI"]);
    assert_eq!(client.say("T.MATCH users {}"), "+QUEUED\r\n");
    assert!(client.say("EXEC").starts_with("*1\r\n-TOOLARGE "));
}
