//! Tables as people save them, and with their mistakes.

use super::*;
use crate::{Entry, Value, entry::now_ms, import_file, lines::TargetDatabase, rdb::FileRecord};
use clockwise_core::limits::STRING_BYTES;

const CLEAN: &str = "id,name,unit_price\n1,Käse,2.50\n2,\"Tea, \"\"green\"\"\",\n";
const KEYS: [&str; 2] = ["p:1 id=1|name=Käse|unit_price=2.50", "p:2 id=2|name=Tea, \"green\"|unit_price="];

fn options() -> TableOptions {
    TableOptions {
        key: "p:{id}".parse().unwrap(),
        value: None,
        fields: Vec::new(),
        expiry: None,
        clock_offset_ms: 0,
        columns: Vec::new(),
        delimiter: None,
        has_quotes: true,
        encoding: "utf-8".to_owned(),
        allows_repeats: false,
        totals: Totals::Refuse,
    }
}

fn names(list: &str) -> Vec<String> {
    list.split(',').map(str::to_owned).collect()
}

fn records(file: impl AsRef<[u8]>, table: Option<TableOptions>) -> Result<Vec<FileRecord>, String> {
    let records = import_file::records(file.as_ref(), TargetDatabase::AsNamed, None, STRING_BYTES, table);
    records.and_then(Iterator::collect).map_err(|error| error.message)
}

fn describe(entry: &Entry) -> String {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let value = match &entry.siblings[0].value {
        Value::String(bytes) => text(bytes),
        Value::Collection(all) => {
            Vec::from_iter(all.iter().map(|it| format!("{}={}", text(it.key), text(it.value)))).join("|")
        }
        Value::Spooled(_) => panic!("a row fits the memory"),
    };
    format!("{} {value}", text(entry.key.name()))
}

/// The keys with their values, and all that is said about the file.
#[track_caller]
fn read(file: impl AsRef<[u8]>, options: TableOptions) -> (Vec<String>, String) {
    let (mut keys, mut said) = (Vec::new(), String::new());
    for record in records(file, Some(options)).unwrap() {
        match record {
            FileRecord::Entry(entry) => keys.push(describe(&entry)),
            other => said += &format!("{other:?}"),
        }
    }
    (keys, said)
}

#[track_caller]
fn assert_refused(file: impl AsRef<[u8]>, options: impl Into<Option<TableOptions>>, cause: &str) {
    let message = records(file, options.into()).map(|it| it.len()).expect_err(cause);
    assert!(message.contains(cause), "{message}");
}

#[test]
fn a_file_as_people_save_it_gives_the_keys_of_a_clean_one() {
    let with = |delimiter: &str| CLEAN.replace(',', delimiter).replace(&format!("Tea{delimiter}"), "Tea,");
    let (header, rows) = CLEAN.split_once('\n').unwrap();
    let (first, second) = rows.split_once('\n').unwrap();
    for (file, said) in [
        (CLEAN.to_owned(), ""),
        (CLEAN.trim_end().to_owned(), ""),
        (format!("\u{feff}{}", CLEAN.replace('\n', "\r\n")), ""),
        (CLEAN.replace('\n', "\r"), ""),
        (with(";"), ""),
        (with("\t"), ""),
        (with("|"), ""),
        (format!("sep=;\r\n{}", with(";")), ""),
        (format!("sep=^\n{}", with("^")), ""),
        (CLEAN.replace('\n', ",,\n"), ""),
        (format!("{header}\n{}", rows.replace('\n', ",\n")), ""),
        (format!("\n\n{}", CLEAN.replace('\n', "\n\n,,\n  \n,,,,\n")), ""),
        (format!(" id ,name ,unit_price \n{rows}"), ""),
        (format!("ID,Name,\"Unit\nPrice\"\n{rows}"), "Warning(\"fields are in lower case"),
        (format!("Prices, May;;\n;;\n{}", with(";")), "Warning(\"left out line 1, which is above the header"),
        (format!("\n0,Salt,1\n{CLEAN}"), "Omission(\"line 2, which is above the header"),
        (format!("{header}\n{first}\n\u{feff}\"ID\",name,unit_price\n{second}"), "line 3 repeats the header"),
    ] {
        let found = read(&file, options());
        assert_eq!(found.0, KEYS, "{file:?}");
        assert!(found.1.contains(said) && found.1.is_empty() == said.is_empty(), "{file:?}: {}", found.1);
    }
}

