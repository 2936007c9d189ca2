//! Tests of the console's reducer and screens.

use super::{
    lists::{Order, Paging, Query, Rights, Row, Snapshot},
    paging::requests,
    state::{Effect, Input, Key, Source, State},
    tty, view,
};
use api::{cluster::access::Role, user::ProjectRole};
use ratatui::style::Color;

fn row(text: &str) -> Row {
    let cells: Vec<String> = text.split('|').map(str::to_owned).collect();
    Row::new(cells[0].clone(), cells, vec!["tier=Front".to_owned()])
}

fn snapshot(instances: u64) -> Snapshot {
    let instance = |slot: u64| Row {
        job: Some("web".to_owned()),
        cpu_milli: slot,
        ..row(&format!("web/{slot}|running|s1|{slot}.0%|12M|0|nginx:1.27|10.42.1.{slot}|"))
    };
    let failed = Row { has_problem: true, ..row("mail|failed|s1|-|-|5|registry.example.org/office/mail:2|-|exited with code 1") };
    let rows = [
        vec![row("s1|up|4|12.0%|1G of 8G|192.168.1.11|"), row("s2|lost|0|0.0%|0 of 8G|192.168.1.12|the disk is full")],
        std::iter::once(failed).chain((1..=instances).map(instance)).collect(),
        vec![row("2026-01-31T08:00:00Z|server s2|lost: no sign for 1.8 s|system:planner")],
    ];
    Snapshot { title: "Roost   cluster home".to_owned(), rights: Rights::Administer, warning: None, paging: None, rows }
}

fn console(snapshot: Snapshot) -> State {
    let mut state = State { height: 24, ..State::default() };
    state.update(Input::Snapshot(snapshot));
    state
}

fn press(state: &mut State, keys: &str) -> Vec<Effect> {
    tty::Decoder::default().decode(keys).into_iter().filter_map(|key| state.update(Input::Key(key))).collect()
}

fn screen(state: &State, width: u16) -> String {
    let buffer = view::draw(state, width, false);
    assert!(buffer.content.iter().all(|cell| cell.fg == Color::Reset && cell.bg == Color::Reset));
    let line = |y: u16| String::from_iter((0..width).map(|x| buffer[(x, y)].symbol())).trim_end().to_owned();
    Vec::from_iter((0..state.height).map(line)).join("\n")
}

#[track_caller]
fn assert_shows(state: &State, text: &str) {
    assert!(screen(state, 200).contains(text), "{}", screen(state, 200));
}

#[test]
fn screens_match_the_stored_ones() {
    let mut state = console(snapshot(12));
    insta::assert_snapshot!("lists_80x24", screen(&state, 80));
    press(&mut state, "?");
    insta::assert_snapshot!("help_80x24", screen(&state, 80));
    press(&mut state, "qs5");
    state.update(Input::Height(50));
    insta::assert_snapshot!("scale_200x50", screen(&state, 200));
}

#[test]
fn every_mode_fits_a_tiny_terminal() {
    for keys in ["", "?", "/none", "l", "\r", "\tG"] {
        let mut state = console(snapshot(3));
        press(&mut state, keys);
        for size in 0..20 {
            state.update(Input::Height(size));
            screen(&state, size);
        }
    }
}

#[test]
fn each_action_shows_a_valid_command_and_runs_the_same() {
    for (keys, command) in [
        ("\r", "why web/3"),
        ("\t\r", "events -o wide"),
        ("l", "logs -f web/3"),
        ("e", "exec -it web/3 -- /bin/sh"),
        ("s\r-x23\x7f\r", "job scale --detach web -2"),
        ("\t\tjdy", "server drain --detach s2"),
    ] {
        let mut state = State { flags: vec!["--project".to_owned(), "shop".to_owned()], ..console(snapshot(3)) };
        let effects = press(&mut state, keys);
        assert_shows(&state, &format!("--project shop {command}"));
        let shown = shlex::split(&state.command).unwrap();
        crate::definition().try_get_matches_from(&shown[1..]).unwrap();
        match effects.as_slice() {
            [Effect::Run(words) | Effect::Shell(words)] => assert_eq!(words[..], shown[2..]),
            other => assert_eq!(other, [Effect::Load]),
        }
    }
}

#[test]
fn cancelled_and_inapplicable_actions_do_nothing() {
    for keys in ["s5\x1b", "\t\td\r", "dy", "Gs5", "/none\rles\r", "\x1b[1;2e"] {
        assert!(press(&mut console(snapshot(3)), keys).is_empty(), "{keys:?}");
    }
}

#[test]
fn a_role_has_only_its_own_keys() {
    for (role, in_project, allowed) in [
        (Role::Auditor, None, ""),
        (Role::Read, None, "l"),
        (Role::User, Some(ProjectRole::Viewer), "l"),
        (Role::Auditor, Some(ProjectRole::Operator), "les"),
        (Role::Admin, None, "lesd"),
    ] {
        for (focus, key, hint) in [("", "l", "l logs"), ("", "e", "e shell"), ("", "s", "s scale"), ("\t\t", "d", "d drain")] {
            let mut state = console(Snapshot { rights: Rights::of(&role, in_project), ..snapshot(1) });
            press(&mut state, focus);
            assert_eq!(screen(&state, 80).contains(hint), allowed.contains(key), "{role} {key}");
            press(&mut state, key);
            assert_ne!(state.command.is_empty(), allowed.contains(key), "{role} {key}");
        }
    }
}

