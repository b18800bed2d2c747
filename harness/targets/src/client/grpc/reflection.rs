//! Asks a server for its services, with the gRPC Server Reflection Protocol.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use prost_reflect::DescriptorPool;
use prost_reflect::prost_types::FileDescriptorProto;
use splitbrain_history::operation::{Outcome, Reason};

use super::Schema;
use crate::client::advice::mistake;
use crate::description::Response;

/// The protocol's versions. They have the same messages, and many servers have only the older one.
const VERSIONS: [&str; 2] = ["v1", "v1alpha"];

/// The most files that we ask for.
const FILES_MAX: usize = 1_000;

/// The fields that we use of `ServerReflectionRequest`. Only one may be set.
#[derive(Message)]
struct Question {
    #[prost(string, optional, tag = "3")]
    file_by_filename: Option<String>,
    #[prost(string, optional, tag = "4")]
    file_containing_symbol: Option<String>,
    #[prost(string, optional, tag = "7")]
    list_services: Option<String>,
}

/// The fields that we use of `ServerReflectionResponse`.
#[derive(Message)]
struct Reply {
    #[prost(message, optional, tag = "4")]
    files: Option<Files>,
    #[prost(message, optional, tag = "6")]
    services: Option<Services>,
}

#[derive(Message)]
struct Files {
    #[prost(message, repeated, tag = "1")]
    all: Vec<FileDescriptorProto>,
}

#[derive(Message)]
struct Services {
    #[prost(message, repeated, tag = "1")]
    all: Vec<Service>,
}

#[derive(Message)]
struct Service {
    #[prost(string, tag = "1")]
    name: String,
}

impl Schema {
    /// Fetches all services. `call` sends a message to a path, and returns the first message or the error.
    ///
    /// # Errors
    ///
    /// The outcome of the request that needed the schema, which we have not sent.
    pub(in crate::client) async fn reflect<F>(
        call: impl Fn(String, Vec<u8>) -> F,
    ) -> Result<Schema, Outcome>
    where
        F: Future<Output = Result<Result<Vec<u8>, Response>, Outcome>>,
    {
        for version in VERSIONS {
            let path = format!("/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo");
            let ask = |question: Question| {
                let sent = call(path.clone(), question.encode_to_vec());
                async { read(sent.await) }
            };

            let all = Question { list_services: Some("*".into()), ..Question::default() };
            if let Some(Reply { services: Some(services), .. }) = ask(all).await? {
                return fetch_files(services, ask).await;
            }
        }
        Err(mistake("the server does not offer reflection; name its .proto file in `proto`"))
    }
}

/// Decodes a reply. Returns `None` if the server lacks this version.
fn read(received: Result<Result<Vec<u8>, Response>, Outcome>) -> Result<Option<Reply>, Outcome> {
    let why = match received {
        Ok(Ok(bytes)) => return Reply::decode(&bytes[..]).map(Some).map_err(mistake),
        Ok(Err(error)) if error.find("/code") == "UNIMPLEMENTED" => return Ok(None),
        Ok(Err(error)) => error.excerpt(),
        Err(Outcome::Info(reason)) => reason.to_string(),
        Err(failure) => return Err(failure),
    };
    Err(Outcome::Fail(Reason::new(format!("no-reflection: {why}"))))
}

/// Fetches the files that define the services, and all that they import.
async fn fetch_files<F>(services: Services, ask: impl Fn(Question) -> F) -> Result<Schema, Outcome>
where
    F: Future<Output = Result<Option<Reply>, Outcome>>,
{
    let own = services.all.into_iter().filter(|it| !it.name.starts_with("grpc.reflection."));
    let mut questions: Vec<Question> = own
        .map(|it| Question { file_containing_symbol: Some(it.name), ..Question::default() })
        .collect();

    let mut files = BTreeMap::new();
    let mut imported = BTreeSet::new();
    while let Some(question) = questions.pop().filter(|_| imported.len() < FILES_MAX) {
        let reply = ask(question).await?.and_then(|reply| reply.files).unwrap_or_default();
        files.extend(reply.all.into_iter().map(|file| (file.name().to_string(), file)));

        for name in files.values().flat_map(|file| &file.dependency) {
            if !files.contains_key(name) && imported.insert(name.clone()) {
                questions
                    .push(Question { file_by_filename: Some(name.clone()), ..Question::default() });
            }
        }
    }

    // Servers often lack a file that only defines options, which we don't need.
    for name in imported {
        let empty = FileDescriptorProto { name: Some(name.clone()), ..Default::default() };
        files.entry(name).or_insert(empty);
    }

    let mut pool = DescriptorPool::new();
    pool.add_file_descriptor_protos(files.into_values()).map_err(|why| {
        mistake(format!(
            "the server's reflection is incomplete ({why}); name its .proto file in `proto`"
        ))
    })?;
    Ok(Schema(pool))
}

#[cfg(test)]
mod tests {
    use prost_reflect::prost_types::{
        DescriptorProto, MethodDescriptorProto, ServiceDescriptorProto,
    };

    use super::*;
    use crate::description::Protocol;

    /// A server with only the older version, whose service imports one file that it has and one that it lacks.
    #[expect(clippy::result_large_err, reason = "the transport returns this type")]
    fn serve(path: &str, question: Question) -> Result<Vec<u8>, Response> {
        if !path.contains("v1alpha") {
            return Err(Response::error(Protocol::Grpc, "UNIMPLEMENTED", "unknown service"));
        }

        let named = |name: &str| Some(name.to_string());
        let mut file = FileDescriptorProto { package: named("kv"), ..Default::default() };
        if question.file_containing_symbol == named("kv.KV") {
            let (input_type, output_type) = (named(".kv.Key"), named(".kv.Key"));
            let get = MethodDescriptorProto {
                name: named("Get"),
                input_type,
                output_type,
                ..Default::default()
            };
            file.name = named("kv.proto");
            file.dependency = vec!["key.proto".into(), "options.proto".into()];
            file.service = vec![ServiceDescriptorProto {
                name: named("KV"),
                method: vec![get],
                options: None,
            }];
        } else if question.file_by_filename == named("key.proto") {
            file.name = named("key.proto");
            file.message_type = vec![DescriptorProto { name: named("Key"), ..Default::default() }];
        }

        let services = Services { all: vec![Service { name: "kv.KV".into() }] };
        let files = file.name.is_some().then(|| Files { all: vec![file] });
        Ok(Reply { files, services: question.list_services.map(|_| services) }.encode_to_vec())
    }

    #[tokio::test]
    async fn services_are_fetched_with_the_imports_that_the_server_has() {
        let call = |path: String, question: Vec<u8>| async move {
            Ok(serve(&path, Question::decode(&question[..]).unwrap()))
        };

        let schema = Schema::reflect(call).await.ok().unwrap();
        assert_eq!(schema.method("KV/Get").unwrap().input().full_name(), "kv.Key");
    }

    #[tokio::test]
    async fn a_server_without_reflection_needs_proto() {
        let call = |_, _| async { Ok(serve("", Question::default())) };

        let Err(Outcome::Fail(reason)) = Schema::reflect(call).await else { panic!("it has none") };
        assert!(reason.0.contains("`proto`"), "{reason}");
    }
}
