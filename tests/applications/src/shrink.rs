//! Makes a failing plan as small as possible.

use serde_json::Value;

use crate::plan::Plan;

/// Returns a plan that still `fails`, and from which no member, step or option can be removed, and no number halved.
pub fn shrink(plan: &Plan, mut fails: impl FnMut(&Plan) -> bool) -> Plan {
    let mut best = plan.clone();
    loop {
        let before = best.clone();
        // After a success, the same position has the next candidate.
        let mut position = 0;
        while let Some(json) = simpler(&best.to_json()).into_iter().nth(position) {
            match serde_json::from_value::<Plan>(json).map(|it| Plan { schedule: plan.schedule, ..it }) {
                Ok(plan) if plan != best && plan.is_valid() && fails(&plan) => best = plan,
                _ => position += 1,
            }
        }
        if best == before {
            return best;
        }
    }
}

/// Returns all values that differ in one place, the largest removals first.
fn simpler(json: &Value) -> Vec<Value> {
    let mut all = Vec::new();
    match json {
        Value::Number(number) => {
            all.extend(number.as_u64().filter(|it| *it > 1).map(|it| Value::from(it / 2)));
        }
        Value::Array(items) => {
            for position in 0..items.len() {
                let mut items = items.clone();
                items.remove(position);
                all.push(items.into());
            }
            for (position, item) in items.iter().enumerate() {
                for item in simpler(item) {
                    let mut items = items.clone();
                    items[position] = item;
                    all.push(items.into());
                }
            }
        }
        Value::Object(fields) => {
            all.extend(fields.get("Spawn").cloned());
            // By key, because the feature `preserve_order` of `serde_json` depends on the other packages of a build.
            let mut keys: Vec<&String> = fields.keys().collect();
            keys.sort();
            for key in &keys {
                let mut fields = fields.clone();
                fields.remove(*key);
                all.push(fields.into());
            }
            for key in keys {
                for value in simpler(&fields[key]) {
                    let mut fields = fields.clone();
                    fields[key] = value;
                    all.push(fields.into());
                }
            }
        }
        _ => {}
    }
    all
}
