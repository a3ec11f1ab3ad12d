//! Input as users type it, and as editors, shells and secret stores change it.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use crate::process::{Ended, Swim};
use crate::scratch::Scratch;

const KEY: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

/// Variables, arguments, and the expected message.
type Place<'a> = (&'a [(&'a str, &'a str)], &'a [&'a str], &'a str);

/// Writes a file with the mode that keygen gives a key.
fn saved(scratch: &Scratch, name: &str, content: &[u8]) -> String {
    scratch.key(name);
    let path = scratch.path(name);
    fs::write(&path, content).expect("a file");
    path
}

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// The effective settings that differ from the defaults.
fn shown(environment: &[(&str, &str)], args: &[&str]) -> Ended {
    let mut ended = Swim::run_in(environment, [&["config", "--show"], args].concat()).success();
    ended.lines.retain(|line| !line.ends_with("# default") && !line.ends_with("is not set"));
    ended
}

/// The error of a command.
fn refusal(environment: &[(&str, &str)], args: &[&str]) -> String {
    Swim::run_in(environment, args).only_line()
}

#[test]
fn a_key_file_is_read_as_editors_and_secret_stores_save_it() {
    let scratch = Scratch::new();
    let plain = saved(&scratch, "plain", KEY.as_bytes());
    let expected = shown(&[("SWIM_SECRET_FILE", &plain)], &[]).lines;
    let variants = [
        format!("{KEY}\r\n").into_bytes(),
        format!("{KEY}\n\n").into_bytes(),
        format!(" {KEY} \n").into_bytes(),
        format!("\"{KEY}\"\n").into_bytes(),
        format!("\u{feff}{KEY}\r\n").into_bytes(),
        format!("aes-256-gcm:{}\n", KEY.to_uppercase()).into_bytes(),
        utf16(&format!("{KEY}\r\n")),
    ];
    for (number, content) in variants.iter().enumerate() {
        let key = saved(&scratch, &number.to_string(), content);
        let checked = Swim::run(["config", "--check", "--key-file", &key]);
        assert_eq!((checked.code(), &*checked.stderr), (Some(0), ""), "{content:?}");
        assert_eq!(shown(&[("SWIM_SECRET_FILE", &key)], &[]).lines, expected, "{content:?}");
    }
    let variable = |value: &str| shown(&[("SWIM_SECRET", value)], &[]).lines;
    assert_eq!(variable(&format!("\u{feff}{KEY}\r\n")), variable(KEY));
}

#[test]
fn a_key_where_something_else_belongs_is_refused_and_not_shown() {
    let equals = format!("--secret={KEY}");
    let places: [Place<'_>; 7] = [
        (&[], &["run", "--key-file", KEY], "this is a key, not a file"),
        (&[], &["run", "--key-file", &KEY[..63]], "this is a key, not a file"),
        (&[("SWIM_KEY_FILE", KEY)], &["run"], "this is a key, not a file"),
        (&[("SWIM_SECRET_FILE", KEY)], &["run"], "this is a key, not a file"),
        (&[], &["run", &equals], "set SWIM_SECRET in the environment"),
        (&[], &["run", KEY], "unexpected argument"),
        (&[], &["run", "--join", KEY], "--join"),
    ];
    for (environment, args, why) in places {
        let output = refusal(environment, args);
        assert!(output.contains(why), "{args:?}: {output}");
        assert!(!output.contains(&KEY[..16]), "{args:?}: {output}");
    }
}

#[test]
fn a_setting_has_one_name_everywhere_and_its_aliases_are_read_as_well() {
    let scratch = Scratch::new();
    let given = |environment: &[(&str, &str)], args: &[&str]| {
        let lines = shown(environment, args).lines;
        let values = lines.iter().filter_map(|line| line.split("  # ").next()?.split_once(" = "));
        values.map(|(_, value)| value.to_owned()).collect::<Vec<_>>()
    };
    let cases = [
        ("join", "peers", "a:1", "['a:1']", "[\"a:1\"]"),
        ("set", "registers", "role=web", "{ role = 'web' }", "{ \"role\" = \"web\" }"),
    ];
    for (name, earlier, typed, toml, expected) in cases {
        for name in [name, earlier] {
            let variable = format!("SWIM_{}", name.to_uppercase());
            let file = scratch.file("swim.toml", &format!("{name} = {toml}"));
            assert_eq!(given(&[(&variable, typed)], &[]), [expected]);
            assert_eq!(given(&[], &[&file]), [expected]);
            assert_eq!(given(&[], &[&format!("--{name}"), typed]), [expected]);
        }
        let both = scratch.file("swim.toml", &format!("{name} = {toml}\n{earlier} = {toml}"));
        let output = refusal(&[], &["config", "--check", &both]);
        assert!(output.ends_with("are the same setting; remove one of them"), "{output}");
    }
}

