//! Wrong command lines, settings and files. Each is refused with one line that says what is wrong and what to do
//! instead.
//!
//! S02 and S09: names and addresses; S31: an adapter that does not exist.

use std::net::{SocketAddr, TcpListener, UdpSocket};

use swim_driver::UNIX_NAME_MAX;

use crate::process::{Swim, free_addr};
use crate::scratch::Scratch;

/// The command line or the settings were wrong.
const USAGE: i32 = 2;
/// Something failed while the program ran.
const FAILED: i32 = 1;

/// Asserts that the program ends with this code and this one line. `DIR` is replaced by a fresh folder with a valid
/// `key`, and with `swim.toml`.
fn refused(toml: &str, environment: &[(&str, &str)], args: &str, code: i32, line: &str) {
    let scratch = Scratch::new();
    let folder = scratch.path(".").trim_end_matches("/.").to_owned();
    let here = |text: &str| text.replace("DIR", &folder);
    scratch.key("key");
    scratch.file("swim.toml", &here(toml));
    let environment: Vec<_> = environment.iter().map(|(name, value)| (*name, here(value))).collect();
    let environment: Vec<_> = environment.iter().map(|(name, value)| (*name, value.as_str())).collect();
    let args: Vec<_> = args.split(' ').map(|arg| here(arg).replace("_SPACE_", " ")).collect();
    let ended = Swim::run_in(&environment, &args);
    assert_eq!(ended.stderr, format!("error: {}", here(line)), "{args:?}");
    assert_eq!(ended.code(), Some(code), "{args:?}");
    assert!(ended.lines.is_empty(), "{args:?}: {:?}", ended.lines);
}

/// The arguments that a node needs besides this option.
fn fill(option: &str) -> String {
    let fill = [("--name", "--name alice"), ("--bind", "--bind 127.0.0.1:0"), ("--key-file", "--plain")];
    let fill = fill.into_iter().filter(|(given, _)| !option.contains(given)).map(|(_, fill)| fill);
    fill.fold(option.to_owned(), |args, more| format!("{args} {more}"))
}

/// Generates a test for each mistake: its function, the exit code and the line.
macro_rules! mistakes {
    ($refused:ident; $($name:ident: $given:expr => $code:expr, $line:expr;)*) => {$(
        #[test]
        fn $name() {
            $refused($given, $code, $line);
        }
    )*};
}

/// A node with one wrong option. `swim config --check` reports the same line.
fn option(option: impl Into<String>, code: i32, line: &str) {
    let args = fill(&option.into());
    refused("", &[], &format!("run {args}"), code, line);
    // `config` needs no option for the file.
    refused("", &[], &format!("config --check {}", args.replace("--config ", "")), code, line);
}

/// A node with one wrong address, which only the system or a name server can detect.
fn address(option: &str, code: i32, line: &str) {
    refused("", &[], &format!("run {}", fill(option)), code, line);
}

/// A file with one mistake.
fn file(toml: &str, code: i32, line: &str) {
    refused(toml, &[], "config --check DIR/swim.toml", code, line);
}

/// A variable with one mistake.
fn variable(given: (&str, &str), code: i32, line: &str) {
    refused("", &[given], "config --check", code, line);
}

