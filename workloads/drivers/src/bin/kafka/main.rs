//! A driver for Kafka. Each log is a partition in a single topic: `p002` is partition 2.
//!
//! Kafka's client libraries open their own connections and retry in the background, so we use a
//! library that only encodes requests. Like a real client, we ask our own broker who leads each
//! partition, and keep sending to those leaders until one returns an error. For example, a client
//! on n1 that sends to `p002` may learn from n1 that broker 3 is the leader, and then connects to
//! n3 through the client's own proxy.
//!
//! With `--retries true`, we retry a send whose outcome is unknown, as Kafka's producer does. That
//! is the behavior under test. We never retry anything else.

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::error::{ParseResponseErrorCode, ResponseError};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{
    BrokerId, CreateTopicsRequest, ElectLeadersRequest, FetchRequest, InitProducerIdRequest,
    ListOffsetsRequest, MetadataRequest, ProduceRequest, RequestHeader, ResponseHeader, TopicName,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use kafka_protocol::records::{
    Compression, NO_PARTITION_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, Record,
    RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};
use serde_json::{Value as Json, json};
use splitbrain_drivers::{OpError, Operation, Route, Store, integer, serve, usage};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const USAGE: &str = "splitbrain-kafka --brokers ID,ID,... --partitions N --acks all|1 \
    --retries true|false --idempotence true|false [TOPIC-SETTING=VALUE]...";

/// The producer's defaults for `retry.backoff.ms` and `request.timeout.ms`.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
const REQUEST_TIMEOUT_MS: i32 = 30_000;

/// The pause before each status request. Twenty status requests per second would put more load on a
/// broker than the workload does.
const STATUS_PAUSE: Duration = Duration::from_millis(75);

/// The last Fetch version that only the leader serves. From version 11 on, followers serve
/// consumers too, and they can lag.
const FETCH_FROM_LEADER: i16 = 10;

/// The replica ID for consumers. Only the leader responds to their offset requests, and its latest
/// offset is the high watermark.
const CONSUMER: BrokerId = BrokerId(-1);
/// The replica ID for debugging tools. Any replica responds to their offset requests, and its
/// latest offset is its log end.
const DEBUGGER: BrokerId = BrokerId(-2);

struct Kafka {
    /// Broker IDs; node `n2` has ID 2.
    brokers: Vec<BrokerId>,
    partitions: i32,
    /// The protocol's `acks` field, where -1 means all in-sync replicas.
    acks: i16,
    retries: bool,
    idempotence: bool,
    topic_settings: Vec<CreatableTopicConfig>,
}

/// A combined producer and consumer. It's replaced after any operation with an unknown outcome.
struct Client {
    /// The broker that we ask for metadata.
    bootstrap: Broker,
    /// Connections to partition leaders.
    brokers: HashMap<BrokerId, Broker>,
    /// The known leaders, by partition. We clear this after every error.
    leaders: HashMap<i32, BrokerId>,
    producer: Option<Producer>,
    /// The bootstrap broker's role by partition and epoch, cached for status requests.
    replicas: HashMap<(i32, i32), Role>,
}

enum Role {
    Leader { high_watermark: Option<i64> },
    Follower,
}

/// Where a replica's log ends, along with its partition and epoch. This is a broker's response to
/// [`DEBUGGER`].
type LogEnd = ListOffsetsPartitionResponse;

/// Why one attempt to send a message failed.
struct SendFailure {
    error: OpError,
    /// Whether a retry could succeed.
    is_retriable: bool,
}

impl SendFailure {
    fn retriable(error: OpError) -> SendFailure {
        SendFailure { error, is_retriable: true }
    }
}

/// An idempotent producer's state, which lets brokers recognize a retried message (KIP-98).
struct Producer {
    id: i64,
    epoch: i16,
    /// The next sequence number for each partition.
    sequences: HashMap<i32, i32>,
}

/// A broker connection, opened on demand and reopened after an error.
struct Broker {
    address: String,
    stream: Option<TcpStream>,
}

impl Store for Kafka {
    type Connection = Client;

    async fn connect(&self, node: &str) -> Result<Client, OpError> {
        let bootstrap = Broker { address: node.to_string(), stream: Some(connect(node).await?) };
        Ok(Client {
            bootstrap,
            brokers: HashMap::new(),
            leaders: HashMap::new(),
            producer: None,
            replicas: HashMap::new(),
        })
    }

    async fn execute(&self, client: &mut Client, operation: Operation) -> Result<Json, OpError> {
        match operation {
            Operation::Status {} => self.status(client).await,
            Operation::Prepare {} => self.prepare(client).await,
            Operation::Owner { key } => Ok(json!({ "group": name(self.partition(&key)?) })),
            _ => Err(OpError::Failed("Kafka has only logs; use the workload `log`".to_string())),
        }
    }

    async fn execute_routed(
        &self,
        client: &mut Client,
        operation: Operation,
        route: &mut Route,
    ) -> Result<Json, OpError> {
        match operation {
            Operation::Send { log, value } => {
                self.send(client, route, self.partition(&log)?, value).await
            }
            Operation::Poll { log, from, is_final } => {
                let polled = self.poll(client, route, self.partition(&log)?, from, is_final).await;
                polled.inspect_err(|_| client.leaders.clear()).map_err(without_effect)
            }
            other => self.execute(client, other).await,
        }
    }
}

impl Kafka {
    fn partition(&self, log: &str) -> Result<i32, OpError> {
        let number = log.strip_prefix('p').and_then(|number| number.parse().ok());
        number.filter(|number| (0..self.partitions).contains(number)).ok_or_else(|| {
            OpError::Failed(format!("{log} has no partition; raise the setting `partitions`"))
        })
    }

    /// Creates the topic, and succeeds once every broker has served a send and a poll. This warms
    /// up the JVMs, whose first requests are slow. The warm-up uses extra partitions, one per
    /// broker.
    async fn prepare(&self, client: &mut Client) -> Result<Json, OpError> {
        let additional = self.partitions..self.partitions + self.brokers.len() as i32;

        // Wait for all brokers, since one that's still fenced would start outside the in-sync
        // replica set.
        let request = MetadataRequest::default().with_topics(Some(Vec::new()));
        let registered = client.bootstrap.call(12, &request).await?.brokers;
        if registered.len() < self.brokers.len() {
            return Err(OpError::Failed("not all brokers have registered".to_string()));
        }
        self.create_topic(&mut client.bootstrap, additional.end).await?;

        // On a busy machine, a broker can be fenced during startup and lose its partitions, so we
        // ask for an election to hand them back.
        let request = ElectLeadersRequest::default().with_topic_partitions(None);
        client.bootstrap.call(2, &request).await?;

        for partition in additional {
            let leader_id = self.brokers[partition as usize % self.brokers.len()];
            let leader = registered.iter().find(|broker| broker.node_id == leader_id);
            let leader = leader.ok_or(ResponseError::BrokerNotAvailable)?;
            let address = format!("{}:{}", leader.host, leader.port);
            self.warm_up(address, partition).await?;
        }
        Ok(json!({}))
    }

    /// Creates the topic unless it exists. Every broker gets a replica of each partition.
    async fn create_topic(&self, broker: &mut Broker, partitions: i32) -> Result<(), OpError> {
        // A partition's first replica is its initial leader. Kafka would pick it at random, but
        // suites need to know it, so partition 0 starts on the first broker, partition 1 on the
        // second, and so on.
        let mut assignments = Vec::new();
        for partition in 0..partitions {
            let mut replicas = self.brokers.clone();
            replicas.rotate_left(partition as usize % self.brokers.len());
            let assignment = CreatableReplicaAssignment::default()
                .with_partition_index(partition)
                .with_broker_ids(replicas);
            assignments.push(assignment);
        }

        // With explicit assignments, Kafka requires -1 for the partition count and the replication
        // factor.
        let topic = CreatableTopic::default()
            .with_name(topic())
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments(assignments)
            .with_configs(self.topic_settings.clone());
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        let api_version = 7;
        let created = only(broker.call(api_version, &request).await?.topics)?;

        match created.error_code.err() {
            None | Some(ResponseError::TopicAlreadyExists) => Ok(()),
            Some(_) => {
                let why = created.error_message.unwrap_or_default();
                Err(OpError::Failed(format!("cannot create the topic: {why}")))
            }
        }
    }

    /// Sends one message to the partition leader at `address`, and polls once.
    async fn warm_up(&self, address: String, partition: i32) -> Result<(), OpError> {
        let mut leader = Broker { address, stream: None };
        let producer = leader.new_producer().await?;

        let batch = batch(Some(&producer), partition, 0);
        check(leader.produce(self.acks, partition, batch).await?.error_code)?;
        leader.fetch(partition, 0).await?;
        Ok(())
    }

    /// Returns the broker's own view of each replica that it hosts.
    async fn status(&self, client: &mut Client) -> Result<Json, OpError> {
        tokio::time::sleep(STATUS_PAUSE).await;
        let mut ends = client.bootstrap.latest_offsets(DEBUGGER, 0..self.partitions).await?;
        ends.retain(|end| end.error_code == 0);

        let unknown: Vec<&LogEnd> = ends.iter().filter(|end| !client.knows_role(end)).collect();
        if !unknown.is_empty() {
            client.update_roles(&unknown).await?;
        }

        let replicas: Vec<Json> =
            ends.iter().filter_map(|end| client.replica_status(end)).collect();
        Ok(json!({ "partitions": replicas }))
    }

    /// Sends one message to a partition, and returns its offset. With `retries`, we resend the same
    /// batch after a retriable error, unless the first attempt definitely failed.
    async fn send(
        &self,
        client: &mut Client,
        route: &mut Route,
        partition: i32,
        value: i64,
    ) -> Result<Json, OpError> {
        // Brokers recognize a retried batch by its producer ID and sequence number. If we can't get
        // an ID, the message was never sent, so `without_effect` makes that error definite.
        if self.idempotence && client.producer.is_none() {
            client.producer = Some(client.bootstrap.new_producer().await.map_err(without_effect)?);
        }
        let batch = batch(client.producer.as_ref(), partition, value);

        // The operation's timeout ends this loop, like the producer's `delivery.timeout.ms`.
        let mut is_first_attempt = true;
        let offset = loop {
            let failure = match self.try_send(client, route, partition, batch.clone()).await {
                Ok(offset) => break offset,
                Err(failure) => failure,
            };
            // The leader may have changed, so the next attempt looks it up again.
            client.leaders.clear();

            // `Failed` means that this attempt had no effect. That only settles the whole send on
            // the first attempt; later on, an earlier attempt may have taken effect. We never
            // return a later `Failed`, because `try_send` marks them all as retriable.
            let is_definite = is_first_attempt && matches!(failure.error, OpError::Failed(_));
            let may_retry = self.retries && failure.is_retriable;
            if is_definite || !may_retry {
                return Err(failure.error);
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
            is_first_attempt = false;
        };

        // Only a successful send uses up a sequence number. After an unknown outcome, the caller
        // discards the whole `client`, and its replacement gets a new producer ID.
        if let Some(producer) = &mut client.producer {
            *producer.sequences.entry(partition).or_default() += 1;
        }
        Ok(json!({ "offset": offset }))
    }

    /// Makes one attempt to send a batch to the partition's leader, and returns the batch's offset.
    async fn try_send(
        &self,
        client: &mut Client,
        route: &mut Route,
        partition: i32,
        batch: Bytes,
    ) -> Result<i64, SendFailure> {
        let leader = client.leader(route, partition).await.map_err(without_effect);
        let leader = leader.map_err(SendFailure::retriable)?;
        let answer =
            leader.produce(self.acks, partition, batch).await.map_err(SendFailure::retriable)?;

        match answer.error_code.err() {
            None => Ok(answer.base_offset),
            Some(error @ ResponseError::NotEnoughReplicas) => {
                Err(SendFailure::retriable(OpError::Failed(error.to_string())))
            }
            // Even NOT_LEADER_OR_FOLLOWER can come after the message was appended.
            Some(error) => Err(SendFailure {
                error: OpError::Unknown(error.to_string()),
                is_retriable: error.is_retriable(),
            }),
        }
    }

    async fn poll(
        &self,
        client: &mut Client,
        route: &mut Route,
        partition: i32,
        from: u64,
        is_final: bool,
    ) -> Result<Json, OpError> {
        let leader = client.leader(route, partition).await?;
        let messages = leader.fetch(partition, from).await?;

        // Consumers get nothing above the high watermark, which can lag behind acknowledged messages.
        if is_final && messages.is_empty() {
            let end = only(leader.latest_offsets(DEBUGGER, [partition]).await?)?;
            check(end.error_code)?;
            if end.offset != from as i64 {
                return Err(OpError::Failed("the high watermark lags".to_string()));
            }
        }
        Ok(json!({ "messages": messages }))
    }
}

impl Client {
    /// Returns the connection to the broker that this client believes leads the partition.
    async fn leader(&mut self, route: &mut Route, partition: i32) -> Result<&mut Broker, OpError> {
        if !self.leaders.contains_key(&partition) {
            let topic = MetadataRequestTopic::default().with_name(Some(topic()));
            let request = MetadataRequest::default()
                .with_topics(Some(vec![topic]))
                .with_allow_auto_topic_creation(false);
            let partitions = only(self.bootstrap.call(12, &request).await?.topics)?.partitions;
            let led = partitions.iter().filter(|metadata| metadata.leader_id.0 >= 0);
            self.leaders =
                led.map(|metadata| (metadata.partition_index, metadata.leader_id)).collect();
        }

        let leader = self.leaders.get(&partition).ok_or(ResponseError::LeaderNotAvailable)?;
        let address =
            route.visit(&format!("n{}", leader.0)).ok_or(ResponseError::BrokerNotAvailable)?;
        Ok(self.brokers.entry(*leader).or_insert(Broker { address, stream: None }))
    }

    /// Whether our cached role for a replica is still up to date. A role only changes with the
    /// epoch, and a high watermark that has reached the log end can't move any further.
    fn knows_role(&self, end: &LogEnd) -> bool {
        match self.replicas.get(&(end.partition_index, end.leader_epoch)) {
            Some(Role::Leader { high_watermark }) => *high_watermark == Some(end.offset),
            Some(Role::Follower) => true,
            None => false,
        }
    }

    /// Finds out which replicas are leaders by requesting their offsets as a consumer, since only a
    /// leader responds with one.
    async fn update_roles(&mut self, ends: &[&LogEnd]) -> Result<(), OpError> {
        let partitions: Vec<i32> = ends.iter().map(|end| end.partition_index).collect();
        let answers = self.bootstrap.latest_offsets(CONSUMER, partitions).await?;

        for answer in answers {
            let end = ends.iter().find(|end| end.partition_index == answer.partition_index);
            let Some(end) = end else { continue };

            let role = match answer.error_code.err() {
                None if answer.leader_epoch == end.leader_epoch => {
                    Role::Leader { high_watermark: Some(answer.offset) }
                }
                // A new leader hides its high watermark until the watermark reaches the leader's
                // own epoch (KIP-207).
                Some(ResponseError::OffsetNotAvailable) => Role::Leader { high_watermark: None },
                Some(ResponseError::NotLeaderOrFollower) => Role::Follower,
                _ => return Err(OpError::Failed("the epoch is changing".to_string())),
            };
            self.replicas.insert((end.partition_index, end.leader_epoch), role);
        }
        Ok(())
    }

    /// Returns a replica's status, or `None` if we don't know its role.
    fn replica_status(&self, end: &LogEnd) -> Option<Json> {
        let known = self.replicas.get(&(end.partition_index, end.leader_epoch))?;
        let (role, high_watermark) = match known {
            Role::Leader { high_watermark } => ("leader", *high_watermark),
            // We can't see a follower's high watermark, so report a lower bound. Otherwise, a log
            // tail that's about to be truncated would count as committed.
            Role::Follower => ("follower", Some(0)),
        };

        Some(json!({
            "name": name(end.partition_index),
            "role": role,
            "leader_epoch": end.leader_epoch,
            "log_end_offset": end.offset,
            "high_watermark": high_watermark,
        }))
    }
}

impl Broker {
    /// Sends a request using the given API version, and waits for the response.
    async fn call<R: Request>(
        &mut self,
        version: i16,
        request: &R,
    ) -> Result<R::Response, OpError> {
        // We only put the stream back after a complete response, so any error closes it.
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => connect(&self.address).await?,
        };

        let frame = encode_request(version, request);
        stream.write_all(&frame).await?;
        let mut received = vec![0; stream.read_u32().await? as usize];
        stream.read_exact(&mut received).await?;
        self.stream = Some(stream);

        let mut response = Bytes::from(received);
        ResponseHeader::decode(&mut response, R::Response::header_version(version))
            .and_then(|_| R::Response::decode(&mut response, version))
            .map_err(|error| OpError::Unknown(format!("cannot decode the response: {error}")))
    }

    async fn produce(
        &mut self,
        acks: i16,
        partition: i32,
        batch: Bytes,
    ) -> Result<PartitionProduceResponse, OpError> {
        let data = PartitionProduceData::default().with_index(partition).with_records(Some(batch));
        let data = TopicProduceData::default().with_name(topic()).with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_acks(acks)
            .with_timeout_ms(REQUEST_TIMEOUT_MS)
            .with_topic_data(vec![data]);
        only(only(self.call(9, &request).await?.responses)?.partition_responses)
    }

    async fn fetch(&mut self, partition: i32, from: u64) -> Result<Vec<Json>, OpError> {
        let wanted = FetchPartition::default()
            .with_partition(partition)
            .with_fetch_offset(from as i64)
            .with_partition_max_bytes(64 * 1024);
        let wanted = FetchTopic::default().with_topic(topic()).with_partitions(vec![wanted]);
        let request = FetchRequest::default().with_topics(vec![wanted]);
        let answer =
            only(only(self.call(FETCH_FROM_LEADER, &request).await?.responses)?.partitions)?;
        check(answer.error_code)?;
        messages(answer.records.unwrap_or_default())
    }

    async fn latest_offsets(
        &mut self,
        asker: BrokerId,
        partitions: impl IntoIterator<Item = i32>,
    ) -> Result<Vec<ListOffsetsPartitionResponse>, OpError> {
        const LATEST: i64 = -1;
        let latest = |partition| {
            ListOffsetsPartition::default().with_partition_index(partition).with_timestamp(LATEST)
        };
        let partitions = partitions.into_iter().map(latest).collect();
        let topic = ListOffsetsTopic::default().with_name(topic()).with_partitions(partitions);
        let request = ListOffsetsRequest::default().with_replica_id(asker).with_topics(vec![topic]);
        Ok(only(self.call(7, &request).await?.topics)?.partitions)
    }

    async fn new_producer(&mut self) -> Result<Producer, OpError> {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        let answer = self.call(4, &request).await?;
        check(answer.error_code)?;
        Ok(Producer {
            id: answer.producer_id.0,
            epoch: answer.producer_epoch,
            sequences: HashMap::new(),
        })
    }
}

/// Encodes a request as a frame: a 4-byte length prefix, the header, and the body.
fn encode_request<R: Request>(version: i16, request: &R) -> BytesMut {
    let header =
        RequestHeader::default().with_request_api_key(R::KEY).with_request_api_version(version);
    let mut frame = BytesMut::new();
    frame.put_u32(0);
    header.encode(&mut frame, R::header_version(version)).expect("the header is valid");
    request.encode(&mut frame, version).expect("this version has all fields that are set");

    let length = frame.len() as u32 - 4;
    frame[..4].copy_from_slice(&length.to_be_bytes());
    frame
}

async fn connect(address: &str) -> Result<TcpStream, OpError> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

fn topic() -> TopicName {
    TopicName(StrBytes::from_static_str("splitbrain"))
}

fn name(partition: i32) -> String {
    format!("p{partition:03}")
}

/// Encodes a batch with a single message.
fn batch(producer: Option<&Producer>, partition: i32, value: i64) -> Bytes {
    let sequence = |producer: &Producer| producer.sequences.get(&partition).copied().unwrap_or(0);
    let now = SystemTime::UNIX_EPOCH.elapsed().expect("it is after 1970");

    let record = Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: NO_PARTITION_LEADER_EPOCH,
        producer_id: producer.map_or(NO_PRODUCER_ID, |producer| producer.id),
        producer_epoch: producer.map_or(NO_PRODUCER_EPOCH, |producer| producer.epoch),
        sequence: producer.map_or(NO_SEQUENCE, sequence),
        timestamp_type: TimestampType::Creation,
        timestamp: now.as_millis() as i64,
        offset: 0,
        key: None,
        value: Some(value.to_string().into()),
        headers: Default::default(),
    };

    let mut bytes = BytesMut::new();
    let options = RecordEncodeOptions { version: 2, compression: Compression::None };
    RecordBatchEncoder::encode(&mut bytes, [&record], &options).expect("the record is valid");
    bytes.freeze()
}