#[test]
fn the_name_of_a_setting_in_another_system_leads_to_a_suggestion() {
    let scratch = Scratch::new();
    for (word, option) in [("tags", "set"), ("seeds", "join"), ("node-name", "name"), ("keyring", "key-file")]
    {
        let output = refusal(&[], &["run", &format!("--{word}"), "x"]);
        assert_eq!(output, format!("error: unknown option --{word}; did you mean --{option}?"));
        let key = option.replace('-', "_");
        let file = scratch.file("swim.toml", &format!("{word} = 'x'"));
        let output = refusal(&[], &["config", "--check", &file]);
        assert_eq!(output, format!("error: {file}:1: unknown setting {word}; did you mean {key}?"));
        let [variable, meant] = [word, option].map(|word| word.replace('-', "_").to_uppercase());
        let output = refusal(&[(&format!("SWIM_{variable}"), "x")], &["config", "--show"]);
        let line = format!("error: unknown variable SWIM_{variable}; did you mean SWIM_{meant}?");
        assert_eq!(output, line);
    }
}

#[test]
fn the_command_line_and_the_environment_read_a_value_alike() {
    let values = [
        ("join", "a:1, b:2", "join = [\"a:1\", \"b:2\"]"),
        ("set", "motd=one, two", "set = { \"motd\" = \"one, two\" }"),
        ("name", " n1\r", "name = \"n1\""),
        ("preset", "LAN", "preset = \"lan\""),
    ];
    for (name, typed, expected) in values {
        let (variable, option) = (format!("SWIM_{}", name.to_uppercase()), format!("--{name}"));
        assert_eq!(shown(&[(&variable, typed)], &[]).lines, [format!("{expected}  # {variable}")]);
        assert_eq!(shown(&[], &[&option, typed]).lines, [format!("{expected}  # {option}")]);
    }
}

#[test]
fn a_comma_separates_registers_in_a_variable_and_is_refused_before_another_key_in_an_option() {
    let named = |name: &str, pairs: &[(&str, &str)], place: &str| {
        let pairs: Vec<_> = pairs.iter().map(|(key, value)| format!("\"{key}\" = \"{value}\"")).collect();
        [format!("{name} = {{ {} }}  # {place}", pairs.join(", "))]
    };
    let set = |pairs: &[(&str, &str)], place: &str| named("set", pairs, place);
    let typed = "role=web,zone=a, b";
    let variable = shown(&[("SWIM_SET", typed)], &[]);
    assert_eq!(variable.lines, set(&[("role", "web"), ("zone", "a, b")], "SWIM_SET"));
    let earlier = shown(&[("SWIM_REGISTERS", "a=1,leader=n1")], &[]);
    assert_eq!(earlier.lines, named("registers", &[("a", "1"), ("leader", "n1")], "SWIM_REGISTERS"));
    let option = shown(&[], &["--set", "zone=a, b", "--set", "blank= x "]);
    assert_eq!(option.lines, set(&[("blank", " x "), ("zone", "a, b")], "--set"));
    let refused = refusal(&[], &["config", "--show", "--set", typed]);
    assert!(refused.contains("give each its own --set"), "{refused}");
}

/// `docker run --env-file` keeps them.
#[test]
fn quotes_at_both_ends_are_left_out_with_a_warning() {
    let all = shown(&[("SWIM_NAME", "\"q1\"")], &[]);
    assert_eq!(all.lines, ["name = \"q1\"  # SWIM_NAME"]);
    assert_eq!(all.stderr, "warning: SWIM_NAME: the quotes around the value were removed");
}

#[test]
fn a_file_of_settings_is_read_as_editors_and_windows_save_it() {
    let scratch = Scratch::new();
    let text =
        "# Zoë\r\nname = \"q1\"\r\nmax-members = +1_000\r\nhealth_max = 0x8\r\nsocket_mode = 0o600\r\n";
    let file = scratch.path("swim.toml");
    for content in [text.into(), format!("\u{feff}{text}").into_bytes(), utf16(text)] {
        fs::write(&file, &content).expect("a file");
        let expected = ["name = \"q1\"", "socket_mode = \"600\"", "health_max = 8", "max_members = 1000"];
        let lines = shown(&[], &[&file]).lines;
        let values: Vec<_> = lines.iter().filter_map(|line| line.split("  # ").next()).collect();
        assert_eq!(values, expected, "{content:?}");
    }
}