mistakes! { option;
    no_name: "--name " => USAGE,
        "--name: a name has 1 to 255 bytes, this one is empty";
    a_long_name: format!("--name {}", "n".repeat(256)) => USAGE,
        "--name: a name has 1 to 255 bytes, this one has 256";
    no_zone: "--zone " => USAGE,
        "--zone: '': a zone name has 1 to 64 bytes and no spaces, such as eu-1";
    a_zone_with_a_space: "--zone eu_SPACE_1" => USAGE,
        "--zone: 'eu 1': a zone name has 1 to 64 bytes and no spaces, such as eu-1";
    a_long_zone: format!("--zone {}", "z".repeat(65)) => USAGE,
        &format!("--zone: '{}': a zone name has 1 to 64 bytes and no spaces, such as eu-1", "z".repeat(65));
    a_zone_as_a_register: "--set swim/zone=" => USAGE,
        "--set: 'swim/zone=': a zone name has 1 to 64 bytes and no spaces, such as eu-1";
    a_port_without_an_address: "--join 7946" => USAGE,
        "--join: '7946': expected HOST:PORT, such as 127.0.0.1:7001";
    a_peer_with_port_0: "--join 127.0.0.1:0" => USAGE,
        "--join: '127.0.0.1:0': port 0 means any free port; use the port that the other node listens on";
    an_address_that_could_be_octal: "--advertise 010.001.002.010" => USAGE,
        "--advertise: '010.001.002.010': write an IPv4 address as four decimal numbers without leading zeros";
    an_ipv6_address_without_brackets: "--join ::1:7001" => USAGE,
        "--join: '::1:7001': write the IPv6 address in brackets: [::1]:7001";
    a_port_that_is_too_large: "--bind 127.0.0.1:70000" => USAGE,
        "--bind: '127.0.0.1:70000': the largest port is 65535";
    a_port_that_is_no_number: "--bind localhost:http" => USAGE,
        "--bind: 'localhost:http': expected HOST:PORT, such as 127.0.0.1:7001";
    a_host_that_cannot_be_a_name: "--join a/b:7001" => USAGE,
        "--join: 'a/b:7001': neither an IP address nor a valid host name";
    an_unspecified_address_to_advertise: "--advertise [::]:1" => USAGE,
        "other members cannot send to ::. Add --advertise HOST:PORT with an address of this host that they can reach";
    a_unix_path_that_is_too_long: format!("--bind unix:/{}", "p".repeat(107)) => USAGE,
        &format!(
            "--bind: 'unix:/{}': the name of the Unix socket has 108 bytes; the maximum is {UNIX_NAME_MAX}",
            "p".repeat(107)
        );
    a_unix_path_that_is_a_folder: "--bind unix:/" => USAGE,
        "--bind: 'unix:/': this is a directory; add the name of the socket";
    a_unix_path_without_its_prefix: "--bind /run/swim.sock" => USAGE,
        "--bind: '/run/swim.sock': expected unix:/PATH, or unix:@NAME for a socket without a file";
    a_unix_socket_without_a_name: "--bind unix:" => USAGE,
        "--bind: 'unix:': expected unix:/PATH, or unix:@NAME for a socket without a file";
    a_unix_path_that_is_not_whole: "--join unix:swim.sock" => USAGE,
        "--join: 'unix:swim.sock': the path must be absolute: begin it with /";
    a_unix_peer_of_a_node_with_an_ip_address: "--join unix:/run/swim.sock" => USAGE,
        "cannot join unix:/run/swim.sock, because bind is an IP address; use HOST:PORT";
    an_ip_peer_of_a_node_on_a_unix_socket: "--bind unix:@swim --join 127.0.0.1:1" => USAGE,
        "cannot join 127.0.0.1:1, because bind is a Unix socket; use unix:/PATH or unix:@NAME";
    an_ip_address_to_advertise_for_a_unix_socket: "--bind unix:@swim --advertise 127.0.0.1:1" => USAGE,
        "cannot advertise 127.0.0.1:1, because bind is a Unix socket; use unix:/PATH or unix:@NAME, or remove \
         advertise";
    a_service_of_a_node_on_a_unix_socket: "--bind unix:@swim --discover tasks.web" => USAGE,
        "discover finds IP addresses, but bind is a Unix socket; use join with unix:/PATH or unix:@NAME";
    a_mode_that_is_none: "--bind unix:DIR/s --socket-mode 0900" => USAGE,
        "--socket-mode: '0900': expected three octal digits, such as 600";
    a_mode_without_a_file: "--bind unix:@swim --socket-mode 600" => USAGE,
        "socket_mode needs a Unix socket with a path as bind; remove socket_mode";
    an_ipv6_peer_of_a_node_on_ipv4: "--join [::1]:7001" => USAGE,
        "cannot join [::1]:7001, because bind is an IPv4 address; use an IPv4 address, or bind to [::]:PORT for both";
    an_ipv4_peer_of_a_node_on_ipv6: "--bind [::1]:0 --join 127.0.0.1:7001" => USAGE,
        "cannot join 127.0.0.1:7001, because bind is an IPv6 address; use an IPv6 address, or bind to [::]:PORT for \
         both";
    an_ipv6_address_to_advertise_for_ipv4: "--advertise [::1]:0" => USAGE,
        "cannot advertise [::1]:0, because bind is an IPv4 address; use an IPv4 address, or bind to [::]:PORT for \
         both, or remove advertise";
    a_web_address: "--join http://db:7001" => USAGE,
        "--join: 'http://db:7001': expected HOST:PORT, such as 127.0.0.1:7001";
    a_peer_with_two_ports: "--join db:7001:7002" => USAGE,
        "--join: 'db:7001:7002': expected HOST:PORT, such as 127.0.0.1:7001";
    a_peer_that_is_every_address: "--join 0.0.0.0:7001" => USAGE,
        "--join: '0.0.0.0:7001': this means all addresses of this host; use the address of the other node";
    a_bind_to_many: "--bind 224.0.0.1:0" => USAGE,
        "--bind: '224.0.0.1:0': this is a multicast or broadcast address; use the address of one node";
    a_broadcast_address_to_advertise: "--advertise 255.255.255.255:1" => USAGE,
        "--advertise: '255.255.255.255:1': this is a multicast or broadcast address; use the address of one node";
    a_name_server_with_port_0: "--dns 127.0.0.1:0" => USAGE,
        "--dns: '127.0.0.1:0': expected IP:PORT, such as 127.0.0.53:53";
    a_cluster_without_a_name: "--cluster " => USAGE,
        "--cluster: the name of a cluster has at least 1 byte; the default is 'swim'";
    an_adapter_that_is_not_there: "--adapter stt" => USAGE,
        "--adapter: 'stt': expected one of std, tokio, smol; did you mean std?";
    a_record_below_a_file: "--record DIR/key/trace" => FAILED,
        "cannot write the record to DIR/key/trace: a component of the path is not a directory: choose another path";
    a_record_that_is_a_folder: "--record DIR" => FAILED,
        "cannot write the record to DIR: it is a directory: give the path of a file";
    a_record_over_a_file_of_something_else: "--record DIR/key" => USAGE,
        "DIR/key is not a swim trace and was not overwritten: choose another name, or remove it";
    a_record_without_room: "--record DIR/trace --record-limit 0" => USAGE,
        "--record-limit: '0': must be from 1 to 1048576, in MiB";
    a_preset_that_is_not_there: "--preset lam" => USAGE,
        "--preset: 'lam': expected one of local, lan, wan; did you mean lan?";
    a_register_without_a_value: "--set role" => USAGE,
        "--set: 'role': expected KEY=VALUE, such as role=web";
    a_register_without_a_key: "--set =web" => USAGE,
        "--set: =...: key must have at least 1 byte";
    a_register_with_a_long_key: format!("--set {}=web", "k".repeat(65)) => USAGE,
        &format!("--set: {}=...: key must have at most 64 bytes, this one has 65", "k".repeat(65));
    a_register_with_a_long_value: format!("--set role={}", "v".repeat(513)) => USAGE,
        "--set: role=...: value must have at most 512 bytes, this one has 513";
    a_time_without_a_unit: "--probe-interval 2" => USAGE,
        "--probe-interval: '2': expected a duration with a unit, such as 500ms, 2s or 1h 30m";
    a_number_that_is_none: "--gossip-fanout many" => USAGE,
        "--gossip-fanout: 'many': expected a whole number";
    a_number_that_is_too_large: "--gossip-fanout 300" => USAGE,
        "--gossip-fanout: gossip_fanout must be at most 16";
    a_timeout_that_is_longer_than_the_interval: "--probe-timeout 1s" => USAGE,
        "--probe-timeout: probe_timeout must be below probe_interval";
    an_interval_that_is_shorter_than_the_timeout: "--probe-interval 100ms" => USAGE,
        "--probe-interval: probe_timeout must be below probe_interval";
    a_service_with_port_0: "--discover web:0" => USAGE,
        "--discover: 'web:0': expected NAME, NAME:PORT or _SERVICE._PROTOCOL.NAME, such as tasks.web";
    srv_records_with_a_port: "--discover _swim._udp.web:1" => USAGE,
        "--discover: '_swim._udp.web:1': SRV records contain the port; remove it here";
    a_name_server_by_name: "--dns localhost" => USAGE,
        "--dns: 'localhost': expected IP:PORT, such as 127.0.0.53:53";
    no_key_file_there: "--key-file DIR/nothing" => USAGE,
        "cannot read the key file DIR/nothing: no such file. Copy the file from another node, or create the first \
         one with: swim keygen FILE";
    a_key_file_that_is_a_folder: "--key-file DIR" => USAGE,
        "cannot read the key file DIR: it is a directory: give the path of a file";
    the_same_key_twice: "--key-file DIR/key --key-file DIR/key" => USAGE,
        "a key occurs twice; remove one of them: DIR/key or DIR/key";
    a_key_and_none: "--key-file DIR/key --plain" => USAGE,
        "--plain and --key-file cannot be combined; remove one of them";
    plain_frames_for_ever: "--key-file DIR/key --plain-frames accept" => USAGE,
        "plain_frames needs an end, such as plain_until = \"2030-01-31T12:00:00Z\"";
    plain_frames_for_years: "--key-file DIR/key --plain-frames accept --plain-until 2999-01-01T00:00:00Z" => USAGE,
        "plain_until is more than 30 days away; choose an earlier time";
    a_moment_that_is_none: "--plain-until tomorrow" => USAGE,
        "--plain-until: 'tomorrow': expected a date and a time, such as 2030-01-31T12:00:00Z";
    a_state_below_a_file: "--state DIR/key/state" => FAILED,
        "cannot write the state to DIR/key/state: a component of the path is not a directory: choose another path";
    a_state_that_is_a_folder: "--state DIR" => FAILED,
        "cannot write the state to DIR: it is a directory: give the path of a file";
    a_state_over_a_file_of_something_else: "--state DIR/key" => USAGE,
        "DIR/key is not a swim state file and was not overwritten; choose another name, or remove it";
    a_state_over_a_device: "--state /dev/null" => USAGE,
        "/dev/null is not a swim state file and was not overwritten; choose another name, or remove it";
    a_state_and_a_record_in_one_file: "--state DIR/file --record DIR/file" => USAGE,
        "state and record are the same file, DIR/file; choose another name for one of them";
    a_state_interval_out_of_range: "--state-interval 10ms" => USAGE,
        "--state-interval: '10ms': must be from 1s to 1day";
    no_token_file_there: "--rpc-auth-file /nowhere/token" => FAILED,
        "cannot read the token file /nowhere/token: no such file";
    no_file_of_settings_there: "--config DIR/nothing" => USAGE,
        "cannot read DIR/nothing: no such file. Create one with: swim config --example > FILE";
    a_folder_of_settings: "--config DIR" => USAGE,
        "cannot read DIR: it is a directory: give the path of a file";
}

