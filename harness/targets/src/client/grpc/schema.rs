//! A store's gRPC services.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail};
use miette::Diagnostic as _;
use prost_reflect::{DescriptorPool, MethodDescriptor};

/// The services and messages, from a `.proto` file or by reflection.
pub(crate) struct Schema(pub(super) DescriptorPool);

impl Schema {
    /// Compiles a `.proto` file. It may import files relative to its directory, or to any directory above.
    pub(crate) fn compile(file: &Path) -> anyhow::Result<Schema> {
        Ok(Schema(compiled(file)?.descriptor_pool()))
    }

    /// Finds a method by a name such as `KV/Range` or `etcdserverpb.KV/Range`.
    pub(super) fn method(&self, name: &str) -> anyhow::Result<MethodDescriptor> {
        let (service, method) = name.trim_start_matches('/').rsplit_once('/').unwrap_or_default();
        let services =
            self.0.services().filter(|it| [it.name(), it.full_name()].contains(&service));
        let mut found = services.filter_map(|it| it.methods().find(|it| it.name() == method));

        match (found.next(), found.next()) {
            (Some(only), None) => Ok(only),
            (Some(first), Some(_)) => bail!(
                "several services have `{name}`; add the package, as in `{}/{method}`",
                first.parent_service().full_name()
            ),
            (None, _) => bail!("there is no method `{name}`; the store has {}", self.methods()),
        }
    }

    fn methods(&self) -> String {
        let mut names = Vec::new();
        for service in self.0.services() {
            names.extend(service.methods().map(|it| format!("{}/{}", service.name(), it.name())));
        }
        if names.is_empty() { "no services".to_string() } else { names.join(", ") }
    }
}

/// Returns a `.proto` file and its imports. If it does not compile, opening the target says so.
pub fn proto_files(file: &Path) -> Vec<PathBuf> {
    let Ok(compiler) = compiled(file) else { return Vec::new() };
    compiler.files().filter_map(|file| file.path().map(Path::to_path_buf)).collect()
}

fn compiled(file: &Path) -> anyhow::Result<protox::Compiler> {
    let path = file.canonicalize().with_context(|| format!("cannot read {}", file.display()))?;
    let mut compiler = protox::Compiler::new(path.ancestors().skip(1))?;
    compiler.open_file(&path).map_err(|error| {
        let name = error.file().map_or(file.display().to_string(), String::from);
        let line = line_of(&error).map(|it| format!(":{it}")).unwrap_or_default();
        anyhow!("{name}{line}: {error}")
    })?;
    Ok(compiler)
}

fn line_of(error: &protox::Error) -> Option<usize> {
    let label = error.labels()?.next()?;
    Some(error.source_code()?.read_span(label.inner(), 0, 0).ok()?.line() + 1)
}