#[test]
fn other_encodings_need_a_mark_or_their_name() {
    let marked = || "\u{feff}".encode_utf16().chain(CLEAN.encode_utf16());
    let little = Vec::from_iter(marked().flat_map(u16::to_le_bytes));
    assert_eq!(read(&little, options()).0, KEYS);
    assert_eq!(read(Vec::from_iter(marked().flat_map(u16::to_be_bytes)), options()).0, KEYS);
    assert_refused(&little[2..], options(), "UTF-16 without a byte-order mark");
    let windows = encoding_rs::WINDOWS_1252.encode(CLEAN).0;
    assert_refused(&windows, options(), "line 2: the text is not UTF-8");
    assert_refused(b"Title\nid,gr\xf6\xdfe\n1,2\n", options(), "line 2: the text is not UTF-8");
    assert_refused(b"id,a\n1,\"x\r\ny\xff\"\n", options(), "line 3: the text is not UTF-8");
    assert_eq!(read(&windows, TableOptions { encoding: "windows-1252".into(), ..options() }).0, KEYS);
    assert_refused(CLEAN, TableOptions { encoding: "ansi".into(), ..options() }, "no known encoding");
}

#[test]
fn a_bad_row_is_named_by_its_line_with_any_line_ends() {
    let long_key = format!("{},b,c", "k".repeat(4_095));
    for (row, cause) in [
        ("3,b", "the number of cells is 2, but 3 in the header"),
        ("3,b,c,d", "the number of cells is 4, but 3 in the header"),
        ("3,Smith, J,", "the number of cells is 4, but 3 in line 3"),
        (" ,b,c", "cell 1 is empty"),
        ("3,b,\"open\n4,b,c", "a cell begins with a quote"),
        ("3,\"open,c\n4,\"b\",c", "a cell begins with a quote"),
        ("3,\"a\"b\"c\",\"d\"", "a cell begins with a quote"),
        (" 1,b,c", "line 3 has the key \"p:1\" too"),
        ("Total:,,9", "the row looks like totals"),
        (",Sum,9", "the row looks like totals"),
        ("a,id,b", "this is a header with other columns"),
        (&long_key, "the key has 4097 bytes"),
    ] {
        for end in ["\n", "\r\n", "\r"] {
            let file = format!("id,a,b\n\n1,\"two\n\nbreaks\",x\n,,\n\n{row}\n").replace('\n', end);
            assert_refused(file, options(), &format!("line 8: {cause}"));
        }
    }
}

#[test]
fn a_header_that_does_not_fit_is_explained() {
    for (file, cause) in [
        ("Report, May\nsku;name\n1;a,b,c\n2;d\n", "no column \"id\": line 2 has \"sku\", \"name\""),
        ("1,a\n2,b\n", "give --columns"),
        ("id,Name,name \n1,a,b\n", "line 1 names the columns 2 and 3 both \"name\""),
        (",id,a\n0,1,b\n", "line 2: column 1 has a value but no name"),
        ("id, a\n1, \"b, c\"\n", "line 2: a space stands before a quote"),
        ("\n", "it is empty"),
        ("{\"key\":\"a\",\"value\":\"1\"}\n", "leave --key-template out"),
        ("PK\x03\x04....[Content_Types].xml", "save its sheet as CSV"),
    ] {
        assert_refused(file, options(), cause);
    }
    assert_refused(format!("id{}", ",a".repeat(16_384)), options(), "more than 16384 columns");
    let advice =
        "the columns \"SKU\", \"name\". Say how its keys are named, such as --key-template 'item:{sku}'";
    assert_refused("Report;\nSKU;name\n1;a\n", None, advice);
    assert_refused("# keys\n{\"key\":\"a\",\"value\":\"1\"}\n", None, "line 1: this is not a JSON object");
}

#[test]
fn options_choose_the_form_of_keys_and_settle_what_is_ambiguous() {
    let string = |text: &str| TableOptions { value: Some(text.parse().unwrap()), ..options() };
    let tagged = TableOptions { key: "{{{ID}}}:{a}".parse().unwrap(), ..string("{b} {{{a}}}") };
    for (file, options, keys) in [
        ("id,a,a,b\n 1 ,x,y, z \n", string("b"), "p:1  z "),
        ("id, a\n1, x\n", options(), "p:1 id=1|a=x"),
        ("id,a,b\n1,x,y\n", tagged, "{1}:x y {x}"),
        ("id\n1\n2\n", string("1"), "p:1 1;p:2 1"),
        (",id,USERNAME\n0,1,x\n", TableOptions { fields: names("userName"), ..options() }, "p:1 userName=x"),
        ("1;x\n2;y\n", TableOptions { columns: names("id,a"), ..string("a") }, "p:1 x;p:2 y"),
        ("id:a\n1:x\n", TableOptions { delimiter: Some(b':'), ..string("a") }, "p:1 x"),
        ("id\ta\n1\t\"x\" y\n", TableOptions { has_quotes: false, ..string("a") }, "p:1 \"x\" y"),
        ("id,a\n1,5\" pipe\n", string("a"), "p:1 5\" pipe"),
        ("id,a\nid,x\n", string("a"), "p:id x"),
        ("id,a\n1,x\n1,y\n", TableOptions { allows_repeats: true, ..string("a") }, "p:1 x;p:1 y"),
        ("id,a\n1,5\nsum,5\n", TableOptions { totals: Totals::Skip, ..string("a") }, "p:1 5"),
        ("id,a\n1,5\nsum,5\n", TableOptions { totals: Totals::Keep, ..string("a") }, "p:1 5;p:sum 5"),
    ] {
        assert_eq!(read(file, options).0.join(";"), keys, "{file:?}");
    }
    assert_refused("1;2,5\n", TableOptions { columns: names("id,a"), ..options() }, "give --delimiter");
    for bad in ["a{", "a}", "{}", "{a{b}}", "{{a}"] {
        assert!(bad.parse::<Template>().is_err(), "{bad}");
    }
}

