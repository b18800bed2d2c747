//! Generates EDN histories by simulating a correct store with busy
//! clients.
//!
//! Every operation takes effect between its invocation and its completion. Some writes get no
//! response, and half of those never take effect. To benchmark a failing check, we can corrupt one
//! read, which makes the history invalid.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::fmt::Write as _;
use std::io::{self, Write};

use clap::{Args, ValueEnum};
use rand::{RngExt, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

/// What kind of history to generate.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct Parameters {
    kind: Kind,
    #[arg(long)]
    ops: u64,
    #[arg(long, default_value_t = 10)]
    clients: u64,
    /// The percentage of writes that get no response.
    #[arg(long, default_value_t = 0.0)]
    unanswered: f64,
    /// The random seed. It also changes the key names.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Corrupt one read in the history's last tenth.
    #[arg(long)]
    altered: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Kind {
    /// One register; each value is written once.
    Register,
    /// One register with five possible values, and compare-and-set operations.
    Cas,
    /// Transfers between eight accounts.
    Bank,
    /// Transactions that append to lists and read them.
    Append,
    /// Transactions that write registers and read them.
    Wr,
    /// One counter, incremented by one at a time.
    Counter,
}

/// How many writes a transaction key gets before we replace it with a new key.
const WRITES_OF_KEY: i64 = 32;
/// How many keys transactions use at a time.
const KEYS: usize = 10;
const ACCOUNTS: usize = 8;

#[derive(Clone, Copy)]
enum Ask {
    Read,
    Write(i64),
    Cas(i64, i64),
    Add,
    Transfer(usize, usize, i64),
}

/// A transaction step: a key, and the value to write, or `None` for a read.
type Step = (u64, Option<i64>);

/// An operation in progress.
struct Open {
    process: u64,
    function: &'static str,
    ask: Ask,
    steps: Vec<Step>,
    /// The completion event's type and value.
    answer: Option<(&'static str, String)>,
    is_answered: bool,
}

/// The simulated store's state.
#[derive(Default)]
struct Store {
    value: Option<i64>,
    total: i64,
    balances: [i64; ACCOUNTS],
    lists: BTreeMap<u64, Vec<i64>>,
}

struct Writer<W> {
    parameters: Parameters,
    random: Xoshiro256PlusPlus,
    store: Store,
    /// The keys that transactions currently use, each with its write count.
    keys: Vec<(u64, i64)>,
    next: i64,
    is_due: bool,
    index: u64,
    out: W,
}

/// Generates a history and writes it to `out`.
pub(crate) fn write(parameters: Parameters, out: impl Write) -> io::Result<()> {
    let mut writer = Writer {
        parameters,
        random: Xoshiro256PlusPlus::seed_from_u64(parameters.seed),
        store: Store { balances: [10; ACCOUNTS], ..Store::default() },
        keys: (0..KEYS as u64).map(|key| (key, 0)).collect(),
        next: 0,
        is_due: false,
        index: 0,
        out,
    };
    // Each entry is (time, client, phase). Phase 0 invokes an operation, 1 applies it, and 2
    // completes it.
    let mut queue: BinaryHeap<Reverse<(u64, u64, u8)>> = BinaryHeap::new();
    queue.extend((0..parameters.clients).map(|client| Reverse((client * 997, client, 0))));
    let mut processes: Vec<u64> = (0..parameters.clients).collect();
    let mut open: Vec<Option<Open>> = (0..parameters.clients).map(|_| None).collect();
    let mut begun = 0;
    while let Some(Reverse((time, client, phase))) = queue.pop() {
        let at = client as usize;
        match (phase, &mut open[at]) {
            (0, _) if begun == parameters.ops => continue,
            (0, slot) => {
                begun += 1;
                writer.is_due |= parameters.altered && begun == parameters.ops / 10 * 9;
                *slot = Some(writer.invoke(processes[at], time)?);
            }
            (1, Some(open)) => writer.effect(open),
            (_, slot) => {
                let Some(done) = slot.take() else { continue };
                writer.complete(&done, time)?;
                // Without a response, the old process waits forever, so the client continues as a
                // new process.
                processes[at] += if done.is_answered { 0 } else { parameters.clients };
            }
        }
        let pause = writer.random.random_range(1..if phase == 2 { 200_000 } else { 2_000_000 });
        queue.push(Reverse((time + pause, client, (phase + 1) % 3)));
    }
    writer.out.flush()
}

impl<W: Write> Writer<W> {
    fn below(&mut self, limit: usize) -> usize {
        self.random.random_range(0..limit)
    }

    fn invoke(&mut self, process: u64, time: u64) -> io::Result<Open> {
        let (is_read, is_write) = (self.below(2) == 0, self.below(2) == 0);
        let mut steps = Vec::new();
        let (function, ask) = match self.parameters.kind {
            Kind::Append | Kind::Wr => {
                for _ in 0..=self.below(4) {
                    let at = self.below(KEYS);
                    let (key, writes) = &mut self.keys[at];
                    let key = *key;
                    let is_write = self.random.random_range(0..2) == 0;
                    *writes += i64::from(is_write);
                    steps.push((key, is_write.then_some(*writes)));
                    if *writes == WRITES_OF_KEY {
                        let newest = self.keys.iter().map(|(key, _)| *key).max().unwrap_or(0);
                        self.keys[at] = (newest + 1, 0);
                    }
                }
                ("txn", Ask::Read)
            }
            _ if is_read => ("read", Ask::Read),
            Kind::Register => {
                self.next += 1;
                ("write", Ask::Write(self.next))
            }
            Kind::Cas if is_write => ("write", Ask::Write(self.below(5) as i64)),
            Kind::Cas => ("cas", Ask::Cas(self.below(5) as i64, self.below(5) as i64)),
            Kind::Counter => ("add", Ask::Add),
            Kind::Bank => {
                let from = self.below(ACCOUNTS);
                let to = (from + 1 + self.below(ACCOUNTS - 1)) % ACCOUNTS;
                ("transfer", Ask::Transfer(from, to, 1 + self.below(5) as i64))
            }
        };
        let writes_key = steps.iter().any(|(_, value): &Step| value.is_some());
        let writes = function != "read" && (steps.is_empty() || writes_key);
        let is_answered =
            !writes || self.random.random::<f64>() * 100.0 >= self.parameters.unanswered;
        let open = Open { process, function, ask, steps, answer: None, is_answered };
        let asked = self.asked(&open);
        self.event("invoke", &open, &asked, time)?;
        Ok(open)
    }

    /// Formats an invocation's `:value`.
    fn asked(&self, open: &Open) -> String {
        match open.ask {
            _ if open.function == "txn" => self.steps(&open.steps, |_, _| "nil".to_string()),
            Ask::Read => "nil".to_string(),
            Ask::Write(value) => value.to_string(),
            Ask::Cas(from, to) => format!("[{from} {to}]"),
            Ask::Add => "1".to_string(),
            Ask::Transfer(from, to, amount) => {
                format!("{{:from {from}, :to {to}, :amount {amount}}}")
            }
        }
    }

    /// Formats a transaction's steps. `seen` supplies each read's result.
    fn steps(&self, steps: &[Step], mut seen: impl FnMut(usize, u64) -> String) -> String {
        let name = if self.parameters.kind == Kind::Wr { "w" } else { "append" };
        let mut text = String::from("[");
        for (index, (key, value)) in steps.iter().enumerate() {
            let space = if index == 0 { "" } else { " " };
            // Permute the key names, so that they sort differently for each seed.
            let shown = key ^ (self.parameters.seed & 0xff);
            let _ = match value {
                Some(value) => write!(text, "{space}[:{name} {shown} {value}]"),
                None => write!(text, "{space}[:r {shown} {}]", seen(index, *key)),
            };
        }
        text + "]"
    }

    fn effect(&mut self, open: &mut Open) {
        // Half of the operations without a response never take effect.
        if !open.is_answered && self.below(2) == 0 {
            return;
        }
        let is_read = open.function == "read" || open.steps.iter().any(|step| step.1.is_none());
        let is_due = is_read && open.is_answered && self.is_due;
        let is_altered = is_due && open.function != "txn";
        self.is_due &= !is_altered;
        let asked = self.asked(open);
        let store = &mut self.store;
        let answer = match (self.parameters.kind, open.ask) {
            (Kind::Append | Kind::Wr, _) => {
                let mut seen = Vec::new();
                for (key, value) in &open.steps {
                    let list = store.lists.entry(*key).or_default();
                    list.extend(*value);
                    seen.push(list.clone());
                }
                // Return only the first value, which is long out of date.
                let mut reads =
                    open.steps.iter().zip(&mut seen).filter(|(step, _)| step.1.is_none());
                let old = reads.find(|(_, seen)| is_due && seen.len() as i64 > WRITES_OF_KEY / 2);
                if let Some((_, seen)) = old {
                    seen.truncate(1);
                    self.is_due = false;
                }
                let is_list = self.parameters.kind == Kind::Append;
                self.steps(&open.steps, |index, _| match (&seen[index], seen[index].last()) {
                    (_, None) => "nil".to_string(),
                    (list, _) if is_list => format!("{list:?}").replace(',', ""),
                    (_, Some(last)) => last.to_string(),
                })
            }
            (Kind::Bank, Ask::Read) => {
                let mut seen = store.balances;
                seen[0] += i64::from(is_altered);
                let balances =
                    seen.iter().enumerate().map(|(at, balance)| format!("{at} {balance}"));
                format!("{{{}}}", balances.collect::<Vec<_>>().join(", "))
            }
            (Kind::Counter, Ask::Read) if is_altered => (store.total / 2).to_string(),
            (Kind::Counter, Ask::Read) => store.total.to_string(),
            // For `Register`, 1 was overwritten long ago. For `Cas`, 7 was never written.
            (Kind::Register, Ask::Read) if is_altered => "1".to_string(),
            (_, Ask::Read) if is_altered => "7".to_string(),
            (_, Ask::Read) => store.value.map_or("nil".to_string(), |value| value.to_string()),
            (_, Ask::Write(value)) => {
                store.value = Some(value);
                asked
            }
            (_, Ask::Cas(from, to)) => {
                if store.value != Some(from) {
                    open.answer = Some(("fail", asked));
                    return;
                }
                store.value = Some(to);
                asked
            }
            (_, Ask::Add) => {
                store.total += 1;
                asked
            }
            (_, Ask::Transfer(from, to, amount)) => {
                if store.balances[from] < amount {
                    open.answer = Some(("fail", asked));
                    return;
                }
                store.balances[from] -= amount;
                store.balances[to] += amount;
                asked
            }
        };
        open.answer = Some(("ok", answer));
    }

    fn complete(&mut self, open: &Open, time: u64) -> io::Result<()> {
        match &open.answer {
            Some((kind, value)) if open.is_answered => self.event(kind, open, value, time),
            _ => self.event("info", open, &self.asked(open), time),
        }
    }

    fn event(&mut self, kind: &str, open: &Open, value: &str, time: u64) -> io::Result<()> {
        let (function, process, index) = (open.function, open.process, self.index);
        self.index += 1;
        writeln!(
            self.out,
            "{{:type :{kind}, :f :{function}, :value {value}, :process {process}, :time {time}, \
             :index {index}}}"
        )
    }
}