mistakes! { address;
    a_unix_path_of_another_file: "--bind unix:DIR/key" => FAILED,
        "unix:DIR/key exists and is not a socket. Remove it, or choose another path";
    a_unix_path_in_a_folder_that_is_not_there: "--bind unix:DIR/no/s" => FAILED,
        "cannot bind a datagram socket to unix:DIR/no/s: No such file or directory (os error 2). Create its folder \
         first";
}

/// Asserts that a key file with this content is refused. It keeps the mode that keygen gave it.
fn refused_key(content: &str, why: &str) {
    let scratch = Scratch::new();
    scratch.key("key");
    let key = scratch.file("key", content);
    let ended = Swim::run(["run", "--name", "alice", "--bind", "127.0.0.1:0", "--key-file", &key]);
    let advice = "Copy the file from another node, or create the first one with: swim keygen FILE";
    let line = format!("error: {key} is not a key file: {why}. {advice}");
    assert_eq!((ended.code(), ended.stderr), (Some(USAGE), line));
}

#[test]
fn a_key_file_of_the_wrong_form() {
    refused_key("", "a key has 64 hexadecimal digits, this one has 0 characters");
    refused_key(&"0".repeat(63), "a key has 64 hexadecimal digits, this one has 63 characters");
    refused_key(&"0".repeat(65), "a key has 64 hexadecimal digits, this one has 65 characters");
    refused_key(&"0".repeat(999), "a key has 64 hexadecimal digits, this one has many more characters");
    refused_key(&"x".repeat(64), "a key has 64 hexadecimal digits, and here is something else");
    let suites = "before a colon stands one of hmac-sha256 chacha20-poly1305 aes-256-gcm";
    refused_key(&format!("aes:{}", "0".repeat(64)), suites);
}