#[test]
fn a_no_break_space_in_a_value_is_kept() {
    let scratch = Scratch::new();
    let lines = shown(&[], &[&scratch.file("swim.toml", "set = { motd = 'a\u{a0}b' }")]).lines;
    assert!(lines[0].starts_with("set = { \"motd\" = \"a\u{a0}b\" }"), "{lines:?}");
}

#[test]
fn invalid_toml_is_refused_with_a_correction() {
    let scratch = Scratch::new();
    for (text, why) in [
        ("name = n1", "text needs quotes; write name = \"...\""),
        ("bind = 0.0.0.0:7946", "text needs quotes; write bind = \"...\""),
        ("name = “n1”", "typographic quotes are not valid; write name = \"...\""),
        ("name\u{a0}= 'n1'", "this line has a no-break space (U+00A0); replace it with an ordinary space"),
        ("\u{202f}name = 'n1'", "this line has a no-break space (U+202F); replace it with an ordinary space"),
        ("name: n1", "write an equals sign instead of the colon: name = ..."),
        (
            "{ \"name\": \"n1\" }",
            "this file is JSON, but settings are TOML; write lines such as name = \"alice\"",
        ),
    ] {
        let file = scratch.file("swim.toml", text);
        assert_eq!(refusal(&[], &["config", "--check", &file]), format!("error: {file}:1: {why}"), "{text}");
    }
}

/// A service manager starts programs in another folder than a shell.
#[test]
fn a_missing_file_with_a_relative_path_is_reported_with_its_folder() {
    let folder = std::env::current_dir().expect("a folder");
    for args in [["run", "--key-file", "no.key"], ["run", "--config", "no.toml"]] {
        let output = refusal(&[], &args);
        let place = format!("no such file in the current directory, {}", folder.display());
        assert!(output.contains(&place), "{output}");
    }
}

#[test]
fn a_node_needs_nothing_but_a_key() {
    let why = "error: missing key. Create one with `swim keygen FILE` and add --key-file FILE; or add --plain to run \
               without authentication";
    let ended = Swim::run(["run"]);
    assert_eq!((ended.code(), ended.lines.len(), &*ended.stderr), (Some(2), 0, why));
    let mut node = Swim::start(["run", "--json", "--plain", "--bind", "127.0.0.1:0"]);
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    assert_eq!(node.wait_for("listening", |_| true)["name"], *host);
}

#[test]
fn a_service_in_a_variable_is_a_tag_of_its_own() {
    for typed in ["role=web,service/web=80", "role=web\r\nservice/web=80\r\n"] {
        let all = shown(&[("SWIM_SET", typed)], &[]);
        let tags = r#"set = { "role" = "web", "service/web" = "80" }  # SWIM_SET"#;
        assert_eq!((all.lines, all.stderr), (vec![tags.to_owned()], String::new()));
    }
    for (value, is_doubtful) in [
        ("web,example.org/team=db", true),
        ("web\n# a comment", true),
        ("http://a/?x=1,http://b/?x=1", false),
        ("/a,/b=c", false),
        ("#fff,#000", false),
    ] {
        let variable = [("SWIM_SET", &*format!("role={value}"))];
        if is_doubtful {
            assert!(refusal(&variable, &["config", "--show"]).contains("may be several tags"), "{value}");
        } else {
            assert_eq!(
                shown(&variable, &[]).lines,
                [format!("set = {{ \"role\" = {value:?} }}  # SWIM_SET")]
            );
        }
    }
}

