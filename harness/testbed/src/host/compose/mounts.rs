//! Redirects a project's writable bind mounts and external volumes to private copies, so that a run
//! never changes the user's data.
//!
//! For example, if one service mounts `./data` and another mounts `./data/n1`, we copy `./data`
//! once, and the two services still share `n1`. A read-only mount needs no copy, unless it shows
//! files that another mount can change.

use std::collections::BTreeSet;
use std::fmt;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

use anyhow::{bail, ensure};
use serde_json::Value as Json;
use splitbrain_record::Diagnostic;

use super::project::{items, keys, remove_key};

/// The directories whose files are the kernel's interfaces, and so can't be copied.
const KERNEL_DIRECTORIES: [&str; 3] = ["/dev", "/proc", "/sys"];

/// Data of the user's that a service could change.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Original {
    /// A bind mount's file or directory, without symbolic links.
    Path(PathBuf),
    /// An external volume, by its name in the engine.
    Volume(String),
}

impl fmt::Display for Original {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Original::Path(path) => write!(f, "the bind mount {}", path.display()),
            Original::Volume(name) => write!(f, "the external volume `{name}`"),
        }
    }
}

/// Returns what a run of this project must copy.
///
/// # Errors
///
/// If a service could write to something that we can't copy.
pub(super) fn originals(model: &Json) -> anyhow::Result<Vec<Original>> {
    let mut found = BTreeSet::new();
    for (name, pointer) in containers(model) {
        let container = model.pointer(&pointer).expect("the pointer came from this model");
        refuse_foreign_volumes(&name, container)?;
        for mount in items(&container["volumes"]) {
            found.extend(original_of(&name, mount, model)?);
        }
    }

    // A directory sorts just before its contents, which its copy includes.
    let mut originals = Vec::from_iter(found);
    originals.dedup_by(|later, earlier| match (later, earlier) {
        (Original::Path(inner), Original::Path(outer)) => inner.starts_with(outer),
        _ => false,
    });
    Ok(originals)
}

/// Makes every use of `original` refer to `copy`, which is a path or a volume's name.
pub(super) fn redirect(model: &mut Json, original: &Original, copy: &str) {
    match original {
        Original::Path(path) => {
            for (_, pointer) in containers(model) {
                let mounts = model.pointer_mut(&format!("{pointer}/volumes"));
                for mount in mounts.and_then(Json::as_array_mut).into_iter().flatten() {
                    redirect_bind(mount, path, copy);
                }
            }
        }
        Original::Volume(name) => {
            for key in keys(&model["volumes"]) {
                if external_name(model, &key) == Some(name) {
                    model["volumes"][key]["name"] = copy.into();
                }
            }
        }
    }
}

fn redirect_bind(mount: &mut Json, original: &Path, copy: &str) {
    let Some(source) = bind_source(mount).filter(|source| !is_channel(source)) else { return };
    let Ok(inside) = source.strip_prefix(original) else { return };

    let redirected: PathBuf = Path::new(copy).iter().chain(inside).collect();
    mount["source"] = redirected.to_string_lossy().replace('$', "$$").into();
    // The engine chooses the propagation for a path in its own directory.
    if let Some(options) = mount.get_mut("bind") {
        remove_key(options, "propagation");
    }
}

/// Returns a JSON pointer to each service and to each of its init containers, with the service's
/// name.
fn containers(model: &Json) -> Vec<(String, String)> {
    let mut pointers = Vec::new();
    for name in keys(&model["services"]) {
        pointers.push((name.clone(), format!("/services/{name}")));
        for index in 0..items(&model["services"][&name]["pre_start"]).count() {
            pointers.push((name.clone(), format!("/services/{name}/pre_start/{index}")));
        }
    }
    pointers
}

/// Returns what one of a service's mounts could change outside the run.
fn original_of(service: &str, mount: &Json, model: &Json) -> anyhow::Result<Option<Original>> {
    let is_writable = mount["read_only"] != true;
    let Some(source) = bind_source(mount) else {
        let name = mount["source"].as_str().and_then(|key| external_name(model, key));
        return Ok(name.filter(|_| is_writable).map(|name| Original::Volume(name.to_string())));
    };

    // The engine creates a missing directory, even for a read-only mount.
    let is_created = is_missing(&source) && mount["bind"]["create_host_path"] != false;
    if is_channel(&source) || !(is_writable || is_created) {
        return Ok(None);
    }

    let is_kernel = KERNEL_DIRECTORIES.iter().any(|directory| source.starts_with(directory));
    if is_writable && is_kernel && !source.starts_with("/dev/shm") {
        bail!(Diagnostic::new(
            format!(
                "the service `{service}` may write to {}, which a run cannot copy",
                source.display()
            ),
            "make the mount read-only with `:ro`, or remove it",
        ));
    }
    Ok(Some(Original::Path(source)))
}