mistakes! { file;
    an_unknown_key_that_is_near_a_known_one: "name = 'a'\n\nprobe_intervall = '1s'" => USAGE,
        "DIR/swim.toml:3: unknown setting probe_intervall; did you mean probe_interval?";
    an_unknown_key_that_is_near_nothing: "colour = 'red'" => USAGE,
        "DIR/swim.toml:1: unknown setting colour; `swim config --example` lists all settings";
    a_section_that_is_none: "name = 'a'\n[network]\nbind = '127.0.0.1:0'" => USAGE,
        "DIR/swim.toml:2: unknown setting network; `swim config --example` lists all settings";
    a_key_given_twice: "name = 'a'\nname = 'b'" => USAGE,
        "DIR/swim.toml:2: this setting occurs twice; remove one of them";
    a_text_without_its_end: "name = 'a\n" => USAGE,
        "DIR/swim.toml:1: invalid literal string, expected `'`";
    a_value_of_the_wrong_type: "plain = [true]" => USAGE,
        "DIR/swim.toml:1: plain: expected true or false, not a value of type array";
    a_value_that_is_a_table: "name = { first = 'a' }" => USAGE,
        "DIR/swim.toml:1: name: expected one value, such as \"text\", 7 or \"2s\", not a value of type table";
    registers_that_are_no_table: "registers = 'role=web'" => USAGE,
        "DIR/swim.toml:1: registers: expected a table of strings, such as { role = \"web\" }, not a value of type \
         string";
    a_register_with_an_equals_sign: "registers = { 'a=b' = 'c' }" => USAGE,
        "DIR/swim.toml:1: registers: 'a=b': a key cannot contain an equals sign";
    a_value_below_its_range: "name = 'a'\nprobe_interval = '0s'" => USAGE,
        "DIR/swim.toml:2: probe_interval must be at least 1ms";
    a_value_above_its_range: "max_members = 2000000" => USAGE,
        "DIR/swim.toml:1: max_members must be at most 1048576";
    a_negative_number: "gossip_fanout = -1" => USAGE,
        "DIR/swim.toml:1: gossip_fanout: '-1': expected a whole number";
    a_word_that_a_flag_does_not_know: "plain = yes" => USAGE,
        "DIR/swim.toml:1: plain: 'yes': expected true or false";
    a_word_in_place_of_a_number: "gossip_fanout = many # or few" => USAGE,
        "DIR/swim.toml:1: gossip_fanout: 'many': expected a whole number";
    a_text_without_quotes: "bind = 10.0.0.1" => USAGE,
        "DIR/swim.toml:1: text needs quotes; write bind = \"...\"";
    a_peer_of_the_wrong_form: "name = 'a'\npeers = [\n  '127.0.0.1:1',\n  '127.0.0.1:',\n]" => USAGE,
        "DIR/swim.toml:2: peers: '127.0.0.1:': expected HOST:PORT, such as 127.0.0.1:7001";
    a_secret_of_the_wrong_length: "secret = 'abc'" => USAGE,
        "DIR/swim.toml:1: secret: a key has 64 hexadecimal digits, this one has 3 characters";
    two_ways_of_authentication: "plain = true\nkey_file = 'DIR/key'" => USAGE,
        "DIR/swim.toml:1: plain and DIR/swim.toml:2: key_file cannot be combined; remove one of them";
}

