//! `/services`: the instances of services, in the formats in which Prometheus and Traefik discover them.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde_json::{Map, Value, json};

use crate::http::Site;
use crate::http::request::{Request, Response, StatusCode};
use crate::instances::{Instance, list};
use crate::json;

/// Prefix of all labels. Prometheus keeps only those that its user relabels, so a change of the health starts no new series.
const LABEL: &str = "__meta_swim_";

/// Lists all instances, also the sick ones: Prometheus can only alert on a target that it still scrapes.
pub(super) fn for_prometheus(site: &Site, request: &Request) -> Response {
    match instances(site, request) {
        Ok(instances) => {
            let groups = instances.iter().map(|instance| target_group(&site.cluster, instance));
            Response::json(json::text(&groups.collect()))
        }
        Err(refusal) => refusal,
    }
}

/// Lists the instances that DNS lists: those that are healthy, and not in maintenance.
pub(super) fn for_traefik(site: &Site, request: &Request) -> Response {
    match instances(site, request) {
        Ok(instances) => Response::json(json::text(&traefik_config(&instances))),
        Err(refusal) => refusal,
    }
}

/// Returns the instances that a request selects, sorted by service and member.
fn instances(site: &Site, request: &Request) -> Result<Vec<Instance>, Response> {
    let mut wanted = Vec::new();
    for (key, value) in request.pairs() {
        if key != "service" {
            return Err(Response::text(
                StatusCode::BadRequest,
                "unknown parameter; /services supports service",
            ));
        }
        wanted.push(value);
    }
    let mut all = list(&site.handle, site.troubles.departures(), site.keep_silent_instances);
    // As in DNS, case does not matter.
    all.retain(|it| wanted.is_empty() || wanted.iter().any(|name| name.eq_ignore_ascii_case(&it.service)));
    Ok(all)
}

fn target_group(cluster: &str, instance: &Instance) -> Value {
    let health = if !instance.presence.is_live() {
        "failed"
    } else if instance.is_healthy {
        "healthy"
    } else {
        "unhealthy"
    };
    let mut labels = Map::new();
    for (name, value) in [
        ("cluster", cluster),
        ("service", &instance.service),
        ("member", instance.member.as_str()),
        ("zone", instance.zone.as_deref().unwrap_or_default()),
        ("health", health),
        ("maintenance", if instance.is_in_maintenance { "true" } else { "false" }),
    ] {
        labels.insert(format!("{LABEL}{name}"), value.into());
    }
    for (key, value) in &instance.tags {
        // Prometheus rejects the whole response for one invalid name.
        let name: String = key.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect();
        labels.entry(format!("{LABEL}tag_{name}")).or_insert(value.as_str().into());
    }
    json!({"targets": [instance.addr.to_string()], "labels": labels})
}

fn traefik_config(instances: &[Instance]) -> Value {
    let mut services: BTreeMap<String, Vec<SocketAddr>> = BTreeMap::new();
    // A program can publish any name, and Traefik gives dots and `@` a meaning.
    let is_plain = |name: &str| {
        !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    for instance in instances.iter().filter(|instance| is_plain(&instance.service)) {
        // A service without servers stays, so that its router responds with 503 instead of vanishing.
        let servers = services.entry(instance.service.to_ascii_lowercase()).or_default();
        if instance.is_routed {
            servers.push(instance.addr);
        }
    }
    let section = |server: fn(&SocketAddr) -> Value| -> Map<String, Value> {
        let balancer = |servers: &[SocketAddr]| json!({"loadBalancer": {"servers": servers.iter().map(server).collect::<Value>()}});
        services.iter().map(|(name, servers)| (name.clone(), balancer(servers))).collect()
    };
    if services.is_empty() {
        // Traefik ignores an empty configuration, and would keep sending to the last instance that has left.
        return json!({"http": {"services": {"swim-none": {"loadBalancer": {"servers": []}}}}});
    }
    json!({
        "http": {"services": section(|addr| json!({"url": format!("http://{addr}")}))},
        "tcp": {"services": section(|addr| json!({"address": addr.to_string()}))},
    })
}