#[test]
fn the_filter_and_the_selection_outlast_an_outage_of_a_large_cluster() {
    let mut state = console(snapshot(9_995));
    press(&mut state, "/WEB/999 tier=front\r\x1b[B");
    state.update(Input::Outage("no answer".to_owned()));
    assert_shows(&state, "reconnecting: no answer");
    assert_shows(&state, "> web/9994");
    state.update(Input::Snapshot(snapshot(10_000)));
    assert_shows(&state, "(11 of 10001");
    assert_shows(&state, "> web/9994");
    assert_eq!(state.warning, None);
}

#[test]
fn scrolling_up_pauses_the_log() {
    let lines = |first: u32| Input::Page(Ok((first..first + 100).map(|number| format!("line {number}")).collect()));
    let mut state = console(snapshot(1));
    press(&mut state, "l");
    assert_eq!(state.source(), Some(Source::Logs("web/1".to_owned())));
    state.update(lines(0));
    press(&mut state, "k");
    state.update(lines(100));
    assert_shows(&state, "line 79");
    press(&mut state, "G");
    state.update(lines(100));
    assert_shows(&state, "line 199");
}

#[test]
fn escapes_appear_as_text() {
    let (raw, shown) = ("a\x1b[2J\u{9b}\u{202e}\n", r"a\u{1b}[2J\u{9b}\u{202e}\n");
    let rows = [(); 3].map(|()| vec![Row::new("c1".to_owned(), vec![raw.to_owned()], vec![raw.to_owned()])]);
    let mut state = console(Snapshot { rows, ..snapshot(0) });
    assert_eq!(screen(&state, 200).matches(shown).count(), 3);
    press(&mut state, "\r");
    assert_eq!(screen(&state, 200).matches(shown).count(), 2);
    press(&mut state, "ql");
    state.update(Input::Page(Ok(vec![raw.to_owned()])));
    assert_shows(&state, shown);
}

#[test]
fn pasted_text_only_fills_a_prompt() {
    let mut state = console(snapshot(3));
    assert!(press(&mut state, "\t\t\x1b[200~ready\r\x1b[201~d\x1b[200~y\x1b[201~n").is_empty());
    assert!(press(&mut state, "\ts\x1b[200~12\r\x1b[201~").is_empty());
    assert_shows(&state, "--detach web 12");
    press(&mut state, "\x1b/\x1b[200~web\rs1\x1b[201~");
    assert_eq!(state.query().filter, "web s1");
}

#[test]
fn a_paste_may_span_reads() {
    let text = "\x1b[200~d\x1b[201~q";
    for at in 2..text.len() {
        let (mut decoder, (first, second)) = (tty::Decoder::default(), text.split_at(at));
        assert_eq!([decoder.decode(first), decoder.decode(second)].concat(), [Key::Pasted('d'), Key::Char('q')]);
    }
}

#[test]
fn suspending_keeps_the_prompt() {
    let mut state = console(snapshot(3));
    assert_eq!(press(&mut state, "s4\x1a"), [Effect::Suspend]);
    assert_shows(&state, "4_");
}

#[test]
fn the_selection_never_passes_to_another_name() {
    let (mut state, mut replaced) = (console(snapshot(3)), snapshot(5));
    press(&mut state, "lq");
    replaced.rows[1][3].key = "new".to_owned();
    state.update(Input::Snapshot(replaced));
    assert_shows(&state, "> web/3");
    state.update(Input::Snapshot(snapshot(2)));
    assert!(press(&mut state, "el\r").is_empty() && !screen(&state, 80).contains("> web"));
    press(&mut state, "g");
    assert_eq!(state.target('e'), Some("web/2"));
}

#[test]
fn the_target_of_an_action_is_visible_at_any_height() {
    for height in 0..20 {
        let state = State { height, ..console(snapshot(3)) };
        assert_eq!(screen(&state, 40).contains("> web/3"), height > 4);
        assert_eq!(state.target('e').is_some(), height > 4);
    }
}

#[test]
fn a_new_filter_or_order_starts_at_the_first_page() {
    for (keys, has_next, page) in [("n", true, 3), ("n", false, 2), ("p", true, 1), ("o", true, 0), ("/w", true, 0)] {
        let paging = Some(Paging { page: 2, has_next, ..Paging::default() });
        let mut state = State { page: 2, ..console(Snapshot { paging, ..snapshot(3) }) };
        assert_shows(&state, "(page 3, ");
        press(&mut state, keys);
        assert_eq!(state.query().page, page, "{keys}");
    }
}

#[test]
fn the_manager_filters_and_sorts_a_page() {
    let of = |filter: &str| requests(&Query { filter: filter.to_owned(), order: Order::Memory, page: 2 }, &["s1"]);
    assert_eq!(of("Web").ranking.unwrap(), "/v1/stats:ranking?by=memory&q=web&offset=100");
    assert!(["web/7", "failed", "s1"].into_iter().all(|filter| of(filter).ranking.is_none()));
    let all = of("tier=front not ready s1 web/7");
    assert_eq!(all.list, "/v1/containers?limit=51&q=web%2F7&offset=100&state=not%20ready&server=s1");
    assert_eq!(all.local_words, ["tier=front"]);
}