mistakes! { variable;
    a_peer_in_the_environment: ("SWIM_PEERS", "127.0.0.1:1,db:x") => USAGE,
        "SWIM_PEERS: 'db:x': expected HOST:PORT, such as 127.0.0.1:7001";
    a_secret_in_the_environment: ("SWIM_SECRET", "hunter2") => USAGE,
        "SWIM_SECRET: a key has 64 hexadecimal digits, this one has 7 characters";
    a_flag_in_the_environment: ("SWIM_PLAIN", "yes") => USAGE,
        "SWIM_PLAIN: 'yes': expected true or false";
    a_file_that_is_not_there_in_the_environment: ("SWIM_NAME_FILE", "DIR/nothing") => USAGE,
        "SWIM_NAME_FILE: cannot read DIR/nothing: no such file. Correct the path, or set SWIM_NAME instead";
    a_number_in_the_environment: ("SWIM_HEALTH_MAX", "33") => USAGE,
        "SWIM_HEALTH_MAX: health_max must be at most 32";
    a_file_of_settings_in_the_environment: ("SWIM_CONFIG", "DIR/nothing") => USAGE,
        "cannot read DIR/nothing: no such file. Create one with: swim config --example > FILE";
}

#[test]
fn a_secret_in_place_of_its_file_is_not_shown() {
    const SECRET: &str = "5d0f2a77c1e4b9";
    let runs = [
        Swim::run_in(&[("SWIM_RPC_AUTH_FILE", SECRET)], ["run", "--plain", "--bind", "127.0.0.1:0"]),
        Swim::run(["run", "--plain", "--bind", "127.0.0.1:0", "--rpc-auth-file", SECRET]),
        Swim::run(["run", "--bind", "127.0.0.1:0", "--key-file", SECRET]),
        Swim::run(["members", "--rpc-auth-file", SECRET]),
        Swim::run(["keys", "install", SECRET]),
        Swim::run(["ban", "db-3", "--signed-by", SECRET]),
        Swim::run_in(&[("SWIM_CONFIG", SECRET)], ["run", "--plain"]),
    ];
    for ended in runs {
        assert!(ended.code() != Some(0) && !ended.stderr.contains(&SECRET[..6]), "{}", ended.stderr);
        assert!(ended.stderr.contains("it may be a secret"), "{}", ended.stderr);
    }
}