#[test]
fn a_script_in_a_file_with_windows_line_ends_has_no_carriage_returns() {
    let scratch = Scratch::new();
    let text = "discover_command = '''\r\na\r\nb\r\n'''\r\nset = { escaped = \"a\\r\\nb\" }\r\n";
    let file = scratch.file("swim.toml", text);
    let expected = [
        format!(r#"set = {{ "escaped" = "a\r\nb" }}  # {file}:5"#),
        format!(r#"discover_command = "a\nb"  # {file}:1"#),
    ];
    assert_eq!(shown(&[], &[&file]).lines, expected);
}

/// Templates of Ansible write `False`.
#[test]
fn plain_false_in_any_case_keeps_the_key() {
    let scratch = Scratch::new();
    let file = scratch.file("swim.toml", "key_file = 'cluster.key'");
    for (typed, has_key) in [("false", true), ("False", true), ("True", false)] {
        let lines = shown(&[("SWIM_PLAIN", typed)], &[&file]).lines;
        assert_eq!(lines.iter().any(|line| line.starts_with("key_file")), has_key, "{typed}");
    }
}

#[test]
fn the_path_in_a_file_variable_loses_its_quotes_unless_the_file_has_that_name() {
    let scratch = Scratch::new();
    let (file, odd) = (scratch.file("name", "q1"), scratch.file("odd ", "q1"));
    for typed in [format!("\"{file}\""), format!("{file}\r"), odd] {
        assert_eq!(shown(&[("SWIM_NAME_FILE", &typed)], &[]).lines, ["name = \"q1\"  # SWIM_NAME_FILE"]);
    }
}

#[test]
fn a_file_of_secrets_may_have_comments_beside_its_keys() {
    let scratch = Scratch::new();
    let read =
        |text: &str| Swim::run_in(&[("SWIM_SECRET_FILE", &scratch.file("key", text))], ["config", "--show"]);
    assert_eq!(read(&format!("# production, 2026\n{KEY}\n")).success().lines, read(KEY).lines);
    read("# no key yet\n").refused(2);
    read(&format!("{KEY}\n{}\n", &KEY[1..])).refused(2);
}

#[test]
fn a_value_that_could_be_misread_is_understood_or_refused() {
    for voters in [r#"["a","b","c"]"#, "[a, b, c]"] {
        assert!(
            refusal(&[("SWIM_LOCK_VOTERS", voters)], &["config", "--show"]).contains("quotes"),
            "{voters}"
        );
    }
    assert_eq!(shown(&[("SWIM_LOCK_VOTERS", "a, b, c")], &[]).stderr, "");
    let scratch = Scratch::new();
    for time in ["2030-01-31T21:00:00.000+09:00", "2030-01-31T12:00Z", "2030-01-31 12:00:00"] {
        let file = scratch.file("swim.toml", &format!("plain_until = {time}"));
        for all in [shown(&[("SWIM_PLAIN_UNTIL", time)], &[]), shown(&[], &[&file])] {
            assert!(
                all.lines[0].starts_with("plain_until = \"2030-01-31T12:00:00Z\""),
                "{time}: {:?}",
                all.lines
            );
            assert_eq!(all.stderr, "");
        }
    }
}

#[test]
fn a_setting_below_the_section_of_tags_is_refused() {
    let scratch = Scratch::new();
    let file = scratch.file("swim.toml", &format!("plain = true\n[set]\nrole = 'db'\nsecret = '{KEY}'\n"));
    let below = refusal(&[], &["config", "--check", &file]);
    assert!(below.contains("swim.toml:4: secret is a setting") && !below.contains(KEY), "{below}");
    for meant in ["[set]\nrole = 'a'\n'name' = 'b'\n", "set = { state = 'CA' }", "set.state = 'CA'"] {
        assert_eq!(shown(&[], &[&scratch.file("swim.toml", meant)]).stderr, "", "{meant}");
    }
}

#[test]
fn an_argument_that_could_be_misread_is_understood_or_refused() {
    let [node] = Swim::cluster([("alice", "--plain --set role=web --set rack=a")]);
    for (command, why) in [
        ("members --tag role=db --tag role=web", "--tag role is given twice"),
        ("query q --tag role=web --tag role=db", "--tag role is given twice"),
        ("members --status alvie", "alive"),
        ("maintenance 1h 30 min", "write the time as one word"),
    ] {
        assert!(node.command(command).refused(2).contains(why), "{command}");
    }
    for command in [
        "members --tag role=web --tag rack=a --status alive",
        "maintenance 1h 30m",
        "maintenance 1h30m 2 disks",
    ] {
        assert_eq!(node.command(command).success().stderr, "", "{command}");
    }
}

#[test]
fn each_file_with_a_secret_causes_a_warning_if_all_users_can_read_it() {
    let scratch = Scratch::new();
    let (tokens, settings) =
        (scratch.file("tokens", "s3cret"), scratch.file("swim.toml", &format!("secret = '{KEY}'")));
    let check = || {
        Swim::run(["config", "--check", &settings, "--name", "a", "--rpc-auth-file", &tokens])
            .success()
            .stderr
    };
    assert_eq!(check(), "");
    for file in [&tokens, &settings] {
        fs::set_permissions(file, fs::Permissions::from_mode(0o644)).expect("a file");
        assert!(check().contains(&format!("chmod 600 {file}")), "{file}");
    }
}