/// Decodes the batches in a fetch response. The broker may truncate the last batch at the size
/// limit.
fn messages(mut bytes: Bytes) -> Result<Vec<Json>, OpError> {
    let mut messages = Vec::new();
    while has_whole_batch(&bytes) {
        let batch = RecordBatchDecoder::decode(&mut bytes);
        for record in batch.map_err(|error| OpError::Malformed(error.to_string()))?.records {
            let value = integer(&record.value.unwrap_or_default())?;
            messages.push(json!({ "offset": record.offset, "value": value }));
        }
    }
    Ok(messages)
}

fn has_whole_batch(bytes: &[u8]) -> bool {
    // A batch starts with an 8-byte offset, followed by its remaining length in 4 bytes.
    match bytes {
        [_, _, _, _, _, _, _, _, a, b, c, d, rest @ ..] => {
            u32::from_be_bytes([*a, *b, *c, *d]) as usize <= rest.len()
        }
        _ => false,
    }
}

/// Returns the only response, for requests that name a single topic or partition.
fn only<T>(responses: Vec<T>) -> Result<T, OpError> {
    responses.into_iter().next().ok_or(OpError::Unknown("the response is empty".to_string()))
}

/// Turns an error code into a definite failure. Only use this for requests that change nothing.
fn check(code: i16) -> Result<(), OpError> {
    code.err().map_or(Ok(()), |error| Err(OpError::Failed(error.to_string())))
}

