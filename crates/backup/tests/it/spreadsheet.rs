//! CSV that is safe to open in a spreadsheet.

use mnemon_backup::Progress;
use mnemon_backup::text::{TextFormat, export, export_for_spreadsheet, import};
use mnemon_table::schema::{Schema, parse_attributes};
use mnemon_term::Term;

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
    let (expected, moment, mut safe, mut plain) =
        (rows(&table), catalog.admin().moment(60_000).await, Vec::new(), Vec::new());
    export_for_spreadsheet(&moment, &moment.tables()[0], false, &mut safe, &Progress::default()).unwrap();
    export(&moment, &moment.tables()[0], TextFormat::Csv, &mut plain, &Progress::default()).unwrap();
    let [safe, plain] = [safe, plain].map(|text| String::from_utf8(text).unwrap());
    for line in [
        "\u{feff}id,text,untyped,name,$escaped",
        r#"-9,"'=SUM(1,2)","'=SUM(1,2)","'=SUM(1,2)","#,
        "-8,'+1,'+1,'+1,",
        "-5,' =x,' =x,' =x,",
        "0,it's,it's,it's,",
    ] {
        assert!(safe.lines().any(|found| found == line), "{line} in {safe}");
    }
    assert!(plain.contains("-3,'=x,'=x,'=x\n"), "{plain}");
    for text in [safe.replace(",\n", "\r\n"), safe, plain] {
        table.clear().await.unwrap();
        import(&table, TextFormat::Csv, text.as_bytes()).await.unwrap();
        assert_eq!(rows(&table), expected, "{text}");
    }
}
