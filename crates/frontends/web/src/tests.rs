//! Sample pages, compared with stored HTML and filled with untrusted text.

use crate::assets::find;
use crate::escape::{field_value, href};
use crate::form::{Field, Form, Input};
use crate::page::{Block, Chart, Frame, Notice, Page, Step, Tile};
use crate::render::{answer, document, policy, regions, sign_in};
use crate::table::{Button, Link, Meter, Table, Text, Tone};

fn links(names: &[&str]) -> Vec<Link> {
    let link = |name: &&str| Link { is_current: *name == "Jobs", ..Link::new(name, format!("/{}", name.to_lowercase())) };
    names.iter().map(link).collect()
}

fn frame() -> Frame {
    Frame {
        nonce: "N0nce".into(),
        cluster: "production".into(),
        caller: "ana (admin)".into(),
        projects: vec![Link { is_current: true, ..Link::new("shop", "/?project=shop") }],
        navigation: vec![
            ("Workloads".into(), links(&["Jobs", "Containers", "Stacks", "Sites"])),
            ("Cluster".into(), links(&["Servers", "Databases", "Users", "Objects"])),
        ],
        folded: Vec::new(),
        search: "/search?project=shop".into(),
        live: Some("/live/job?name=web&nonce=N0nce".into()),
    }
}

fn button(text: &str) -> Button {
    Button { text: text.into(), href: format!("/do/{}", text.replace(' ', "-")), is_dangerous: text == "Remove" }
}

fn meter(label: &str, used: f64) -> Meter {
    Meter { label: label.into(), used, reserved: Some(0.6), text: format!("{:.0}% used", used * 100.0) }
}

fn instances(name: &str, count: usize) -> Block {
    let row = |index| {
        let link = Text::link(format!("{name}/{index}"), format!("/container?name={index}"));
        let image = Text::Several(vec![Text::code(name), Text::Muted("revision 2".into())]);
        let buttons = Text::Buttons(vec![button("Restart")]);
        vec![link, Text::status(Tone::Good, "healthy"), image, Text::Meter(meter("CPU", 0.2)), Text::plain(index), buttons]
    };
    let mut table = Table::new(&["Name", "State", "Image", "CPU", "Restarts", ""], (1..=count).map(row).collect());
    table.columns[3].sort = Some(Link::new("CPU", "?sort=cpu"));
    table.columns[4].is_numeric = true;
    Block::Table(Table { summary: format!("1 to {count} of 10000"), pages: links(&["Next"]), ..table })
}

fn rollback(name: &str) -> Page {
    let mut page = Page { parents: links(&["Jobs"]), tabs: links(&["Jobs", "Logs"]), ..Page::new(name) };
    page.status = Some((Tone::Warning, "rolled back".into()));
    page.buttons = vec![button("Scale"), button("Upgrade"), button("Remove")];
    page.filters = vec![Field::new("q", "Search", Input::Line)];
    let lines = vec![format!("{name} failed its check.")];
    let code = format!("{name}: no such table");
    let notice = Notice { tone: Tone::Bad, title: "Revision 3 failed".into(), lines, code, buttons: vec![button("Show logs")] };
    let facts = vec![("Image".into(), Text::plain(name)), ("Instances".into(), Text::link(10000, "/containers"))];
    let progress = Block::Progress(vec![(Tone::Good, 3, "healthy".into()), (Tone::Busy, 1, "starting".into())]);
    page.add("", vec![Block::Notice(notice), Block::Figures(facts.clone()), Block::Facts(facts), progress]);
    page.add("Instances", vec![instances(name, 2)]);
    let tile = Tile {
        title: Link::new("s1", "/server?name=s1"),
        status: Some((Tone::Good, "ready".into())),
        meters: vec![meter("CPU", 0.3), meter("Memory", 0.95)],
        marks: [Tone::Good, Tone::Busy, Tone::Bad, Tone::Neutral].map(|tone| (tone, Link::new(name, "/container"))).into(),
        ..Tile::default()
    };
    let (steps, period) =
        (vec![Some([90.0, 95.0]), Some([140.0, 170.5]), None, Some([110.0; 2])], ["02:00".into(), "06:00".into()]);
    let (peak_time, marks) = ("03:00".into(), vec![(0.5, name.into())]);
    let chart = Chart { title: "Memory".into(), unit: "MiB".into(), steps, period, peak_time, marks, limit: Some(256.0) };
    let single = Chart { title: name.into(), steps: vec![Some([0.0; 2])], ..Chart::default() };
    page.add("Logs", vec![Block::LogLines(vec![(name.into(), format!("\x1b[31m{name}"))])]);
    page.add("Usage", vec![Block::Tiles(vec![tile]), Block::Charts(vec![chart, single, Chart::default()])]);
    let step = |tone| Step { tone, title: name.into(), detail: "port 80".into(), href: Some("/site".into()) };
    let diff = Block::Diff(vec![format!("  job {name}"), "- count: 1".into(), "+ count: 2".into()]);
    let path = Block::Path(vec![(name.into(), vec![step(Tone::Good), step(Tone::Warning)])]);
    page.add("Changes", vec![Block::Steps(vec![step(Tone::Good), step(Tone::Bad)]), path, diff]);
    page
}