/// Turns an unknown outcome into a definite failure, for requests that can't change a log.
fn without_effect(error: OpError) -> OpError {
    match error {
        OpError::Unknown(why) => OpError::Failed(why),
        other => other,
    }
}

/// Parses a `NAME=VALUE` argument. Returns `None` for other arguments.
fn topic_setting(argument: &str) -> Option<CreatableTopicConfig> {
    let (name, value) = argument.split_once('=')?;
    let setting = CreatableTopicConfig::default()
        .with_name(name.to_string().into())
        .with_value(Some(value.to_string().into()));
    Some(setting)
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let option = |name: &str| match arguments.windows(2).find(|pair| pair[0] == name) {
        Some([_, value]) => value.as_str(),
        _ => usage(USAGE),
    };
    let number = |text: &str| text.parse().unwrap_or_else(|_| usage(USAGE));
    let flag = |name| option(name).parse().unwrap_or_else(|_| usage(USAGE));

    let acks = match option("--acks") {
        "all" => -1,
        "1" => 1,
        _ => usage(USAGE),
    };
    let retries: bool = flag("--retries");

    let store = Kafka {
        brokers: option("--brokers").split(',').map(|id| BrokerId(number(id))).collect(),
        partitions: number(option("--partitions")),
        acks,
        retries,
        // As in Kafka's own producer, idempotence requires both `--acks all` (-1) and retries.
        idempotence: flag("--idempotence") && acks == -1 && retries,
        topic_settings: arguments.iter().filter_map(|argument| topic_setting(argument)).collect(),
    };
    serve(store).await;
}
