//! How `T.` commands compare missing values and values of different types.

use super::{Client, Node};

fn keys(client: &mut Client, command: &str) -> Vec<i64> {
    let key =
        |record: &String| serde_json::from_str::<serde_json::Value>(record).unwrap()["id"].as_i64().unwrap();
    let mut keys = Vec::from_iter(client.strings(command).iter().map(key));
    keys.sort_unstable();
    keys
}

#[test]
fn an_ordering_matches_only_values_of_its_operands_type() {
    let values = [
        "null",
        "7",
        "9223372036854775809",
        "9223372036854775808.0",
        "1e300",
        "true",
        r#"{"$atom":"b"}"#,
        r#"{"$tuple":[1]}"#,
        r#"{"k":1}"#,
        "[1]",
        r#""b""#,
    ];
    let cases: [(&str, &[i64]); 13] = [
        (r#"{">":0}"#, &[1, 2, 3, 4]),
        (r#"{">":9223372036854775808.0}"#, &[2, 4]),
        (r#"{"<":9223372036854775809}"#, &[1, 3]),
        (r#"{"<":1e300}"#, &[1, 2, 3]),
        ("9223372036854775808", &[3]),
        (r#"{">=":false}"#, &[5]),
        (r#"{"<":{"$atom":"z"}}"#, &[6]),
        (r#"{">":{"$atom":""}}"#, &[6]),
        (r#"{">":{"$tuple":[]}}"#, &[7]),
        (r#"{">":{}}"#, &[8]),
        (r#"{"<":[2]}"#, &[9]),
        (r#"{"<":"z"}"#, &[10]),
        ("null", &[0]),
    ];
    for index in ["", "INDEX v"] {
        let mut client = Node::new().client();
        client.set_up(&[&format!("T.CREATE t ATTRS id,v {index}")]);
        for (id, value) in values.iter().enumerate() {
            client.set_up(&[&format!("T.WRITE t [{id},{value}]")]);
        }
        for (test, expected) in cases {
            assert_eq!(
                keys(&mut client, &format!(r#"T.MATCH t {{"v":{test}}}"#)),
                expected,
                "{test} {index}"
            );
        }
    }
}

#[test]
fn a_value_that_an_attribute_cannot_have_is_refused() {
    let mut client = Node::new().client();
    client.set_up(&[
        "T.CREATE t KIND ordered_set ATTRS id:int,name:string,age:int,state:atom,any INDEX age",
        r#"T.WRITE t [1,"Ada",36,{"$atom":"on"},null]"#,
    ]);
    for command in [
        r#"T.MATCH t {"age":{">":"30"}}"#,
        r#"T.MATCH t {"$not":{"age":"36"}}"#,
        r#"T.MATCH t {"age":{"prefix":"3"}}"#,
        r#"T.MATCH t {"name":{"in":["Ada",1]}}"#,
        r#"T.MATCH t {"any":{">":null}}"#,
        "T.INDEXREAD t age old",
        "T.RANGE t FROM Ada",
        "T.JOIN t AS x JOIN t AS y ON x.name=y.age",
    ] {
        let reply = client.say(command);
        assert!(reply.starts_with("-BADQUERY attribute "), "{command}: {reply}");
    }
    for condition in
        [r#"{"age":{">":30.5,"!=":null}}"#, r#"{"state":{">=":"on"}}"#, r#"{"name":{"<":{"$atom":"B"}}}"#]
    {
        assert_eq!(keys(&mut client, &format!("T.MATCH t {condition}")), [1], "{condition}");
    }
}

#[test]
fn tests_of_types_affect_neither_the_plan_nor_the_limits_of_a_condition() {
    let mut client = Node::new().client();
    client.set_up(&[
        "T.CREATE t KIND ordered_set ATTRS id,v INDEX v",
        "T.WRITE t [1,5]",
        "T.WRITE t [2,null]",
    ]);
    assert!(client.say(r#"T.EXPLAIN t {"id":{">":0},"v":5}"#).contains("access\r\n$5\r\nindex\r\n"));
    let many = format!(r#"{{"$or":[{}]}}"#, [r#"{"v":{">":1}}"#; 1_000].join(","));
    assert_eq!(keys(&mut client, &format!("T.MATCH t {many}")), [1]);
    assert_eq!(client.strings(&format!("T.JOIN t WHERE {many} SELECT t.id")), [r#"{"t.id":1}"#]);
}

#[test]
fn an_argument_that_finds_a_record_only_as_a_string_is_refused() {
    let mut client = Node::new().client();
    client
        .set_up(&["T.CREATE t KIND ordered_set ATTRS id,zip,n INDEX zip", r#"T.WRITE t ["12345","678",0]"#]);
    for command in [
        "T.READ t 12345",
        "T.READ t 1 12345",
        "T.DELETE t 12345",
        "T.COUNTER t 12345 n 1",
        "T.INDEXREAD t zip 678",
        "T.RANGE t FROM 10000 TO 19999",
    ] {
        assert!(client.say(command).starts_with("-BADKEY "), "{command}");
        client.set_up(&["MULTI"]);
        assert_eq!(client.say(command), "+QUEUED\r\n");
        assert!(client.say("EXEC").starts_with("*1\r\n-BADKEY "), "{command}");
    }
    assert_eq!(client.strings(r#"T.READ t "12345""#), [r#"{"id":"12345","zip":"678","n":0}"#]);
    for command in ["T.READ t 1", "T.INDEXREAD t zip 1", "T.RANGE t FROM 2 TO 3"] {
        assert_eq!(client.say(command), "*0\r\n", "{command}");
    }
    client.set_up(&["T.WRITE t [12345,678,0]"]);
    for command in ["T.READ t 12345", "T.INDEXREAD t zip 678", "T.RANGE t FROM 10000 TO 19999"] {
        assert_eq!(keys(&mut client, command), [12345], "{command}");
    }
}
