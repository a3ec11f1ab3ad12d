//! Types that programs send, with values and with changed versions. Most changes turn `u32` into `i32`, which postcard
//! decodes without an error and as another number.

#![allow(dead_code, reason = "fields are only printed, and changed versions only decoded")]
#![allow(
    clippy::disallowed_types,
    reason = "programs send hash maps, and the order of these does not matter"
)]

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::ffi::CString;
use std::fmt::{Debug, Display};
use std::marker::PhantomData;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::num::{NonZeroI32, NonZeroU8, NonZeroU32, Wrapping};
use std::ops::{Bound, Range, RangeInclusive};
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use jiff::{SignedDuration, Timestamp, ZonedDateTime, civil};
use serde::de::{DeserializeOwned, Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use smol_str::SmolStr;
use uuid::Uuid;

pub(crate) trait Value: Debug + Serialize + DeserializeOwned + 'static {}

impl<T: Debug + Serialize + DeserializeOwned + 'static> Value for T {}

/// The expectations for values of `T`, and for a reader whose type is `U`.
pub(crate) trait Check {
    /// A reader with the same type receives equal values.
    fn arrives<T: Value>(&mut self, name: &'static str, values: fn() -> Vec<T>);
    /// The reader refuses all values.
    fn differs<T: Value, U: Value>(&mut self, name: &'static str, values: fn() -> Vec<T>);
    /// The reader accepts all values.
    fn fits<T: Value, U: Value>(&mut self, name: &'static str, values: fn() -> Vec<T>);
    /// The reader refuses all values, although the change is in a part that the schemas leave out.
    fn is_refused<T: Value, U: Value>(&mut self, name: &'static str, values: fn() -> Vec<T>);
}

macro_rules! cases {
    ($($name:ident: $type:ty = [$($value:expr),+] $(, $expectation:ident $other:ty)*;)+) => {
        pub(crate) fn all(check: &mut impl Check) {
            $({
                let values: fn() -> Vec<$type> = || vec![$($value),+];
                check.arrives(stringify!($name), values);
                $(check.$expectation::<$type, $other>(stringify!($name), values);)*
            })+
        }
    };
}

macro_rules! derived {
    ($($item:item)+) => { $(#[derive(Debug, Serialize, Deserialize)] $item)+ };
}

fn parse<T: FromStr<Err: Debug>>(text: &str) -> T {
    text.parse().expect("a valid sample")
}

const ID: Uuid = Uuid::from_u128(0x0123_4567_89ab_cdef);
const NOON: &str = "2024-05-06T12:00:00Z";

cases! {
    // The standard library.
    unsigned: u32 = [5, u32::MAX], differs i32, fits u64;
    byte: u8 = [5], differs i8;
    wide: i128 = [5, i128::MIN], differs u128;
    float: f32 = [1.5], differs [u8; 4];
    boolean: bool = [true], differs u8;
    character: char = ['é'], differs Vec<u8>;
    unit: () = [()];
    string: String = ["tea".into()], differs Vec<i8>, fits Cow<'static, str>;
    option: Option<Option<u32>> = [None, Some(None), Some(Some(5))], differs Option<Option<i32>>;
    result: Result<u32, String> = [Ok(5), Err("no".into())], differs Result<i32, String>;
    tuple: (String, bool, u32) = [("a".into(), true, 5)], differs (String, bool, i32);
    array: [[u32; 2]; 2] = [[[1, 2], [3, 4]]], differs [[i32; 2]; 2];
    list: Vec<Vec<u32>> = [vec![], vec![vec![5]]], differs Vec<Vec<i32>>, fits VecDeque<Box<[u32]>>;
    set: BTreeSet<u32> = [[5, 6].into()], differs BTreeSet<i32>, fits HashSet<u32>;
    map: HashMap<String, u32> = [[("a".into(), 5)].into()], differs HashMap<String, i32>, fits Vec<(String, u32)>;
    map_with_tuple_keys: BTreeMap<(u8, u32), u8> = [[((1, 5), 2)].into()], differs BTreeMap<(u8, i32), u8>;
    shared: Arc<Mutex<u32>> = [Arc::new(Mutex::new(5))], differs Arc<Mutex<i32>>;
    wrappers: (Wrapping<u8>, Reverse<u32>) = [(Wrapping(1), Reverse(5))], differs (Wrapping<u8>, Reverse<i32>);
    phantom: (PhantomData<String>, u32) = [(PhantomData, 5)], differs (PhantomData<String>, i32);
    non_zero: NonZeroU32 = [NonZeroU32::MAX], differs NonZeroI32;
    after_non_zero: (NonZeroU8, NonZeroU32, u32) = [(NonZeroU8::MIN, NonZeroU32::MIN, 5)],
        differs (NonZeroU8, NonZeroU32, i32);
    range: Range<u32> = [1..5], differs Range<i32>;
    bounds: (RangeInclusive<u8>, Bound<u32>) = [(1..=2, Bound::Included(5))], differs (RangeInclusive<u8>, Bound<i32>);
    duration: Duration = [Duration::from_millis(1_500)], differs SystemTime;
    system_time: (SystemTime, u32) = [(UNIX_EPOCH + Duration::from_secs(9), 5)], differs (SystemTime, i32);
    path: (PathBuf, u32) = [("/etc/hosts".into(), 5)], differs (PathBuf, i32);
    c_string: (CString, u32) = [(c"a".into(), 5)], differs (CString, i32);
    ipv4: Ipv4Addr = [Ipv4Addr::LOCALHOST], differs f32;
    ip: IpAddr = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()], differs SocketAddr;
    socket: (SocketAddr, u32) = [(parse("[::1]:80"), 5)], differs (SocketAddr, i32);

    // Structs and enums.
    order: Order<u32> = [order()], differs Order<i32>;
    swapped_fields: Size = [Size { width: 1, height: 2 }], differs SwappedSize, fits (u32, u32);
    newtype: Id<u32> = [Id(5)], differs Id<i32>, fits u32;
    tuple_struct: Pair<Id<u8>, u32> = [Pair(Id(1), 5)], is_refused Pair<Id<u8>, i32>;
    unit_struct: (Ping, u32) = [(Ping, 5)], is_refused (Ping, i32);
    nested_generics: Pair<Pair<u8, u32>, u8> = [Pair(Pair(1, 5), 2)], differs Pair<Pair<u8, i32>, u8>;
    unit_variants: Command = [Command::Run, Command::Stop], differs PauseBefore, fits PauseAfter;
    all_kinds_of_variants: State<u32> = [State::Open, State::Paid(1), State::Moved(1, 2), State::Sent { by: Some(5) }],
        differs State<i32>;
    variant_without_values: (Result<Never, u8>, u32) = [(Err(1), 5)], is_refused (Result<Never, u8>, i32);
    deeply_nested: Deep<u32> = [Deep::default()], differs Deep<i32>;

    // Recursion.
    linked_list: Link<u32> = [Link { next: Some(Box::new(Link { next: None, value: 6 })), value: 5 }], differs Link<i32>;
    tree: Tree<u32> = [Tree { children: vec![Tree { children: vec![], value: 6 }], value: 5 }], differs Tree<i32>;
    folder: Folder<u32> = [Folder { folders: [("a".into(), Folder::default())].into(), size: 5 }], differs Folder<i32>;
    trie: Trie<u32> = [Trie([('a', Trie(HashMap::new(), 6))].into(), 5)], is_refused Trie<i32>;
    map_of_itself: Nest<u32> = [Nest([(5, Nest(BTreeMap::new()))].into())], differs Nest<i32>;
    json: Json<u32> = [Json::Object([("a".into(), Json::Array(vec![Json::Number(5), Json::Null]))].into())],
        differs Json<i32>;
    recursion_first: Term<u32> = [Term::Sum(Box::new(Term::Zero), Box::new(Term::Zero), 5)], is_refused Term<i32>;
    array_of_itself: Quad<u32> = [Quad::Split(Box::new([1, 2, 3, 4].map(Quad::Leaf)))], differs Quad<i32>;
    mutual: Statement<u32> = [Statement::If(Expression::Block(Box::new(Statement::Break)), 5)], is_refused Statement<i32>;
    mutual_through_maps: Team<u32> = [Team { people: [(ID, Person { teams: BTreeMap::new(), age: 5 })].into() }],
        differs Team<i32>;
    shared_recursion: Chain<u32> = [Chain::More(Arc::new(Chain::End), 5)], is_refused Chain<i32>;
    syntax_tree: N0<u32> = [N0::Leaf(1), N0::Other(Box::new(N1::Leaf(2)))], differs N0<i32>;

    // Large types.
    fifty_variants: Flat<u32> = [Flat::SetStock(5)], differs Flat<i32>;
    fifty_variants_in_another_order: Flat<u32> = [Flat::SetStock(5)], differs Reordered<u32>;
    fifty_variants_with_common_parts: Large<u32, u32> = [Large::SetStock(5)], differs Large<u32, i32>;
    inside_fifty_variants: Large<u32, u32> = [Large::E9(Box::new(Wide::of(order)))], differs Large<i32, u32>;
    behind_fifty_variants: (Large<u8, u8>, Order<u32>) = [(Large::SetStock(1), order())],
        is_refused (Large<u8, u8>, Order<i32>);
    large_array: Box<[[[u32; 32]; 32]; 8]> = [Box::new([[[5; 32]; 32]; 8])], differs Box<[[[i32; 32]; 32]; 8]>;

    // Attributes of serde.
    from_and_into: Celsius<u32> = [Celsius(5)], differs Celsius<i32>;
    try_from: Account<u32> = [Account { email: email(), key: key(), age: 5 }], differs Account<i32>;
    try_from_as_key: BTreeMap<Key, u32> = [[(key(), 5)].into()], differs BTreeMap<Key, i32>;
    try_from_in_tuple: (Email, u32) = [(email(), 5)], is_refused (Email, i32);
    try_from_of_tuple: (Span, u32) = [(Span(1, 2), 5)], is_refused (Span, i32);
    list_that_is_not_empty: (NonEmpty, u32) = [(NonEmpty(vec![1]), 5)], is_refused (NonEmpty, i32);
    after_a_type_that_rejects_all: (Key, u32) = [(key(), 5)], is_refused (Key, i32);
    with: Hex<u32> = [Hex { mask: 255, flags: 1, count: 5 }], differs Hex<i32>;
    remote: Located<u32> = [Located { at: Point { x: 1, y: 5 } }], differs Located<i32>;
    alias_of_field: Renamed = [Renamed { name: 1, width: 2, height: 3 }], differs RenamedAndSwapped, fits Original;
    alias_of_variant: Aliased = [Aliased::Start, Aliased::Stop], differs AliasedPauseBefore, fits Command;
    alias_of_last_variant: LastAliased = [LastAliased::Halt], differs LastAliasedPauseBefore, fits PauseAfter;
    alias_before_try_from: Login<u32> = [Login { key: key(), tries: 5 }], is_refused Login<i32>;
    two_aliases: Both = [Both { a: 1, b: 2 }], is_refused BothSwapped;
    other: Open<u32> = [Open::Set(5), Open::Unknown], differs Open<i32>;
    other_and_alias: OpenAliased<u32> = [OpenAliased::Set(5), OpenAliased::Unknown], differs OpenAliased<i32>;
    default: Settings<u32> = [Settings { key: Some(key()), retries: 5 }], differs Settings<i32>;
    skip: Cached<u32> = [Cached { cache: 0, value: 5 }], differs Cached<i32>;
    transparent: Meters<u32> = [Meters { value: 5 }], differs Meters<i32>, fits u32;
    rename: Styled<u32> = [Styled { first_name: "a".into(), kind: 5 }], differs Styled<i32>;
    rename_to_symbols: Operator = [Operator::Add], differs SwappedOperator;

    // Parts behind a type of the program, which only values show.
    behind_own_type: Stock<u32> = [Stock::Set(key(), 5), Stock::Set(key(), 6), Stock::Set(key(), 7)],
        is_refused Stock<i32>, fits Stock<u64>, fits NamedStock<u32>, is_refused NamedStock<i32>;
    struct_for_tuple: NamedStock<u32> = [NamedStock::Set { key: key(), count: 5 }], is_refused Stock<i32>, fits Stock<u32>;
    swapped_behind_own_type: Vec<(Key, Size)> = [vec![(key(), Size { width: 1, height: 2 })]],
        is_refused Vec<(Key, SwappedSize)>, fits BTreeMap<Key, Size>;
    variant_behind_own_type: (Key, Command) = [(key(), Command::Stop)], is_refused (Key, PauseBefore),
        is_refused (Key, AliasedPauseBefore), fits (Key, PauseAfter), fits (Key, LastAliased);
    renamed_behind_own_type: (Key, Renamed) = [(key(), Renamed { name: 1, width: 2, height: 3 })],
        is_refused (Key, RenamedAndSwapped), fits (Key, Original);
    before_a_rename: (Key, Original) = [(key(), Original { title: 1, width: 2, height: 3 })], fits (Key, Renamed);
    many_aliases: (Key, Twins<Renamed>) = [(key(), Twins::of(Renamed { name: 1, width: 2, height: 3 }))],
        is_refused (Key, Twins<RenamedAndSwapped>), fits (Key, Twins<Original>);
    rename_for_writing: (Key, Outgoing) = [(key(), Outgoing { size: 5, names: [(1, 2)].into() })];

    // Own implementations, and panics.
    panic_in_from: Level = [Level::High], differs i8;
    beside_a_panic: Alarm<u32> = [Alarm { level: Level::Low, count: 5 }], differs Alarm<i32>;
    panic_in_tuple: (Level, u32) = [(Level::Low, 5)], is_refused (Level, i32);
    panic_in_key: BTreeMap<Level, u32> = [[(Level::High, 5)].into()], differs BTreeMap<Level, i32>;
    unwrap_of_text: Pair<Port, u32> = [Pair(Port(80), 5)], is_refused Pair<Port, i32>;
    unwrap_of_errors: Careless<u32> = [Careless(Pair(1, 5))], is_refused Careless<i32>;
    own_visitor: Manual<u32> = [Manual(1, 5)], is_refused Manual<i32>;

    // Other crates.
    time_as_text: Event<AsText<Timestamp>, u32> = [Event { at: AsText(parse(NOON)), value: 5 }],
        differs Event<AsText<Timestamp>, i32>;
    date_as_text: BTreeMap<AsText<civil::Date>, u32> = [[(AsText(parse("2024-05-06")), 5)].into()],
        differs BTreeMap<AsText<civil::Date>, i32>;
    time_as_seconds: Seconds = [Seconds { at: parse(NOON) }], differs Id<u64>;
    jiff_timestamp: (Timestamp, u32) = [(parse(NOON), 5)], is_refused (Timestamp, i32);
    jiff_zoned: (ZonedDateTime, u32) = [(parse("2024-05-06T12:00:00+02:00[+02:00]"), 5)], is_refused (ZonedDateTime, i32);
    jiff_civil: (civil::Date, civil::Time, u32) = [(civil::date(2024, 5, 6), civil::Time::MAX, 5)],
        is_refused (civil::Date, civil::Time, i32);
    jiff_duration: (SignedDuration, u32) = [(SignedDuration::from_secs(-9), 5)], is_refused (SignedDuration, i32);
    uuid: Uuid = [ID], differs Vec<i8>;
    uuid_and_time: (Event<Timestamp, Uuid>, u32) = [(Event { at: parse(NOON), value: ID }, 5)],
        is_refused (Event<Timestamp, Uuid>, i32);
    heapless_list: heapless::Vec<u32, 2> = [[5, 6].into()], differs heapless::Vec<i32, 2>, fits Vec<u32>;
    heapless_text: (heapless::String<4>, u32) = [(parse("tea"), 5)], is_refused (heapless::String<4>, i32);
    smol_str: (SmolStr, u32) = [("tea".into(), 5)], is_refused (SmolStr, i32), fits (String, u32);
    bytes: Bytes = [Bytes::from_static(b"tea")], differs Vec<i8>, fits Vec<u8>;
}

// Structs and enums.
derived! {
    struct Order<N> { id: Id<u64>, customer: String, lines: Vec<Line<N>>, state: State<u16>, took: Duration }
    struct Line<N> { article: String, notes: BTreeMap<String, [f32; 3]>, count: Option<N> }
    enum State<N> { Open, Paid(u64), Moved(i8, i8), Sent { by: Option<N> } }
    struct Size { width: u32, height: u32 }
    struct SwappedSize { height: u32, width: u32 }
    struct Id<N>(N);
    struct Pair<A, B>(A, B);
    struct Ping;
    enum Command { Run, Stop }
    enum PauseBefore { Run, Pause, Stop }
    enum PauseAfter { Run, Stop, Pause }
    enum Never {}
    #[derive(Default)]
    struct Layer<T> { inner: T }
    struct Event<T, N> { at: T, value: N }
    struct Seconds { #[serde(with = "jiff::fmt::serde::timestamp::second::required")] at: Timestamp }
}

type Four<T> = Layer<Layer<Layer<Layer<T>>>>;
type Sixteen<T> = Four<Four<Four<Four<T>>>>;
type Deep<T> = Sixteen<Four<T>>;

fn order() -> Order<u32> {
    let line = Line { article: "tea".into(), notes: BTreeMap::new(), count: Some(5) };
    Order {
        id: Id(7),
        customer: "Ada".into(),
        lines: vec![line],
        state: State::Paid(12),
        took: Duration::ZERO,
    }
}

// Recursion.
derived! {
    struct Link<N> { next: Option<Box<Link<N>>>, value: N }
    struct Tree<N> { children: Vec<Tree<N>>, value: N }
    #[derive(Default)]
    struct Folder<N> { folders: BTreeMap<String, Folder<N>>, size: N }
    struct Trie<N>(HashMap<char, Trie<N>>, N);
    struct Nest<N: Ord>(BTreeMap<N, Nest<N>>);
    enum Json<N> { Object(BTreeMap<String, Json<N>>), Array(Vec<Json<N>>), Number(N), Null }
    enum Term<N> { Sum(Box<Term<N>>, Box<Term<N>>, N), Minus(Box<Term<N>>), Zero }
    enum Quad<N> { Split(Box<[Quad<N>; 4]>), Leaf(N) }
    enum Statement<N> { If(Expression<N>, N), Break }
    enum Expression<N> { Block(Box<Statement<N>>), Not(Box<Expression<N>>) }
    struct Team<N> { people: BTreeMap<Uuid, Person<N>> }
    struct Person<N> { teams: BTreeMap<String, Team<N>>, age: N }
    enum Chain<N> { More(Arc<Chain<N>>, N), End }
}

/// Defines enums that all contain each other, as the nodes of a syntax tree do.
macro_rules! nodes {
    ($($name:ident $next:ident $leaf:ty;)+) => { derived! { $(
        enum $name<N> {
            A(Vec<N0<N>>), B(Vec<N1<N>>), C(Vec<N2<N>>), D(Vec<N3<N>>), E(Vec<N4<N>>), F(Vec<N5<N>>),
            Other(Box<$next<N>>), Leaf($leaf),
        }
    )+ } };
}

nodes! { N0 N1 u8; N1 N2 u8; N2 N3 u8; N3 N4 u8; N4 N5 u8; N5 N0 N; }

/// Defines an enum with 50 variants that have this content, and two more.
macro_rules! fifty {
    ($name:ident<$($parameter:ident),+> $content:tt $($last:tt)+) => {
        fifty!(@ [$name<$($parameter),+>] $content [$($last)+]
            A0 A1 A2 A3 A4 A5 A6 A7 A8 A9 B0 B1 B2 B3 B4 B5 B6 B7 B8 B9 C0 C1 C2 C3 C4 C5 C6 C7 C8 C9
            D0 D1 D2 D3 D4 D5 D6 D7 D8 D9 E0 E1 E2 E3 E4 E5 E6 E7 E8 E9);
    };
    (@ [$($head:tt)+] $content:tt [$($last:tt)+] $($variant:ident)+) => {
        derived! { enum $($head)+ { $($variant $content,)+ $($last)+ } }
    };
}

type Twelve = (u64, u64, u64, u64, String, String, String, String, bool, bool, Option<u8>, Vec<u16>);

fifty!(Flat<N> (Box<(Twelve, Twelve)>) SetStock(N), SetPrice(u32));
fifty!(Reordered<N> (Box<(Twelve, Twelve)>) SetPrice(u32), SetStock(N));
fifty!(Large<M, N> (Box<Wide<Order<M>>>) SetStock(N), SetPrice(u32));

derived! {
    struct Wide<T> { first: T, previous: T, current: T, next: T, last: T }
}

impl<T> Wide<T> {
    fn of(part: fn() -> T) -> Self {
        Self { first: part(), previous: part(), current: part(), next: part(), last: part() }
    }
}

// Attributes of serde.
derived! {
    #[derive(Clone)]
    #[serde(from = "(N,)", into = "(N,)")]
    struct Celsius<N: Clone>(N);
    #[serde(try_from = "String")]
    struct Email(String);
    #[derive(PartialEq, Eq, PartialOrd, Ord)]
    #[serde(try_from = "String")]
    struct Key(String);
    #[serde(try_from = "(u8, u8)")]
    struct Span(u8, u8);
    #[serde(try_from = "Vec<u8>")]
    struct NonEmpty(Vec<u8>);
    struct Account<N> { email: Email, key: Key, age: N }
    struct Hex<N> { #[serde(with = "hex")] mask: u32, #[serde(with = "hex")] flags: u32, count: N }
    #[serde(remote = "Point")]
    struct RemotePoint<N> { x: u8, y: N }
    #[serde(bound = "N: Value")]
    struct Located<N> { #[serde(with = "RemotePoint")] at: Point<N> }
    struct Original { title: u32, width: u32, height: u32 }
    struct Renamed { #[serde(alias = "title")] name: u32, width: u32, height: u32 }
    struct RenamedAndSwapped { #[serde(alias = "title")] name: u32, height: u32, width: u32 }
    enum Aliased { #[serde(alias = "Run")] Start, Stop }
    enum AliasedPauseBefore { #[serde(alias = "Run")] Start, Pause, Stop }
    enum LastAliased { Run, #[serde(alias = "Stop")] Halt }
    enum LastAliasedPauseBefore { Run, Pause, #[serde(alias = "Stop")] Halt }
    struct Login<N> { #[serde(alias = "secret", alias = "token")] key: Key, tries: N }
    struct Both { #[serde(alias = "x")] a: u8, #[serde(alias = "y")] b: u8 }
    struct BothSwapped { #[serde(alias = "y")] b: u8, #[serde(alias = "x")] a: u8 }
    enum Open<N> { Set(N), #[serde(other)] Unknown }
    enum OpenAliased<N> { #[serde(alias = "Put")] Set(N), #[serde(other)] Unknown }
    #[serde(deny_unknown_fields)]
    struct Settings<N> { #[serde(default)] key: Option<Key>, #[serde(default)] retries: N }
    struct Cached<N> { #[serde(skip)] cache: u8, value: N }
    #[serde(transparent)]
    struct Meters<N> { value: N }
    #[serde(rename = "a name", rename_all = "kebab-case")]
    struct Styled<N> { first_name: String, #[serde(rename = "@type: {é}")] kind: N }
    enum Operator { #[serde(rename = "+")] Add, #[serde(rename = "*")] Multiply }
    enum SwappedOperator { #[serde(rename = "*")] Multiply, #[serde(rename = "+")] Add }
}

// Parts behind a type of the program.
derived! {
    enum Stock<N> { Set(Key, N) }
    enum NamedStock<N> { Set { key: Key, count: N } }
    struct Outgoing { #[serde(rename(serialize = "length"))] size: u32, names: HashMap<u8, u8> }
    /// Has more combinations of aliases than a reader tries.
    struct Twins<T> {
        #[serde(alias = "A")] a: u8, #[serde(alias = "B")] b: u8, #[serde(alias = "C")] c: u8, #[serde(alias = "D")] d: u8,
        #[serde(alias = "E")] e: u8, #[serde(alias = "F")] f: u8, #[serde(alias = "gg")] g: u8, #[serde(alias = "hh")] h: u8,
        #[serde(alias = "ii")] i: u8, #[serde(alias = "jj")] j: u8, #[serde(alias = "kk")] k: u8, last: T,
    }
}

impl<T> Twins<T> {
    fn of(last: T) -> Self {
        Self { a: 1, b: 2, c: 3, d: 4, e: 5, f: 6, g: 7, h: 8, i: 9, j: 10, k: 11, last }
    }
}

#[derive(Debug)]
struct Point<N> {
    x: u8,
    y: N,
}

impl<N: Clone> From<(N,)> for Celsius<N> {
    fn from((degrees,): (N,)) -> Self {
        Self(degrees)
    }
}

impl<N: Clone> From<Celsius<N>> for (N,) {
    fn from(celsius: Celsius<N>) -> Self {
        (celsius.0,)
    }
}

macro_rules! validated {
    ($($name:ident($value:ident: $type:ty) if $is_valid:expr => $result:expr;)+) => {$(
        impl TryFrom<$type> for $name {
            type Error = &'static str;

            fn try_from($value: $type) -> Result<Self, Self::Error> {
                if $is_valid { Ok($result) } else { Err("invalid") }
            }
        }
    )+};
}

validated! {
    Email(text: String) if text.contains('@') => Self(text);
    Key(text: String) if text.starts_with("key-") => Self(text);
    Span(ends: (u8, u8)) if ends.0 > 0 => Self(ends.0, ends.1);
    NonEmpty(list: Vec<u8>) if !list.is_empty() => Self(list);
}

fn email() -> Email {
    Email("ada@a.example".into())
}

fn key() -> Key {
    Key("key-7".into())
}

mod hex {
    use super::{Deserialize, Deserializer, Error, Serializer};

    pub(super) fn serialize<S: Serializer>(number: &u32, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&format!("{number:x}"))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<u32, D::Error> {
        u32::from_str_radix(&String::deserialize(from)?, 16).map_err(Error::custom)
    }
}

// Own implementations, and panics.
derived! {
    #[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
    #[serde(from = "u8", into = "u8")]
    enum Level { Low = 10, High = 20 }
    struct Alarm<N> { level: Level, count: N }
    #[derive(Clone)]
    #[serde(from = "String", into = "String")]
    struct Port(u16);
}

/// A value that travels as its text in any format, as the dates of many crates do.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct AsText<T>(T);

impl<T: Display> Serialize for AsText<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl<'de, T: FromStr<Err: Display>> Deserialize<'de> for AsText<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map(Self).map_err(D::Error::custom)
    }
}

impl From<u8> for Level {
    fn from(number: u8) -> Self {
        match number {
            10 => Self::Low,
            20 => Self::High,
            _ => panic!("unknown level {number}"),
        }
    }
}

impl From<Level> for u8 {
    fn from(level: Level) -> Self {
        level as Self
    }
}

impl From<String> for Port {
    fn from(text: String) -> Self {
        Self(parse(&text))
    }
}

impl From<Port> for String {
    fn from(port: Port) -> Self {
        port.0.to_string()
    }
}

#[derive(Debug, Serialize)]
struct Careless<N>(Pair<u8, N>);

impl<'de, N: Deserialize<'de>> Deserialize<'de> for Careless<N> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Ok(Self(Pair::deserialize(from).expect("a pair")))
    }
}

/// A struct whose visitor reads only sequences.
#[derive(Debug, Serialize)]
struct Manual<N>(u8, N);

impl<'de, N: Deserialize<'de>> Deserialize<'de> for Manual<N> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Fields<N>(PhantomData<N>);

        impl<'de, N: Deserialize<'de>> Visitor<'de> for Fields<N> {
            type Value = Manual<N>;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("two numbers")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut fields: A) -> Result<Manual<N>, A::Error> {
                let both = fields.next_element()?.zip(fields.next_element()?);
                both.map(|(kind, value)| Manual(kind, value)).ok_or_else(|| Error::custom("too short"))
            }
        }

        from.deserialize_struct("Manual", &["kind", "value"], Fields(PhantomData))
    }
}
