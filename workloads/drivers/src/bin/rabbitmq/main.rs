//! A driver for a RabbitMQ queue. A write or an append publishes the message `KEY=VALUE` and waits
//! for the publisher confirm. A read drains the queue, and returns all values consumed so far, in
//! delivery order.
//!
//! For example, appending 1 and 2 to `k` publishes `k=1` and `k=2`. Reading `k` consumes both and
//! returns `[1, 2]`. So does a second read, because the driver remembers what it consumed.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use lapin::message::{Delivery, DeliveryResult};
use lapin::options::{
    BasicAckOptions, BasicConsumeOptions, BasicPublishOptions, ConfirmSelectOptions,
    QueueDeclareOptions,
};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel, Connection as Amqp, ConnectionProperties};
use serde_json::{Value as Json, json};
use splitbrain_drivers::{OpError, Operation, Store, integer, serve, usage};
use tokio::sync::{Mutex, mpsc};
use tokio::time::timeout;

const QUEUE: &str = "splitbrain";

/// How long we wait for further messages before we consider the queue drained. RabbitMQ takes a
/// moment to requeue a lost consumer's unacknowledged messages.
const QUIET: Duration = Duration::from_millis(300);

struct RabbitMq {
    /// `quorum` or `classic`.
    queue_type: String,
    /// 2 if messages survive a node restart, or 1 if they may be kept in memory only. A quorum
    /// queue writes both kinds to disk.
    delivery_mode: u8,
    /// All messages consumed so far. Locked while a consumer runs.
    received: Mutex<Vec<String>>,
    /// The number of reads so far.
    reads: AtomicU64,
}

struct Connection {
    channel: Channel,
    /// Closed when dropped.
    amqp: Amqp,
}

impl Store for RabbitMq {
    type Connection = Connection;

    async fn connect(&self, node: &str) -> Result<Connection, OpError> {
        let login =
            splitbrain_drivers::password().map(|password| format!("splitbrain:{password}@"));
        let address = format!("amqp://{}{node}/%2f", login.unwrap_or_default());
        let amqp = Amqp::connect(&address, ConnectionProperties::default()).await?;
        let channel = amqp.create_channel().await?;
        channel.confirm_select(ConfirmSelectOptions::default()).await?;
        Ok(Connection { channel, amqp })
    }

    async fn execute(
        &self,
        connection: &mut Connection,
        operation: Operation,
    ) -> Result<Json, OpError> {
        Ok(match operation {
            Operation::Write { key, value } | Operation::Append { key, value } => {
                self.publish(&connection.channel, &format!("{key}={value}")).await?;
                json!({})
            }
            Operation::List { prefix, .. } => {
                self.values(connection, |key| key.starts_with(&prefix)).await?
            }
            Operation::ReadList { key: list, .. } => {
                self.values(connection, |key| key == list).await?
            }
            Operation::Prepare {} => {
                self.declare_queue(&connection.channel).await?;
                json!({})
            }
            other => {
                return Err(OpError::unsupported(other));
            }
        })
    }
}

impl RabbitMq {
    async fn declare_queue(&self, channel: &Channel) -> Result<(), OpError> {
        let mut arguments = FieldTable::default();
        let queue_type = AMQPValue::LongString(self.queue_type.as_str().into());
        arguments.insert("x-queue-type".into(), queue_type);

        let options = QueueDeclareOptions { durable: true, ..Default::default() };
        channel.queue_declare(QUEUE.into(), options, arguments).await?;
        Ok(())
    }

