//! Guesses the nodes and client ports in a Compose file, for `splitbrain init`.
//!
//! A wrong guess is worse than a question. If we miss a member, no fault ever cuts it off, and the
//! test would pass without meaning anything. So unless we are sure, we return an error that says
//! which flag to add.
//!
//! For example, if `etcd1`, `etcd2` and `etcd3` share an image and run the same program, we take
//! them as the nodes. But if only `etcd1` publishes a port, their roles may differ, so we ask for
//! `--containers`.

use std::collections::BTreeMap;

use splitbrain_record::Diagnostic;

use super::project::Project;

/// Returns the services that are the store's nodes.
///
/// # Errors
///
/// If there are several clusters or none, or if another service might be a member too.
pub fn nodes(project: &Project) -> Result<Vec<String>, Diagnostic> {
    let services = project.services();
    let mut by_image: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for service in &services {
        by_image.entry(project.unversioned_image(service)).or_default().push(service.clone());
    }

    let groups: Vec<_> = by_image.values().filter(|group| group.len() > 1).collect();
    let group = match groups[..] {
        [] if services.len() == 1 => return Ok(services),
        [] => {
            return Err(ask_for_services("no two services share an image", project, &[&services]));
        }
        [group] => group,
        _ => {
            return Err(ask_for_services(
                "several groups of services could be the store",
                project,
                &groups,
            ));
        }
    };

    // A different command could mean a seed node, but it could also be a job that forms the
    // cluster.
    if let Some(other) = group.iter().find(|other| !project.are_alike(&group[0], other)) {
        let why =
            format!("`{}` and `{other}` share an image, but run different commands", group[0]);
        return Err(ask_for_services(&why, project, &[&largest_alike(project, group)]));
    }

    // Controllers and arbiters often run the servers' image, but publish no port.
    let (published, hidden): (Vec<_>, Vec<_>) =
        group.iter().cloned().partition(|service| !project.ports(service).is_empty());
    if let (Some(first), Some(second)) = (published.first(), hidden.first()) {
        let why = format!(
            "`{first}` publishes a port and `{second}` does not, so their roles may differ"
        );
        return Err(ask_for_services(&why, project, &[group, &published]));
    }

    // A primary often has its own image, and the same ports as its replicas.
    let ports = project.ports(&group[0]);
    let is_similar = |other: &&String| !ports.is_empty() && project.ports(other) == ports;
    if let Some(other) = services.iter().filter(|other| !group.contains(other)).find(is_similar) {
        let why = format!("`{other}` has the same ports as `{}`, but another image", group[0]);
        return Err(ask_for_services(&why, project, &[group]));
    }
    Ok(group.clone())
}

/// Returns the largest subset of `services` that run the same program.
fn largest_alike(project: &Project, services: &[String]) -> Vec<String> {
    let alike = |first| {
        services.iter().filter(|other| project.are_alike(first, other)).cloned().collect::<Vec<_>>()
    };
    services.iter().map(|first| alike(first)).max_by_key(Vec::len).unwrap_or_default()
}

fn ask_for_services(why: &str, project: &Project, candidates: &[&Vec<String>]) -> Diagnostic {
    let examples: Vec<_> =
        candidates.iter().map(|group| format!("--containers {}", group.join(","))).collect();
    Diagnostic::new(
        format!(
            "cannot tell which services are the nodes: {why}\n  = note: the services are {}",
            project.services().join(", ")
        ),
        format!("list only the servers that clients connect to, as in {}", examples.join(" or ")),
    )
}

/// Returns each node's client port inside its container. `usual` is the store's default port, if we know it.
///
/// # Errors
///
/// If a service has several ports or none, and `usual` doesn't settle it.
pub fn client_ports(
    project: &Project,
    nodes: &[String],
    usual: Option<u16>,
) -> Result<Vec<u16>, Diagnostic> {
    let port = |service: &String| {
        let ports = project.ports(service);
        match (usual, &ports[..]) {
            (Some(usual), _) if ports.contains(&usual) => Ok(usual),
            (Some(usual), []) if !project.may_set_port(service) => Ok(usual),
            (_, [only]) => Ok(*only),
            (_, []) => Err(format!("`{service}` publishes no port")),
            _ => {
                let ports: Vec<_> = ports.iter().map(u16::to_string).collect();
                Err(format!("`{service}` has the ports {}", ports.join(", ")))
            }
        }
    };

    nodes.iter().map(port).collect::<Result<_, _>>().map_err(|why| {
        Diagnostic::new(
            format!("cannot tell which port clients connect to: {why}"),
            format!(
                "add --client-port PORT with the port inside the container; if the nodes differ, list one \
                 port for each of {}",
                nodes.join(", ")
            ),
        )
    })
}

