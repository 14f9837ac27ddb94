//! CSV that is safe to open in a spreadsheet.

use mnemon_backup::text::{ImportOptions, Quotes, TextFormat, TextOptions, import};
use mnemon_table::schema::{Schema, parse_attributes};
use mnemon_term::Term;

use crate::text::exported;
use crate::{catalog, rows, write};

#[tokio::test]
async fn formulas_stay_text_and_both_kinds_of_export_import_to_the_same_records() {
    let catalog = catalog();
    let schema =
        Schema::builder("t").attributes(parse_attributes("id:int,text:string,untyped,name:atom").unwrap());
    let table = catalog.admin().create(schema.build().unwrap()).await.unwrap();
    for (id, text) in
        (-9..).zip(["=SUM(1,2)", "+1", "-x", "@x", " =x", "\t=x", "'=x", "'", "\"=x\"", "it's", "-5"])
    {
        write(&table, &[Term::from(id), Term::from(text), Term::from(text), Term::atom(text)]).await;
    }
    let (expected, safe) = (rows(&table), exported(&catalog, "t", TextFormat::Csv).await);
    let plain = TextOptions { format: TextFormat::Csv, omits_expiry: true, is_plain: true };
    let plain = exported(&catalog, "t", plain).await;
    let [safe, plain] = [safe, plain].map(|text| String::from_utf8(text).unwrap());
    for line in [
        "\u{feff}id,text,untyped,name,$expires_at,$escaped",
        r#"-9,"'=SUM(1,2)","'=SUM(1,2)","'=SUM(1,2)",,"#,
        "-8,'+1,'+1,'+1,,",
        "-5,' =x,' =x,' =x,,",
        "0,it's,it's,it's,,",
    ] {
        assert!(safe.lines().any(|found| found == line), "{line} in {safe}");
    }
    assert!(plain.contains("-3,'=x,'=x,'=x\n"), "{plain}");
    // Only a file without the marker needs the option.
    for (text, quotes) in [(safe.replace(",,\n", "\r\n"), None), (safe, None), (plain, Some(Quotes::Json))] {
        let mut options = ImportOptions::from(TextFormat::Csv);
        options.quotes = quotes;
        table.clear().await.unwrap();
        import(&catalog, &table, options, text.as_bytes()).await.unwrap();
        assert_eq!(rows(&table), expected, "{text}");
    }
}
