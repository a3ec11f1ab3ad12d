//! `/services`: the instances of services, in the formats in which Prometheus and Traefik discover them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use serde_json::{Map, Value, json};
use swim_core::{Member, Name, Node, State, ZONE};

use crate::adapter::read_members;
use crate::http::Site;
use crate::http::request::{Request, Response, StatusCode};
use crate::json;
use crate::registers::{SERVICE_PREFIX, ServiceStatus, in_maintenance, is_maintenance, is_tag};

/// Prefix of all labels. Prometheus keeps only those that its user relabels, so a change of the health starts no new series.
const LABEL: &str = "__meta_swim_";

/// A service on one member.
struct Instance {
    service: String,
    member: Name,
    addr: SocketAddr,
    health: Health,
    is_in_maintenance: bool,
    zone: Option<String>,
    tags: Vec<(String, String)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Health {
    Healthy,
    /// The check of the service fails.
    Unhealthy,
    /// The member has been declared dead.
    Failed,
}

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
    let (names, maintained): (Vec<Name>, _) = site.handle.with_node(|node| {
        (
            node.members().chain(node.departed()).map(|member| member.name().clone()).collect(),
            in_maintenance(node),
        )
    });
    let by_member =
        read_members(&site.handle, &names, |node, member| instances_of(site, node, member, &maintained));
    let mut all: Vec<Instance> = by_member.into_iter().flatten().collect();
    // As in DNS, case does not matter.
    all.retain(|it| wanted.is_empty() || wanted.iter().any(|name| name.eq_ignore_ascii_case(&it.service)));
    all.sort_by(|a, b| (&a.service, &a.member).cmp(&(&b.service, &b.member)));
    Ok(all)
}

/// Returns `None` for a member that has left or has no IP address, and for a banned one, whose address may be an attacker's.
fn instances_of(
    site: &Site,
    node: &Node,
    member: &Member<'_>,
    maintained: &BTreeSet<String>,
) -> Option<Vec<Instance>> {
    let is_live = matches!(member.state(), State::Alive | State::Suspect);
    let has_failed =
        site.troubles.departures().has_failed(member) && !node.keyring().is_banned(member.name().id());
    let ip = member.addr().as_ip().filter(|_| is_live || has_failed)?.ip().to_canonical();
    // The others have labels of their own.
    let is_plain_tag =
        |key: &str| is_tag(key) && key != ZONE && !key.starts_with(SERVICE_PREFIX) && !is_maintenance(key);
    let instances = member.registers().filter_map(|(key, value)| {
        let (service, status) = (key.strip_prefix(SERVICE_PREFIX)?, ServiceStatus::parse(value)?);
        let tags = member.listed_registers().filter(|(key, _)| is_plain_tag(key));
        Some(Instance {
            service: service.into(),
            member: member.name().clone(),
            addr: SocketAddr::new(ip, status.port),
            health: match status.failing {
                _ if !is_live => Health::Failed,
                Some(_) => Health::Unhealthy,
                None => Health::Healthy,
            },
            is_in_maintenance: maintained.contains(member.name().as_str()),
            zone: member.zone().map(Into::into),
            tags: tags.map(|(key, value)| (key.into(), String::from_utf8_lossy(value).into())).collect(),
        })
    });
    Some(instances.collect())
}

fn target_group(cluster: &str, instance: &Instance) -> Value {
    let health = match instance.health {
        Health::Healthy => "healthy",
        Health::Unhealthy => "unhealthy",
        Health::Failed => "failed",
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
        if instance.health == Health::Healthy && !instance.is_in_maintenance {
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
