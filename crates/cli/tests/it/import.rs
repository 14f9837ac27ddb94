//! Imports files, as saved by people and other programs, into tables of a running node.

use crate::backup::{done, refused, start};
use crate::data::place;
use crate::process::{Running, binary, run_with_stdin};

/// A file, its destination table, and the expected records.
struct Case {
    attributes: &'static str,
    file: &'static str,
    bytes: Vec<u8>,
    flags: &'static [&'static str],
    records: &'static [&'static str],
}

fn case(
    attributes: &'static str,
    file: &'static str,
    bytes: impl Into<Vec<u8>>,
    records: &'static [&'static str],
) -> Case {
    Case { attributes, file, bytes: bytes.into(), flags: &[], records }
}

/// All records of a table as JSON lines, sorted by their first attribute.
fn records(node: &Running, table: &str) -> Vec<String> {
    let text = done(node, &["ctl", "export", table, "-"]);
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

fn utf16(text: &str) -> Vec<u8> {
    "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect()
}

fn cases() -> Vec<Case> {
    const PRICES: &str = "id:int,name:string,price:float";
    const PRICED: &[&str] =
        &[r#"{"id":1,"name":"Birnen","price":1250.5}"#, r#"{"id":2,"name":"Äpfel","price":3.1}"#];
    vec![
        case(PRICES, "semicolon.csv", "id;name;price\r\n1;Birnen;1250,50\r\n2;Äpfel;3,10\r\n", PRICED),
        case(PRICES, "named.csv", "sep=;\r\nid;name;price\r\n1;Birnen;1250,50\r\n2;Äpfel;3,10\r\n", PRICED),
        case(
            PRICES,
            "utf16.csv",
            utf16("id\tname\tprice\r\n1\tBirnen\t1.250,50\r\n2\tÄpfel\t3,10\r\n"),
            PRICED,
        ),
        case(PRICES, "heading.csv", "Price, NAME,Id\n\"1,250.50\",Birnen,+1\n3.1,Äpfel,2.0\n", PRICED),
        case(PRICES, "blank.csv", "id,name,price,\n\n1,Birnen,1250.5,\n,,,\n2,Äpfel,3.1,\n,,,\n,\n", PRICED),
        Case {
            flags: &["--encoding", "windows-1252", "--ignore-columns", "remark,Colour"],
            ..case(
                PRICES,
                "encoded.csv",
                b"id,colour,name,price,Remark\n1,x,Birnen,1250.5,\n2,,\xC4pfel,3.1,y\n",
                PRICED,
            )
        },
        case(PRICES, "spaced.csv", "id, name, price\n1, Birnen, \"1,250.5\"\n  \n2, Äpfel, 3.1\n", PRICED),
        Case {
            flags: &["--delimiter", "|", "--decimal", ","],
            ..case(PRICES, "bar.txt.csv", "id|name|price\n1|Birnen|1.250,5\n2|Äpfel|3,1\n", PRICED)
        },
        case(
            "id:int,open:bool",
            "bool.csv",
            "id,open\n1,TRUE\n2,0\n",
            &[r#"{"id":1,"open":true}"#, r#"{"id":2,"open":false}"#],
        ),
        case(
            "id:int,name:string",
            "quotes.csv",
            "id,name\r\n1,\"\"\"Big Al\"\"\"\r\n2,5\" pipe\r\n",
            &[r#"{"id":1,"name":"\"Big Al\""}"#, r#"{"id":2,"name":"5\" pipe"}"#],
        ),
        case(
            "code,place",
            "codes.csv",
            "code,place\n01069,Dresden\n1E5,0.10\n7,1.5\n",
            &[
                r#"{"code":"01069","place":"Dresden"}"#,
                r#"{"code":"1E5","place":"0.10"}"#,
                r#"{"code":7,"place":1.5}"#,
            ],
        ),
        case(
            "id:int,name:string",
            "array.json",
            "[{\"id\":1,\"name\":\"a\"},\n {\"id\":2}]",
            &[r#"{"id":1,"name":"a"}"#, r#"{"id":2,"name":null}"#],
        ),
        case(
            "id:int,name:string",
            "pretty.json",
            "{\n  \"id\": 1,\n  \"name\": \"a\"\n}\n{\n  \"id\": 2\n}\n",
            &[r#"{"id":1,"name":"a"}"#, r#"{"id":2,"name":null}"#],
        ),
    ]
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn spreadsheet_exports_are_imported_correctly() {
    let data = place("ctl-import-files");
    let node = start(&data);
    let mut client = node.connect();
    for Case { attributes, file, bytes, flags, records: expected } in cases() {
        client.ask(&format!("T.CREATE t ATTRS {attributes}"), "+OK\r\n");
        let path = data.join(file);
        std::fs::write(&path, bytes).expect("the directory is writable");
        let words = [&["ctl", "import", "t", path.to_str().expect("UTF-8")], flags].concat();
        done(&node, &words);
        assert_eq!(records(&node, "t"), expected, "{file}");
        // The imported records survive a round trip through an export.
        let out = data.join("out.csv");
        let out = out.to_str().expect("UTF-8");
        done(&node, &["ctl", "export", "t", out]);
        client.ask("T.DROP t", "+OK\r\n");
        client.ask(&format!("T.CREATE t ATTRS {attributes}"), "+OK\r\n");
        done(&node, &["ctl", "import", "t", out]);
        assert_eq!(records(&node, "t"), expected, "{file}, exported and imported");
        client.ask("T.DROP t", "+OK\r\n");
    }
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn ambiguous_input_is_an_error_naming_the_line_value_and_option() {
    let data = place("ctl-import-errors");
    let node = start(&data);
    node.connect().ask("T.CREATE t ATTRS id:int,name:string,price:float,open:bool", "+OK\r\n");
    let long = format!("{{\"id\":1}}\n{{\"id\":2,\"name\":\"{}\"}}\n", "x".repeat(5 << 20));
    let cases: [(&str, &[u8], &[&str]); 11] = [
        ("thousands.csv", b"id,price\n\n1,\"1,250\"\n", &["line 3", "\"1,250\"", "--decimal"]),
        (
            "windows.csv",
            b"id,open\r\n1,true\r\n2,maybe\r\n",
            &["line 3", "open", "\"maybe\"", "1 record before"],
        ),
        ("latin.csv", b"id,name\n1,Zo\xEB\n", &["line 2", "name", "--encoding windows-1252"]),
        (
            "unknown.csv",
            b"id,colour,size\n1,x,y\n",
            &["line 1", "\"colour\", \"size\"", "--ignore-columns", "colour,size"],
        ),
        ("title.csv", b"Our customers,\n\nid,name\n1,a\n", &["line 1", "title", "line 3"]),
        ("nameless.csv", b"id,name,\n1,a,\n2,b,c\n", &["line 3", "field 3", "\"c\""]),
        ("cut.csv", b"id,name\n1,a\n2,\"b, c", &["line 3", "quote", "1 record before"]),
        ("cut.json", b"[{\"id\":1},\n{\"id\":2", &["line 2", "1 record before"]),
        ("broken.jsonl", b"{\"id\":1}\n{\"id\":\n{\"id\":3}\n", &["line", "1 record before"]),
        ("latin.jsonl", b"{\"id\":1,\"name\":\"Zo\xEB\"}\n", &["line 1", "--encoding"]),
        ("long.jsonl", long.as_bytes(), &["line 2", "5.0 MiB", "4.0 MiB", "1 record before"]),
    ];
    for (file, bytes, parts) in cases {
        let path = data.join(file);
        std::fs::write(&path, bytes).expect("the directory is writable");
        for part in parts {
            refused(&node, &["ctl", "import", "t", path.to_str().expect("UTF-8")], part);
        }
    }
}

#[test]
fn an_import_says_what_it_replaced_and_reads_standard_input() {
    let data = place("ctl-import-replaced");
    let node = start(&data);
    node.connect().ask("T.CREATE t ATTRS id:int,name:string", "+OK\r\n");
    let piped = |table: &str, text: &str| {
        let mut import = binary();
        import.args(["ctl", "import", table, "-", "--format", "csv", "--connect", &node.http()]);
        let output = run_with_stdin(import, text);
        assert_eq!(output.status.code(), Some(0));
        String::from_utf8(output.stdout).expect("UTF-8")
    };
    assert_eq!(piped("t", "id,name\n1,a\n1,b\n"), "t: 2 records read, 1 replaced\n");
    assert_eq!(piped("t", "id,name\n1,c\n2,b\n"), "t: 2 records read, 1 replaced\n");
    // The attributes without a column are kept.
    assert_eq!(piped("t", "id\n1\n3\n"), "t: 2 records read, 1 replaced\n");
    assert_eq!(
        records(&node, "t"),
        [r#"{"id":1,"name":"c"}"#, r#"{"id":2,"name":"b"}"#, r#"{"id":3,"name":null}"#]
    );
    // An import also works for a numbered database that was never used.
    assert_eq!(piped("db7", "key,value\na,1\nb,2\n"), "db7: 2 records read, 0 replaced\n");
    assert_eq!(records(&node, "db7"), [r#"{"key":"a","value":"1"}"#, r#"{"key":"b","value":"2"}"#]);
}

/// Imports text from standard input into a new table with `id` and `name`. Returns the records or the error.
fn imported(name_type: &str, text: &str, flags: &[&str]) -> Result<Vec<String>, String> {
    let node = Running::start(binary().args(["--resp", "127.0.0.1:0", "--http", "127.0.0.1:0"]));
    node.connect().ask(&format!("T.CREATE t ATTRS id:int,name:{name_type}"), "+OK\r\n");
    let mut import = binary();
    import.args(["ctl", "import", "t", "-", "--connect", &node.http()]).args(flags);
    let output = run_with_stdin(import, text);
    if output.status.success() {
        Ok(records(&node, "t"))
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

/// A single record whose name is this JSON value.
fn named(name: &str) -> Vec<String> {
    vec![format!(r#"{{"id":1,"name":{name}}}"#)]
}

#[test]
fn quotes_around_a_part_of_a_value_are_kept() {
    for text in ["id,name\n1,\"Big Al\" Smith\n", "\"name\";\"id\"\r\n\"Big Al\" Smith;\"1\" \r\n"] {
        assert_eq!(imported("string", text, &["--format", "csv"]), Ok(named(r#""\"Big Al\" Smith""#)));
    }
}

#[test]
fn a_stray_quote_swallows_neither_rows_nor_fields() {
    for text in ["id,name\n1,\"Big Al\n2,Bob\n3,5\" pipe\n", "id,name\n1,\"Big Al,5\" pipe\n"] {
        let said = imported("string", text, &["--format", "csv"]).expect_err(text);
        assert!(said.contains("line 2") && said.contains("field 2 (\"Big Al"), "{said}");
    }
}

#[test]
fn ambiguous_quotes_are_refused_until_an_option_or_the_marker_decides() {
    for (field, of_export, kept) in
        [(r#""""""""#, r#""""#, r#""\"\"""#), (r#""""7""""#, r#""7""#, r#""\"7\"""#)]
    {
        let text = format!("id,name\n1,{field}\n");
        let said = imported("any", &text, &[]).expect_err(field);
        assert!(said.contains("line 2") && said.contains("--quotes"), "{said}");
        assert_eq!(imported("any", &text, &["--quotes", "json"]), Ok(named(of_export)));
        assert_eq!(imported("any", &text, &["--quotes", "keep"]), Ok(named(kept)));
        assert_eq!(imported("any", &format!("id,name,$escaped\n1,{field},\n"), &[]), Ok(named(of_export)));
    }
}

#[test]
fn the_option_that_an_error_names_makes_the_file_readable() {
    for (text, hint, flags) in [
        ("id\tname\n1\t1.250\n", "--decimal .", ["--decimal", "."]),
        ("id\tname\n1\t1,250\n", "--decimal ,", ["--decimal", ","]),
        (",id,name\n0,1,1.25\n", "--ignore-columns ''", ["--ignore-columns", ""]),
        ("id|name\n1|1.25\n", "--delimiter '|'", ["--delimiter", "|"]),
    ] {
        let said = imported("float", text, &["--format", "csv"]).expect_err(text);
        assert!(said.contains(hint), "{said}");
        assert_eq!(imported("float", text, &flags), Ok(named("1.25")));
    }
}

#[test]
fn the_format_is_detected_from_content_without_an_extension() {
    for text in ["id,name\n1,a\n", "\u{feff}\n {\"id\":1,\"name\":\"a\"}", "[1,\"a\"]\n"] {
        assert_eq!(imported("string", text, &[]), Ok(named("\"a\"")));
    }
    let data = place("ctl-import-endings");
    let node = start(&data);
    for (file, bytes) in [("a.txt", utf16("key\tvalue\r\na\tb\r\n")), ("a.tsv", "key\tvalue\na\tb\n".into())]
    {
        let path = data.join(file);
        std::fs::write(&path, bytes).expect("the directory is writable");
        assert!(
            done(&node, &["ctl", "import", "db0", path.to_str().expect("UTF-8")]).contains("1 record read")
        );
    }
}

#[test]
fn an_import_stops_at_max_memory() {
    let data = place("ctl-import-memory");
    let node = start(&data);
    node.connect().ask("CONFIG SET maxmemory 1mb", "+OK\r\n");
    let rows: String = (0..20_000).map(|number| format!("{number},{number:0200}\n")).collect();
    let path = data.join("rows.csv");
    std::fs::write(&path, format!("key,value\n{rows}")).expect("the directory is writable");
    refused(&node, &["ctl", "import", "db0", path.to_str().expect("UTF-8")], "max_memory");
    assert!((1..=6_000).contains(&records(&node, "db0").len()));
}

#[test]
fn an_export_names_the_records_that_an_import_would_refuse() {
    let data = place("ctl-export-long");
    let node = start(&data);
    let mut client = node.connect();
    // Zero bytes are six times as long in JSON.
    client.ask("SETRANGE fitting 599999 x", ":600000\r\n");
    client.ask("SETRANGE oversized 999999 \"\\n\"", ":1000000\r\n");
    for file in ["out.jsonl", "out.csv"] {
        let path = data.join(file);
        let path = path.to_str().expect("UTF-8");
        let said = done(&node, &["ctl", "export", "db0", path]);
        assert!(
            said.contains("oversized") && said.contains("4.0 MiB") && !said.contains("fitting"),
            "{said}"
        );
        let line = said.split(": ").find(|part| part.starts_with("line ")).expect("it names the line");
        refused(&node, &["ctl", "import", "db1", path], line);
    }
}

#[test]
fn whole_json_numbers_are_converted_if_no_digit_is_lost() {
    for (name_type, text, stored) in [
        ("float", r#"{"id":1.0,"name":20}"#, "20.0"),
        ("int", r#"{"id":1,"name":3.0,"$expires_at":9000000000000.0}"#, r#"3,"$expires_at":9000000000000"#),
        ("int", "[1,-1.5E7]\n", "-15000000"),
        ("int", "[1,9007199254740993.0]\n", "9007199254740993"),
        ("number", "[1,3.0]\n", "3.0"),
    ] {
        assert_eq!(imported(name_type, text, &[]), Ok(named(stored)), "{text}");
    }
    for (name_type, number) in
        [("int", "3.5"), ("int", "3.00000000000000000001"), ("int", "1e-400"), ("float", "9007199254740993")]
    {
        let said = imported(name_type, &named(number).concat(), &[]).expect_err(number);
        assert!(said.contains("line 1"), "{said}");
    }
}

#[test]
fn an_import_warns_about_csv_numbers_that_become_text_or_are_rounded() {
    let data = place("ctl-import-warnings");
    let node = start(&data);
    node.connect().ask("T.CREATE t ATTRS id,mixed,padded,large:float,zip,typed:float", "+OK\r\n");
    let path = data.join("prices.csv");
    let text =
        "id,mixed,padded,large,zip,typed\n1,19.95,3.00,1,007,19.95\n2,5.50,5.50,9007199254740993,,5.50\n";
    std::fs::write(&path, text).expect("the directory is writable");
    let said = done(&node, &["ctl", "import", "t", path.to_str().expect("UTF-8")]);
    assert_eq!(said.matches("warning:").count(), 3, "{said}");
    for part in ["numbers (line 2) and text (line 3)", "mixed:number", "padded:number", "large:number"] {
        assert!(said.contains(part), "{said}");
    }
}