/// Asserts that a node waits for this address, and listens there once it is free.
fn assert_waits_for<T>(taken: T, addr: SocketAddr) {
    let mut alice = Swim::node("alice", &format!("--plain --bind {addr}"));
    let reported = alice.wait_for("in_use", |event| event["addr"] == addr.to_string());
    let reason = reported["reason"].as_str().expect("a reason");
    assert!(reason.ends_with("Choose another port, or port 0 for any free port"), "{reason}");
    drop(taken);
    assert_eq!(alice.addr(), addr);
}

#[test]
fn a_node_waits_for_a_port_that_is_in_use() {
    let udp = UdpSocket::bind(free_addr()).expect("a port");
    let addr = udp.local_addr().expect("its address");
    assert_waits_for(udp, addr);
    let tcp = TcpListener::bind(free_addr()).expect("a port");
    let addr = tcp.local_addr().expect("its address");
    assert_waits_for(tcp, addr);
}

#[test]
fn missing_and_unknown_arguments_are_reported_in_one_line() {
    let mistakes = [
        ("run --nmae a", "unknown option --nmae; did you mean --name?"),
        ("run --name", "a value is required for '--name <NAME>' but none was supplied"),
        (
            "run --name a --name b",
            "the argument '--name <NAME>' cannot be used multiple times; keep one of them",
        ),
        ("run extra", "unexpected argument 'extra' found; see --help"),
        ("run Cargo.toml", "unexpected argument 'Cargo.toml'; did you mean --config?"),
        (
            "demo --adapter foo",
            "invalid value 'foo' for '--adapter <ADAPTER>'; [possible values: std, tokio, smol, mixed]",
        ),
        ("check --expect five", "invalid value 'five' for '--expect <N>': expected a whole number"),
        ("demo --nodes 2", "invalid value '2' for '--nodes <N>': 2 is not in 3..=50"),
        ("kegen", "unrecognized subcommand 'kegen'; tip: some similar subcommands exist: 'event', 'keygen'"),
        ("swim", "unrecognized subcommand 'swim'; see --help"),
        ("agent", "unknown command agent; did you mean `swim run`?"),
        ("status", "unknown command status; did you mean `swim members`?"),
        ("keys ls", "unrecognized subcommand 'ls'; tip: a similar subcommand exists: 'list'"),
        ("config --chek", "unexpected argument '--chek' found; tip: a similar argument exists: '--check'"),
        (
            "config",
            "the following required arguments were not provided: <--check|--example|--show|--from-serf [<FILE|OPTION>...]>; \
             see --help",
        ),
        ("config --check --show", "the argument '--check' cannot be used with '--show'; keep one of them"),
    ];
    for (args, line) in mistakes {
        let ended = Swim::run(args.split(' '));
        assert_eq!((ended.code(), ended.stderr), (Some(USAGE), format!("error: {line}")), "{args}");
        assert_eq!(ended.lines, [""; 0], "{args}");
    }
}

