//! Says what a crash destroyed, and what the disk must have done for that.

use std::io;
use std::path::Path;

use splitbrain_disk::memory::{Difference, MemoryDisk, Tree};
use splitbrain_disk::{FileLoss, Loss};
use splitbrain_record::units;

/// Describes how `crashed` differs from what the program saw, emptied files first. A kill keeps all
/// of that, so we then list the files that the program itself had cut short since it synced them.
pub(super) fn describe(disk: &MemoryDisk, loss: Loss, crashed: &Tree) -> io::Result<Vec<String>> {
    let intact =
        disk.crash(if loss == Loss::Nothing { Loss::Everything } else { Loss::Nothing })?;
    let mut differences = crashed.differences(&intact);

    if loss == Loss::Nothing {
        differences.retain(
            |(_, difference)| matches!(difference, Difference::Length { has, had } if has < had),
        );
    }
    differences.sort_by_key(|(_, difference)| *difference);
    Ok(differences.iter().map(|(path, difference)| sentence(path, *difference)).collect())
}

fn sentence(path: &Path, difference: Difference) -> String {
    let bytes = |count| units::counted(count, "byte");
    let what = match difference {
        Difference::Length { has: 0, had } => format!("is empty, and had {}", bytes(had)),
        Difference::Length { has, had } => {
            format!("has {}, and had {}", bytes(has), units::count(had))
        }
        Difference::Pages { first, count } => {
            format!(
                "lacks the latest changes in {}, starting at offset {first}",
                units::counted(count, "page")
            )
        }
        Difference::Missing => "is missing".to_string(),
        Difference::Extra => "is back".to_string(),
        Difference::Metadata => "has its old attributes".to_string(),
    };
    format!("`{}` {what}", path.display())
}

/// Returns what a power failure with this loss assumes about the disk.
pub(super) fn assumption(loss: Loss) -> &'static str {
    match loss {
        Loss::Nothing => "Everything reached the disk, except for any changes in mapped memory.",
        Loss::Everything => {
            "Nothing that was unsynced reached the disk, as is usual on ext4 and XFS."
        }
        Loss::ByPosix => {
            "A name was lost because its own directory was not synced. POSIX allows that, but ext4 and XFS would have kept this one."
        }
        Loss::Names => {
            "Overwritten bytes reached the disk, but unsynced names and lengths did not, as can happen on ext4 and XFS."
        }
        Loss::Data => {
            "Names and truncations reached the disk, but unsynced data did not. XFS allows that, and so does ext4 unless one file replaces another."
        }
        Loss::Contents => {
            "The files' new lengths reached the disk before their data, as with ext4's `data=writeback`."
        }
        Loss::File(_, FileLoss::Data) => {
            "One file's unsynced data did not reach the disk, but everything else did. Linux writes files back in any order."
        }
        Loss::AllBut(_) => {
            "Only one file's unsynced data reached the disk. Linux writes files back in any order."
        }
        Loss::File(_, FileLoss::FirstPage | FileLoss::InnerPage(_)) => {
            "One unsynced page did not reach the disk, but everything else did. A disk may write pages in any order."
        }
        Loss::File(_, FileLoss::LastPage) => {
            "One file's last unsynced page did not reach the disk, but its length and everything else did."
        }
        Loss::File(_, FileLoss::Tail) => {
            "The power failed while one file was being written back, just before its last page."
        }
        Loss::Torn { .. } => {
            "Only some unsynced sectors reached the disk. That needs a drive that can tear a page at any multiple of 512 bytes."
        }
    }
}
