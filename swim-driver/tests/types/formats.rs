//! Ordinary types of the ecosystem arrive in a format, or their sender refuses them and names the other one.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::future;
use std::num::NonZeroU8;
use std::time::Duration;

use adapter_sim::Cluster;
use proptest::prelude::*;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use swim_talk::{Dest, Format, Json, LossyJson, Postcard, Topic};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Tagged {
    Paid { cents: u64 },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Number(f64),
    Text(String),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Flat {
    id: u32,
    #[serde(flatten)]
    rest: BTreeMap<String, Option<f64>>,
}

fn through_json<T: Serialize + DeserializeOwned>(value: &T) -> Result<T, String> {
    Json::encode(value).and_then(Json::decode).map_err(|error| error.to_string())
}

fn assert_needs_json<T: Serialize + DeserializeOwned + PartialEq + Debug + 'static>(value: fn() -> T) {
    assert_eq!(through_json(&value()), Ok(value()));
    let (sender, results) = std::sync::mpsc::channel();
    let mut cluster = Cluster::new(1);
    cluster.spawn("alice", move |member| {
        sender.send(member.tell(Dest::All, &Topic::<T>::new("values"), &value())).unwrap();
        future::pending()
    });
    cluster.run_for(Duration::from_secs(1));
    let error = results.try_recv().unwrap().expect_err(std::any::type_name::<T>()).to_string();
    assert!(error.ends_with("use the format Json"), "{error}");
}

#[test]
fn a_type_that_needs_a_self_describing_format_is_refused_by_postcard_and_arrives_in_json() {
    assert_needs_json::<Value>(|| json!({"a": [1, null]}));
    assert_needs_json(|| (1_u8, vec![Some(json!("text"))]));
    assert_needs_json(|| Tagged::Paid { cents: 1 });
    assert_needs_json(|| Untagged::Text("a".into()));
    assert_needs_json(|| Flat { id: 1, rest: [("a".into(), None)].into() });
}

#[test]
fn json_refuses_an_infinity_or_a_nan_wherever_it_is() {
    for number in [f64::INFINITY, f64::NEG_INFINITY, f64::NAN] {
        let errors = [
            through_json(&Some(number)).err(),
            through_json(&(None::<u8>, [Untagged::Number(number)])).err(),
            through_json(&Flat { id: 1, rest: [("a".into(), Some(number))].into() }).err(),
            through_json(&Some(f32::INFINITY)).err(),
        ];
        assert!(
            errors.iter().all(|it| it.as_ref().is_some_and(|it| it.contains("no text for"))),
            "{errors:?}"
        );
    }
}

#[test]
fn json_sends_a_nan_that_its_type_reads_back_but_no_infinity_in_its_place() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Reading(#[serde(deserialize_with = "or_nan")] f64);

    fn or_nan<'de, D: serde::Deserializer<'de>>(input: D) -> Result<f64, D::Error> {
        Ok(Option::deserialize(input)?.unwrap_or(f64::NAN))
    }

    assert!(through_json(&Reading(f64::NAN)).unwrap().0.is_nan());
    let error = through_json(&[Reading(f64::NAN), Reading(f64::INFINITY)]).unwrap_err();
    assert!(error.contains("the number inf") && error.contains("LossyJson"), "{error}");
    assert!(through_json(&Some(Reading(f64::NAN))).is_err());
}

#[test]
fn lossy_json_sends_null_for_a_nan_to_a_reader_of_json() {
    assert_eq!(Topic::<f64, (), LossyJson>::new("a").id(), Topic::<f64, (), Json>::new("a").id());
    assert_eq!(LossyJson::encode(&Some(f64::NAN)).and_then(Json::decode), Ok(None::<f64>));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

    #[test]
    fn a_finite_number_arrives_in_json_with_all_its_bits(bits: u64, short_bits: u32) {
        let (long, short) = (f64::from_bits(bits), f32::from_bits(short_bits));
        prop_assume!(long.is_finite() && short.is_finite());
        let (long, short, _) = through_json(&(long, short, None::<f64>)).unwrap();
        prop_assert_eq!((long.to_bits(), short.to_bits()), (bits, short_bits));
    }
}

#[test]
fn the_errors_of_postcard_are_sentences() {
    fn refusal<T: Serialize + DeserializeOwned + Debug>(bytes: &[u8]) -> String {
        <Postcard as Format<T>>::decode(bytes.to_vec().into()).expect_err("invalid bytes").to_string()
    }
    assert_eq!(refusal::<u32>(&[]), "the bytes end before the value does");
    assert_eq!(refusal::<u32>(&[1, 2]), "trailing bytes after the value");
    assert_eq!(refusal::<bool>(&[2]), "a bool is neither 0 nor 1");
    assert_eq!(refusal::<Value>(&[0]), "the type needs a self-describing format, such as JSON");
    assert_eq!(refusal::<NonZeroU8>(&[0]), "invalid value: integer `0`, expected a nonzero u8");
}

#[test]
fn an_error_of_postcard_quotes_only_the_start_of_a_long_value() {
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(try_from = "String")]
    struct Never;

    impl TryFrom<String> for Never {
        type Error = String;

        fn try_from(text: String) -> Result<Self, String> {
            Err(text)
        }
    }

    let bytes = Postcard::encode(&"é".repeat(100_000)).expect("a string");
    let error = <Postcard as Format<Never>>::decode(bytes).expect_err("it refuses all");
    assert_eq!(error.to_string(), "é".repeat(256));
}