#[test]
fn a_missing_command_prints_the_help() {
    let ended = Swim::run([""; 0]);
    assert_eq!(ended.code(), Some(USAGE));
    assert!(ended.stderr.contains("Usage:") && ended.stderr.contains("Examples:"), "{}", ended.stderr);
}

#[test]
fn a_key_that_cannot_be_written_is_reported_with_advice() {
    let scratch = Scratch::new();
    let folder = scratch.path("folder");
    std::fs::create_dir(&folder).expect("a folder");
    let missing = scratch.path("missing/key");
    for (path, line) in [
        (&missing, format!("error: cannot write {missing}: its directory does not exist: create it first")),
        (&folder, format!("error: {folder} is a directory; add the name of a file")),
    ] {
        let ended = Swim::run(["keygen", path]);
        assert_eq!((ended.code(), ended.stderr), (Some(FAILED), line));
    }
}

#[test]
fn an_unknown_log_level_causes_a_warning() {
    let levels = "expected error, warn, info, debug or trace, or a level for a part of the program, such as agent=debug";
    for (given, line) in [
        ("debg", format!("warning: SWIM_LOG was ignored: 'debg': {levels}")),
        ("agent=debug,debg", format!("warning: SWIM_LOG was ignored: 'debg': {levels}")),
        ("debug", String::new()),
        ("agent=debug", String::new()),
        ("", String::new()),
    ] {
        let ended = Swim::run_in(&[("SWIM_LOG", given)], ["config", "--show"]);
        assert_eq!((ended.code(), ended.stderr), (Some(0), line), "{given}");
    }
}
