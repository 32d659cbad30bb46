//! The mounts that this process sees, from `/proc/self/mountinfo` (proc_pid_mountinfo(5)).
//!
//! A line that cannot be parsed is skipped, and a missing file gives no mounts.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

pub(crate) struct Mounts(Vec<Mount>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mount {
    /// The directory of the file system that appears at `point`.
    pub root: PathBuf,
    pub point: PathBuf,
    /// The type of the file system.
    pub kind: String,
    /// The options of the mount and those of its file system.
    pub options: Vec<String>,
}

impl Mounts {
    /// Reads `proc/self/mountinfo` below `root`.
    pub(crate) fn read(root: &Path) -> Mounts {
        let bytes = std::fs::read(root.join("proc/self/mountinfo")).unwrap_or_default();
        Mounts::parse(&String::from_utf8_lossy(&bytes))
    }

    fn parse(text: &str) -> Mounts {
        Mounts(text.lines().filter_map(Mount::parse).collect())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Mount> {
        self.0.iter()
    }

    /// A mount point above `path` that `fstab` wants at boot, and at which nothing is mounted.
    fn pending(&self, fstab: &str, path: &Path) -> Option<PathBuf> {
        let mut wanted = fstab.lines().filter_map(|line| {
            let [source, point, _, options, ..] = Vec::from_iter(line.split_whitespace())[..]
            else {
                return None;
            };
            let is_wanted = !source.starts_with('#') && options.split(',').all(|it| it != "noauto");
            (is_wanted && point.starts_with('/')).then(|| resolved(&unescaped(point)))
        });
        let holder = &self.holding(path)?.point;
        wanted.find(|point| path.starts_with(point) && !holder.starts_with(point))
    }

    /// The last mount with the longest mount point above `path`, which has no links in it.
    fn holding(&self, path: &Path) -> Option<&Mount> {
        let above = self.iter().filter(|mount| path.starts_with(&mount.point));
        above.max_by_key(|mount| mount.point.components().count())
    }
}

impl Mount {
    /// The mount that holds a file or directory.
    pub(crate) fn of(path: &Path) -> Option<Mount> {
        let path = path.canonicalize().unwrap_or_else(|_| path.to_path_buf());
        Mounts::read(Path::new("/")).holding(&path).cloned()
    }

    pub(crate) fn has_option(&self, name: &str) -> bool {
        self.options.iter().any(|option| option == name)
    }

    fn parse(line: &str) -> Option<Mount> {
        let (mount, file_system) = line.split_once(" - ")?;
        let (mut mount, mut file_system) = (mount.split(' ').skip(3), file_system.split(' '));
        let (root, point) = (unescaped(mount.next()?), unescaped(mount.next()?));
        let kind = file_system.next()?.to_owned();
        let lists = mount.next().into_iter().chain(file_system.nth(1));
        let options = lists.flat_map(|list| list.split(',')).map(str::to_owned).collect();
        Some(Mount { root, point, kind, options })
    }
}

/// The mount point in `/etc/fstab` that is to hold `path`, if it is not mounted.
pub(crate) fn pending_mount(path: &Path) -> Option<PathBuf> {
    let fstab = std::fs::read("/etc/fstab").ok()?;
    Mounts::read(Path::new("/")).pending(&String::from_utf8_lossy(&fstab), &resolved(path))
}

/// Without links, as far as the path exists.
fn resolved(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_default();
    let real = |part: &Path| Some(part.canonicalize().ok()?.join(path.strip_prefix(part).ok()?));
    path.ancestors().find_map(real).unwrap_or_default()
}

/// The kernel writes blanks and backslashes in a path as a backslash and three octal digits.
fn unescaped(field: &str) -> PathBuf {
    let mut parts = field.split('\\');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let code = part.get(..3).and_then(|digits| u8::from_str_radix(digits, 8).ok());
        bytes.push(code.unwrap_or(b'\\'));
        bytes.extend(&part.as_bytes()[code.map_or(0, |_| 3)..]);
    }
    OsString::from_vec(bytes).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTS: &str = "27 1 8:1 / / rw,relatime shared:1 - ext4 /dev/vda1 rw\n\
                          40 27 0:30 / /srv rw - xfs /dev/vdb rw,noquota\n\
                          41 40 0:31 / /srv/cache rw shared:2 master:3 - tmpfs tmpfs rw\n\
                          42 40 0:32 /keys /srv/my\\040keys ro,nosuid - ramfs none rw\n\
                          half a line\n";

    #[test]
    fn the_mount_with_the_longest_point_holds_the_directory() {
        let mounts = Mounts::parse(MOUNTS);
        let kind =
            |directory: &str| mounts.holding(Path::new(directory)).map(|it| it.kind.as_str());
        assert_eq!(kind("/var/lib/chronik"), Some("ext4"));
        assert_eq!(kind("/srv/chronik"), Some("xfs"));
        assert_eq!(kind("/srv/cache/chronik"), Some("tmpfs"));
        assert_eq!(kind("/srvother"), Some("ext4"));
        assert_eq!(kind("/srv/my keys/token"), Some("ramfs"));
        assert_eq!(Mounts::parse("").holding(Path::new("/")), None);
    }

    #[test]
    fn a_mount_of_fstab_is_pending_until_it_is_there() {
        let fstab = "/dev/vda1 / ext4 defaults 0 1\n\
                     /dev/vdb /srv xfs nofail\n\
                     LABEL=late\t/srv/late\\040disk/ xfs nofail 0 2\n\
                     /dev/vdd /srv/manual xfs noauto,user\n\
                     #/dev/vde /srv/old xfs defaults\n";
        let pending = |path: &str| Mounts::parse(MOUNTS).pending(fstab, Path::new(path));
        assert_eq!(pending("/srv/late disk/chronik"), Some("/srv/late disk".into()));
        for path in ["/data", "/srv/chronik", "/srv/cache/a", "/srv/manual/a", "/srv/old"] {
            assert_eq!(pending(path), None, "{path}");
        }
    }

    #[test]
    fn a_mount_has_its_own_options_and_those_of_its_file_system() {
        let mounts = Mounts::parse(MOUNTS);
        let with = |option| Vec::from_iter(mounts.iter().map(|it| it.has_option(option)));
        assert_eq!(with("ro"), [false, false, false, true]);
        assert_eq!(with("noquota"), [false, true, false, false]);
    }
}