#[test]
fn the_first_row_of_each_doubtful_kind_gets_a_warning() {
    for (rows, doubt) in [
        ("1,\"x\n2,y\n3,5\"\n4,z", "has lines like rows"),
        ("12.0,x\n13.0,y", "has a number such as"),
        ("4.00638E+12,x\n1,y", "has a number such as"),
        ("Source: shop,\nPage 1,", "has only one filled cell"),
    ] {
        let (keys, said) = read(format!("id,a\n0,x\n{rows}"), options());
        assert!(said.contains(&format!("line 3 is the first that {doubt}")), "{said}");
        assert_eq!((keys.len(), said.matches("Warning").count()), (3, 1), "{said}");
    }
}

#[test]
fn an_expiry_is_a_duration_with_a_unit_or_a_time() {
    let seconds = RowExpiry::After(|text| {
        text.trim_end_matches('s').parse::<u64>().map(|it| it * 1_000).map_err(|it| it.to_string())
    });
    let expiry = |text: &str, kind, cell: &str| {
        let options = TableOptions {
            expiry: Some((text.parse().unwrap(), kind)),
            clock_offset_ms: 500_000,
            ..options()
        };
        records(format!("id,a,e\n1,x,{cell}\n"), Some(options)).map(|records| match &records[..] {
            [FileRecord::Entry(entry)] => entry.siblings[0].expires_ms,
            other => panic!("{other:?}"),
        })
    };
    for (text, cell) in [("60s", ""), ("{e}s", "60"), ("e", " 60s")] {
        let (before, at_ms) = (now_ms(), expiry(text, seconds, cell).unwrap().unwrap());
        assert!((before..=now_ms()).contains(&(at_ms - 560_000)), "{text}");
    }
    assert_eq!(expiry("{e}s", seconds, ""), Ok(None));
    for cell in ["60", "0s", "-1s", "9300000000000000s"] {
        assert!(expiry("e", seconds, cell).unwrap_err().starts_with("line 2: the time to live"), "{cell}");
    }
    for cell in ["1900000000", "1900000000000", "2030-03-17T18:46:40.0+01:00"] {
        assert_eq!(expiry("e", RowExpiry::At, cell), Ok(Some(1_900_000_000_000)), "{cell}");
    }
    for cell in ["01/02/2031", "47000", "0"] {
        assert!(expiry("e", RowExpiry::At, cell).unwrap_err().starts_with("line 2: the expiry"), "{cell}");
    }
}

#[test]
fn random_cells_arrive_unchanged_and_a_distant_repeat_is_found() {
    let (mut random, mut file, mut keys) = (fastrand::Rng::with_seed(1), "id;v\r\n".to_owned(), Vec::new());
    for id in 0..3_000 {
        let pieces = ["\"", ";", ",", "\r\n", " ", "é", "text"];
        let cell = String::from_iter((0..random.usize(..8)).map(|_| random.choice(pieces).unwrap()));
        file += &format!("{id};\"{}\"\r\n", cell.replace('"', "\"\""));
        keys.push(format!("p:{id} id={id}|v={cell}"));
    }
    assert_eq!(read(&file, options()).0, keys);
    let cause = format!("line {}: line 2 has the key \"p:0\" too", file.lines().count() + 1);
    assert_refused(file + "0;again", options(), &cause);
}

#[test]
fn rows_and_values_have_limits() {
    let dialect = rows::Dialect { delimiter: b',', has_quotes: true, row_bytes: 20_000 };
    let endless = std::io::Read::chain(&b"\n\n1,\""[..], std::io::repeat(b'x'));
    let mut row = rows::Row::default();
    let error = rows::RowReader::new(endless, dialect).read(&mut row).unwrap_err();
    assert!(row.line == 3 && error.contains("more than 20000 bytes"), "{error}");
    let options = TableOptions { value: Some("a".parse().unwrap()), ..options() };
    let mut short =
        import_file::records(&b"id,a\n1,abcd"[..], TargetDatabase::AsNamed, None, 3, Some(options)).unwrap();
    assert_eq!(
        short.next().unwrap().unwrap_err().message,
        "line 2: the value has 4 bytes, and the limit is 3"
    );
}