/// Refuses write access to the volumes of a container that is not part of the project.
fn refuse_foreign_volumes(service: &str, container: &Json) -> anyhow::Result<()> {
    for source in items(&container["volumes_from"]).filter_map(Json::as_str) {
        ensure!(
            !source.starts_with("container:") || source.ends_with(":ro"),
            Diagnostic::new(
                format!("the service `{service}` may write to the volumes of `{source}`"),
                "add `:ro` in `volumes_from`, or mount them as `external` volumes, which a run copies",
            )
        );
    }
    Ok(())
}

fn external_name<'m>(model: &'m Json, key: &str) -> Option<&'m str> {
    let volume = &model["volumes"][key];
    volume["name"].as_str().filter(|_| volume["external"] == true)
}

/// Returns a bind mount's source without symbolic links, since a link may lead out of a copy.
fn bind_source(mount: &Json) -> Option<PathBuf> {
    let source = mount["source"].as_str().filter(|_| mount["type"] == "bind")?;
    let source = PathBuf::from(source.replace("$$", "$"));

    // The end of the path may not exist yet.
    source.ancestors().find_map(|ancestor| {
        let rest = source.strip_prefix(ancestor).ok()?;
        Some(ancestor.canonicalize().ok()?.iter().chain(rest).collect())
    })
}

/// Returns whether a path is known not to exist. The engine can read directories that we can't.
pub(super) fn is_missing(path: &Path) -> bool {
    path.try_exists().is_ok_and(|exists| !exists)
}

/// Returns whether a path is a socket, a pipe or a character device, none of which holds data.
fn is_channel(path: &Path) -> bool {
    let kind = path.metadata().map(|file| file.file_type());
    kind.is_ok_and(|kind| kind.is_socket() || kind.is_fifo() || kind.is_char_device())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn nested_mounts_share_one_copy_and_a_link_does_not_lead_out_of_it() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        for name in ["data/n1", "config", "elsewhere"] {
            std::fs::create_dir_all(root.join(name)).unwrap();
        }
        std::os::unix::fs::symlink(root.join("elsewhere"), root.join("data/link")).unwrap();
        let bind = |name: &str, read_only: bool| json!({ "type": "bind", "source": root.join(name), "read_only": read_only });
        let mut model = json!({ "services": {
            "a": { "volumes": [bind("data", false), bind("config", true), bind("/dev/null", false)] },
            "b": { "volumes": [bind("data/n1", true), bind("data/link", false), bind("new", true)] },
        } });

        let found = originals(&model).unwrap();
        assert_eq!(found, ["data", "elsewhere", "new"].map(|name| Original::Path(root.join(name))));

        for (number, original) in found.iter().enumerate() {
            redirect(&mut model, original, &format!("/copy-{number}"));
        }
        let sources = |service| {
            Json::from_iter(
                items(&model["services"][service]["volumes"]).map(|mount| mount["source"].clone()),
            )
        };
        assert_eq!(sources("a"), json!(["/copy-0", root.join("config"), "/dev/null"]));
        assert_eq!(sources("b"), json!(["/copy-0/n1", "/copy-1", "/copy-2"]));
    }

    #[test]
    fn an_external_volume_is_copied_if_any_container_may_write_to_it() {
        let mount = |key: &str, read_only: bool| json!({ "type": "volume", "source": key, "read_only": read_only });
        let mut model = json!({
            "services": { "a": {
                "volumes": [mount("data", true), mount("keys", true), mount("own", false)],
                "pre_start": [{ "volumes": [mount("data", false)] }],
            } },
            "volumes": {
                "data": { "name": "precious", "external": true },
                "keys": { "name": "keys", "external": true },
                "own": {},
            },
        });

        let found = originals(&model).unwrap();
        assert_eq!(found, [Original::Volume("precious".into())]);

        redirect(&mut model, &found[0], "copy");
        assert_eq!(
            ["data", "keys"].map(|key| external_name(&model, key)),
            [Some("copy"), Some("keys")]
        );
    }

    #[test]
    fn write_access_to_what_cannot_be_copied_is_refused() {
        for service in [
            json!({ "volumes": [{ "type": "bind", "source": "/sys/fs" }] }),
            json!({ "volumes_from": ["container:production"] }),
        ] {
            let error =
                originals(&json!({ "services": { "a": service } })).unwrap_err().to_string();
            assert!(error.contains("`a` may write to") && error.contains("`:ro`"), "{error}");
        }
    }
}