fn action(name: &str) -> Page {
    let fields = vec![
        Field::new("name", "", Input::Hidden).value(name),
        Field::new("count", "Instances", Input::Number).value(2).required().help("How many should run."),
        Field::new("server", "Server", Input::Choice(vec![(String::new(), "Any".into()), (name.into(), name.into())]))
            .value(name),
        Field::new(name, name, Input::Variable).value(name).help(name),
        Field::new("text", "Text", Input::Editor(name.into())).value(name),
        Field::new("wait", "Wait", Input::Check).value(true),
        Field::new("file", "File", Input::Lines).value(format!("\n{name}:\n")),
    ];
    let form = Form { href: "/do/job-scale".into(), fields, submit: "Scale".into(), cancel: "/jobs".into(), ..Form::default() };
    let mut page = Page::new(format!("Scale {name}"));
    page.add("", vec![Block::Paragraph(format!("Changes the size of {name}.")), Block::Form(form)]);
    page
}

#[test]
fn pages_match_their_stored_html() {
    let mut empty = Page { is_static: true, ..Page::new("Jobs") };
    let notice = Notice { title: "No jobs yet".into(), buttons: vec![button("Deploy a stack")], ..Notice::default() };
    empty.add("", vec![Block::Empty(notice)]);
    let version = find("/assets/console.css").unwrap().etag.trim_matches('"');
    for (name, html) in [
        ("empty", document(&frame(), &empty)),
        ("rollback", document(&frame(), &rollback("web"))),
        ("regions", regions(&frame(), &empty).join("\n")),
        ("action", document(&frame(), &action("web"))),
        ("answer", answer("N0nce", "roost ps", Some(&[Block::Code("2 more".into())]))),
        ("sign_in", sign_in("N0nce", true)),
        ("policy", policy("N0nce", false)),
    ] {
        insta::assert_snapshot!(name, html.replace(version, "0"));
    }
}

#[test]
fn untrusted_text_stays_text() {
    let text = "\"><b hx-get='/'>\u{1b}[2J\u{9b}\u{202e}\r.";
    for page in [rollback(text), action(text)] {
        for html in [document(&frame(), &page), regions(&frame(), &page).concat(), answer("", text, None)] {
            assert!(!html.contains("<b ") && !html.contains(['\u{1b}', '\u{9b}', '\u{202e}', '\r']), "{html}");
            assert!(html.contains(r"\u{1b}[2J\u{9b}\u{202e}\u{d}"), "{html}");
        }
    }
    assert_eq!(field_value("a\u{200f}\"\n"), "a&#8207;&#34;\n");
}

#[test]
fn links_are_local_or_use_http() {
    for url in ["/jobs?q=a", "?page=2", "https://example.org/"] {
        assert_eq!(href(url), url);
    }
    for url in ["javascript:x", " JavaScript:x", "data:text/html,x", "//example.org", "/\\example.org", "/\t/example.org"] {
        assert_eq!(href(url), "#");
    }
}

#[test]
fn pages_follow_the_policy_and_their_assets_exist() {
    let mut streams = Page::new("web");
    streams.add("", vec![Block::Logs { stream: "/a".into(), download: "/b".into() }, Block::Terminal { socket: "/c".into() }]);
    let html = [rollback("web"), action("web"), streams].map(|page| document(&frame(), &page)).concat() + &sign_in("", false);
    assert!(!html.contains(" style="));
    for tag in html.split('<').filter(|tag| tag.contains(" hx-")) {
        assert!(tag.contains("hx-nonce=\"N0nce\""), "{tag}");
    }
    for path in html.split(['"', '?']).filter(|part| part.starts_with("/assets/")) {
        assert!(find(path).is_some(), "{path}");
    }
    assert!(find("/assets/htmx.js").unwrap().is_gzipped && find("/assets/../Cargo.toml").is_none());
}

#[test]
fn every_section_is_in_one_of_a_fixed_number_of_regions() {
    let mut page = Page::new("Containers");
    let count = regions(&frame(), &page).len();
    for sections in 1..10 {
        page.add("", vec![instances("web", 50)]);
        let regions = regions(&frame(), &page);
        assert_eq!((regions.len(), regions.concat().matches("<table>").count()), (count, sections));
        assert!(regions[1].len() < 40_000);
    }
}
