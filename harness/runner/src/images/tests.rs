//! Property tests on short random recordings. The reference is a naive file system that only knows
//! what POSIX guarantees.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use splitbrain_disk::memory::Owner;
use splitbrain_disk::{Loss, SyncCall};
use splitbrain_file_layer::recording::{self, Change, Inode};
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Seed;
use splitbrain_record::Crash;

use super::cuts::{Cutter, Track};
use super::timeline::{Timeline, Zero};

const ROOT: Inode = Inode(1_000);

type Name = &'static str;

#[derive(Clone, Debug)]
enum Call {
    Write { at: usize, length: usize, byte: u8 },
    Truncate(usize),
    Link(Name),
    Rename(Name),
    Remove,
    Sync(SyncCall),
    SyncDirectory,
}

fn programs() -> impl Strategy<Value = Vec<(Name, Call)>> {
    let name = || prop::sample::select(&["a", "b", "c"][..]);
    let call = prop_oneof![
        4 => (0..6_000_usize, 1..9_000_usize, any::<u8>()).prop_map(|(at, length, byte)| Call::Write { at, length, byte }),
        2 => (0..9_000_usize).prop_map(Call::Truncate),
        1 => name().prop_map(Call::Link),
        1 => name().prop_map(Call::Rename),
        1 => Just(Call::Remove),
        1 => Just(Call::Sync(SyncCall::Fsync)),
        1 => Just(Call::Sync(SyncCall::Fdatasync)),
        2 => Just(Call::SyncDirectory),
    ];
    prop::collection::vec((name(), call), 1..25)
}

/// A directory, in which each name and byte says whether it has been synced since it last changed.
#[derive(Clone, Default)]
struct Reference {
    names: BTreeMap<Name, (usize, bool)>,
    files: Vec<Vec<(u8, bool)>>,
}

impl Reference {
    /// Makes a call, or creates the file if it is missing. Returns the change, if there is one.
    fn apply(&mut self, name: Name, call: &Call, owner: Owner) -> Option<(Change, Vec<u8>)> {
        let Some(&(index, _)) = self.names.get(name) else {
            let file = Inode(self.files.len() as u64);
            self.names.insert(name, (self.files.len(), false));
            self.files.push(Vec::new());
            let owner = Owner { mode: 0o100600, ..owner };
            return Some((
                Change::Create { file, path: Some(name.into()), owner, target: None },
                Vec::new(),
            ));
        };

        let file = Inode(index as u64);
        let bytes = &mut self.files[index];
        let change = match *call {
            Call::Write { at, length, byte } => {
                bytes.resize(bytes.len().max(at + length), (0, false));
                bytes[at..at + length].fill((byte, false));
                let change =
                    Change::Write { file, at: at as u64, length: length as u32, is_mapped: false };
                return Some((change, vec![byte; length]));
            }
            Call::Truncate(length) => {
                bytes.resize(length, (0, false));
                Change::SetLength { file, length: length as u64 }
            }
            Call::Link(to) if !self.names.contains_key(to) => {
                self.names.insert(to, (index, false));
                Change::Link { file, path: to.into() }
            }
            Call::Rename(to) if self.names.get(to).is_none_or(|(other, _)| *other != index) => {
                self.names.remove(name);
                self.names.insert(to, (index, false));
                Change::Rename { from: name.into(), to: to.into() }
            }
            Call::Link(_) | Call::Rename(_) => return None,
            Call::Remove => {
                self.names.remove(name);
                Change::Remove { path: name.into() }
            }
            Call::Sync(call) => {
                bytes.iter_mut().for_each(|(_, is_synced)| *is_synced = true);
                Change::Sync { file, call }
            }
            Call::SyncDirectory => {
                self.names.values_mut().for_each(|(_, is_synced)| *is_synced = true);
                Change::Sync { file: ROOT, call: SyncCall::Fsync }
            }
        };
        Some((change, Vec::new()))
    }

    /// Asserts that `image` has everything that was synced or, after a kill, everything.
    fn check(&self, image: &Path, loss: Loss) {
        let is_kill = loss == Loss::Nothing;
        for (name, (index, _)) in
            self.names.iter().filter(|(_, (_, is_synced))| *is_synced || is_kill)
        {
            let found = fs::read(image.join(name)).unwrap();
            for (at, (byte, is_synced)) in self.files[*index].iter().enumerate() {
                assert!(
                    !(*is_synced || is_kill) || found.get(at) == Some(byte),
                    "{loss:?} lost byte {at} of {name}"
                );
            }
        }
    }
}

/// A program's recording, and for each moment, the reference and the losses that were offered.
struct Recorded {
    directory: tempfile::TempDir,
    track: Track,
    moments: BTreeMap<Duration, (Reference, Vec<Loss>)>,
}

fn record(program: &[(Name, Call)]) -> Recorded {
    let directory = tempfile::tempdir().unwrap();
    let owner = Owner::from(&directory.path().metadata().unwrap());
    let root = Change::Create { file: ROOT, path: Some("".into()), owner, target: None };

    let mut changes = vec![(root, Vec::new()), (Change::Start, Vec::new())];
    let mut reference = Reference::default();
    let mut moments = BTreeMap::new();
    for (name, call) in program {
        changes.extend(reference.apply(name, call, owner));
        moments
            .insert(Duration::from_secs(changes.len() as u64 + 1), (reference.clone(), Vec::new()));
    }

    let timeline = Timeline {
        zero: Zero { monotonic: Duration::ZERO, wall: SystemTime::UNIX_EPOCH },
        period: Micros(0)..Micros((changes.len() as u64 + 1) * 1_000_000),
        half_written: Vec::new(),
        load_began: Micros(0),
        acknowledgements: Vec::new(),
        tasks: Vec::new(),
        transitions: Vec::new(),
        head_start: None,
    };
    let path = directory.path().join("recording");
    recording::write(&path, changes).unwrap();

    let mut tracks = BTreeMap::from([(NodeId(1), Track::open(&path, Duration::ZERO).unwrap())]);
    let (offered, cuts) =
        Cutter::new(&timeline, &Crash::ALL, false, Seed(1)).cut(&mut tracks).unwrap();
    for cut in cuts.groups.into_values().flatten() {
        moments.entry(offered[cut.moment].time).or_default().1.push(cut.loss);
    }
    Recorded { directory, track: tracks.remove(&NodeId(1)).unwrap(), moments }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, rng_seed: RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn whatever_a_crash_can_lose_is_offered_as_a_cut(program in programs()) {
        let Recorded { track, moments, directory: _directory } = record(&program);

        for (time, (_, offered)) in moments {
            let disk = track.replay.disk_at(time).unwrap();
            let image = |loss| disk.crash(loss).unwrap().digest();
            for loss in [Loss::Nothing, Loss::Everything, Loss::ByPosix, Loss::Names, Loss::Data, Loss::Contents] {
                assert!(offered.iter().any(|other| image(*other) == image(loss)), "no {loss:?} at {time:?}");
            }
        }
    }

    #[test]
    fn no_image_lacks_anything_that_was_synced(program in programs()) {
        let Recorded { track, moments, directory } = record(&program);
        let recording = fs::File::open(track.replay.path()).unwrap();
        let image = directory.path().join("image");

        for (time, (reference, offered)) in moments {
            let disk = track.replay.disk_at(time).unwrap();
            for loss in offered {
                disk.crash(loss).unwrap().save(&recording, &image).unwrap();
                reference.check(&image, loss);
                fs::remove_dir_all(&image).unwrap();
            }
        }
    }
}