/// Returns which of the `known` targets an image is named after, such as `mongodb` for `mongo:7`, or `kafka` for
/// `confluentinc/cp-kafka`.
pub fn target_for_image<'k>(image: &str, known: &'k [String]) -> Option<&'k String> {
    let name = image.rsplit('/').next()?.split([':', '@']).next()?;
    let matches = |word: &str, target: &str| {
        word == target
            || ["db", "ql"].iter().any(|suffix| {
                word.strip_suffix(suffix) == Some(target)
                    || target.strip_suffix(suffix) == Some(word)
            })
    };

    // The last word is the most specific, as in `mariadb-galera`.
    let mut words = std::iter::once(name).chain(name.rsplit(['-', '_']));
    words.find_map(|word| known.iter().find(|target| matches(word, target)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Builds a project from each service's name, image, command and ports.
    fn project(services: &[(&str, &str, &str, &[u16])]) -> Project {
        let mut model = json!({});
        for (name, image, command, ports) in services {
            let ports: Vec<_> = ports.iter().map(|port| json!({ "target": port })).collect();
            let command: Vec<_> = command.split_whitespace().collect();
            model["services"][name] = json!({ "image": image, "command": command, "ports": ports });
        }
        Project(model)
    }

    #[test]
    fn a_seed_is_a_node_and_each_node_keeps_its_own_port() {
        let project = project(&[
            ("a", "kv:1", "", &[7001]),
            ("b", "kv:2", "-join a", &[7002]),
            ("ui", "dashboard", "", &[80]),
        ]);
        let nodes = nodes(&project).unwrap();
        assert_eq!(nodes, ["a", "b"]);
        assert_eq!(client_ports(&project, &nodes, None).unwrap(), [7001, 7002]);
    }

    #[test]
    fn a_doubtful_member_leads_to_a_question() {
        let replicas: [(_, _, _, &[u16]); 2] =
            [("a", "kv", "start", &[1]), ("b", "kv", "start", &[1])];
        for (others, expected) in [
            (&[("init", "kv", "init", &[][..])][..], "run different commands"),
            (&[("controller", "kv", "start", &[])], "roles may differ"),
            (&[("primary", "kv-primary", "", &[1])], "the same ports"),
            (&[("x", "keeper", "", &[]), ("y", "keeper", "", &[])], "several groups"),
        ] {
            let error = nodes(&project(&[&replicas, others].concat())).unwrap_err().to_string();
            assert!(error.contains(expected) && error.contains("--containers a,b"), "{error}");
        }
    }

    #[test]
    fn the_usual_port_counts_unless_the_service_may_have_moved_it() {
        let port = |command, ports, usual| {
            client_ports(&project(&[("a", "kv", command, ports)]), &["a".into()], usual).ok()
        };
        assert_eq!(port("", &[2380, 2379], Some(2379)), Some(vec![2379]));
        assert_eq!(port("", &[], Some(2379)), Some(vec![2379]));
        assert_eq!(port("--port 7", &[], Some(2379)), None);
        assert_eq!(port("", &[2380, 2379], None), None);
    }

    #[test]
    fn an_image_is_recognized_by_a_word_in_its_name() {
        let known = ["galera", "kafka", "mariadb", "mongodb", "postgres"].map(String::from);
        for (image, target) in [
            ("mongo:7", Some("mongodb")),
            ("confluentinc/cp-kafka", Some("kafka")),
            ("bitnami/mariadb-galera", Some("galera")),
            ("host:5000/postgresql-repmgr", Some("postgres")),
            ("kafka/other", None),
        ] {
            assert_eq!(target_for_image(image, &known).map(String::as_str), target);
        }
    }
}