    /// Drains the queue, and responds with the values from all messages whose key passes
    /// `is_wanted`.
    async fn values(
        &self,
        connection: &Connection,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<Json, OpError> {
        let mut received = self.received.lock().await;

        // The queue reports no messages while deliveries are in flight, so we read up to a marker.
        let marker = format!("end-marker={}", self.reads.fetch_add(1, Ordering::Relaxed));
        self.publish(&connection.channel, &marker).await?;
        consume(&connection.amqp, &marker, &mut received).await?;

        let mut values = Vec::new();
        for message in received.iter() {
            let damaged = || OpError::Malformed(message.clone());
            let (key, value) = message.split_once('=').ok_or_else(damaged)?;
            if is_wanted(key) {
                values.push(integer(value.as_bytes())?);
            }
        }
        Ok(json!({ "values": values }))
    }

    /// Publishes a message and waits for the confirm.
    async fn publish(&self, channel: &Channel, text: &str) -> Result<(), OpError> {
        // With `mandatory`, a message for a missing queue is returned before its confirm.
        let options = BasicPublishOptions { mandatory: true, ..Default::default() };
        let properties = BasicProperties::default().with_delivery_mode(self.delivery_mode);
        let confirm =
            channel.basic_publish("".into(), QUEUE.into(), options, text.as_bytes(), properties);
        let confirmation = confirm.await?.await?;

        if !confirmation.is_ack() {
            return Err(OpError::Unknown("the broker did not confirm it".to_string()));
        }
        match confirmation.take_message() {
            None => Ok(()),
            Some(_) => Err(OpError::Failed("there is no such queue".to_string())),
        }
    }
}

/// Drains the queue into `received`. Returns once `marker` has arrived, no message has been
/// delivered for `QUIET`, and the queue is empty.
async fn consume(amqp: &Amqp, marker: &str, received: &mut Vec<String>) -> Result<(), OpError> {
    let channel = amqp.create_channel().await?;
    let consumer = channel
        .basic_consume(
            QUEUE.into(),
            "".into(),
            BasicConsumeOptions::default(),
            FieldTable::default(),
        )
        .await?;

    // The library delivers to a callback. Forward to a channel, on which the loop can wait with a timeout.
    let (sender, mut deliveries) = mpsc::unbounded_channel();
    consumer.set_delegate(move |delivery: DeliveryResult| {
        sender.send(delivery).ok();
        async {}
    });

    loop {
        match timeout(QUIET, deliveries.recv()).await {
            // From the outside in: no timeout, the callback still exists, no error, and the
            // consumer wasn't cancelled.
            Ok(Some(Ok(Some(delivery)))) => {
                record_delivery(&delivery, received);
                delivery.ack(BasicAckOptions::default()).await?;
            }
            Ok(ended) => return Err(OpError::Unknown(format!("the consumer ended: {ended:?}"))),
            Err(_elapsed) => {
                let has_marker = received.iter().any(|message| message == marker);
                if has_marker && is_queue_empty(&channel).await? {
                    // 200 is AMQP's reply code for success.
                    channel.close(200, "done".into()).await?;
                    return Ok(());
                }
            }
        }
    }
}

fn record_delivery(delivery: &Delivery, received: &mut Vec<String>) {
    let message = String::from_utf8_lossy(&delivery.data).into_owned();
    // If the broker lost our acknowledgement, it may deliver the message again, but must flag it as
    // redelivered.
    let is_allowed_repetition = delivery.redelivered && received.contains(&message);
    if !is_allowed_repetition {
        received.push(message);
    }
}

async fn is_queue_empty(channel: &Channel) -> Result<bool, OpError> {
    let options = QueueDeclareOptions { passive: true, ..Default::default() };
    let queue = channel.queue_declare(QUEUE.into(), options, FieldTable::default()).await?;
    Ok(queue.message_count() == 0)
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let ["--queue", queue_type @ ("quorum" | "classic"), "--messages", messages] = args[..] else {
        usage("splitbrain-rabbitmq --queue quorum|classic --messages persistent|transient");
    };
    let delivery_mode = if messages == "persistent" { 2 } else { 1 };
    let queue_type = queue_type.to_string();
    serve(RabbitMq {
        queue_type,
        delivery_mode,
        received: Mutex::default(),
        reads: AtomicU64::new(0),
    })
    .await;
}
