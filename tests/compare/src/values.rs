//! What a release has delivered as it was meant still arrives, and what it has refused never arrives changed.

use std::collections::BTreeMap;
use std::fmt::Debug;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use sim::{Rng, Seed};

use crate::drawn::Value;
use crate::types::{Skip, Type};
use crate::{LAST, Mode, with_last, with_today};

#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
enum Fate {
    Changed,
    Refused,
    Intact,
}

/// Returns a line for each value whose fate is worse than with the last release, or in strict mode differs.
pub fn compare(seed: u64, mode: Mode) -> Vec<String> {
    let rng = &mut Rng::new(Seed::from(seed));
    let (value, types) = draw_types(rng);
    let carriers = [with_today::formats::postcard, with_last::formats::postcard];
    let postcard = judge(mode, &(&value, types), carriers.map(|carry| carry(&value, types)), |read| {
        let read = read.meaning(Skip::Deserializing);
        // A field that its own type does not write is not sent, and one that it does not read may be meant for others.
        [Skip::Deserializing, Skip::Serializing]
            .into_iter()
            .any(|without| read.equals(&value.meaning(without)))
    });
    postcard.into_iter().chain(compare_json(mode, &Document::draw(rng, 2))).collect()
}

fn compare_json<T: Serialize + DeserializeOwned + Debug>(mode: Mode, value: &T) -> Option<String> {
    let carriers = [with_today::formats::json, with_last::formats::json];
    // As text, in which a NaN equals itself.
    judge(mode, value, carriers.map(|carry| carry(value)), |read: &T| {
        format!("{read:?}") == format!("{value:?}")
    })
}

fn judge<T>(
    mode: Mode,
    value: &dyn Debug,
    read: [Option<T>; 2],
    is_intact: impl Fn(&T) -> bool,
) -> Option<String> {
    let [today, last] = read.map(|read| match read {
        None => Fate::Refused,
        Some(read) if is_intact(&read) => Fate::Intact,
        Some(_) => Fate::Changed,
    });
    let fails = if mode == Mode::Strict { today != last } else { today < last };
    fails.then(|| format!("{today:?}, but {last:?} with {}: {value:?}", LAST.version))
}

/// Returns a value with its type, and the receiver's version of that type.
fn draw_types(rng: &mut Rng) -> (Value, [&'static Type; 2]) {
    loop {
        let mut sent = Type::draw(rng, 3);
        if rng.chance(0.25) {
            sent.add_skips_somewhere(rng);
        }
        let mut read = sent.clone();
        match rng.index(3) {
            0 => read.change_compatibly(rng),
            1 => read.change(rng),
            _ => {}
        }
        if let (Some(sent), Some(read)) = (sent.finish(), read.finish()) {
            return (Value::draw(rng, sent), [sent, read]);
        }
    }
}

/// The ways in which programs put values into JSON.
#[derive(Debug, Serialize, Deserialize)]
enum Document {
    Number(f64),
    Short(f32),
    Whole(u64),
    Text(String),
    Optional(Option<f64>),
    Reading(#[serde(deserialize_with = "or_nan")] f64),
    Bounds {
        #[serde(deserialize_with = "or_infinity::<-1, _>")]
        low: f64,
        #[serde(deserialize_with = "or_infinity::<1, _>")]
        high: f64,
    },
    List(Vec<Document>),
    Flat {
        #[serde(flatten)]
        rest: BTreeMap<String, Document>,
    },
}

fn or_nan<'de, D: Deserializer<'de>>(input: D) -> Result<f64, D::Error> {
    Ok(Option::deserialize(input)?.unwrap_or(f64::NAN))
}

fn or_infinity<'de, const SIGN: i8, D: Deserializer<'de>>(input: D) -> Result<f64, D::Error> {
    Ok(Option::deserialize(input)?.unwrap_or(f64::from(SIGN) * f64::INFINITY))
}

impl Document {
    fn draw(rng: &mut Rng, depth: usize) -> Self {
        let number = |rng: &mut Rng| {
            [f64::NAN, f64::INFINITY, f64::NEG_INFINITY, -0.0, rng.unit(), f64::from_bits(rng.any())]
                [rng.index(6)]
        };
        match rng.index(if depth == 0 { 7 } else { 11 }) {
            0 => Self::Number(number(rng)),
            1 => Self::Short(number(rng) as f32),
            2 => Self::Whole(rng.any()),
            3 => Self::Text(["null", "", "\"é\u{0}"][rng.index(3)].into()),
            4 => Self::Optional(rng.chance(0.7).then(|| number(rng))),
            5 => Self::Reading(number(rng)),
            6 => Self::Bounds { low: number(rng), high: number(rng) },
            7 | 8 => Self::List((0..rng.index(4)).map(|_| Self::draw(rng, depth - 1)).collect()),
            _ => Self::Flat { rest: ["a", "b"].map(|key| (key.into(), Self::draw(rng, depth - 1))).into() },
        }
    }
}
