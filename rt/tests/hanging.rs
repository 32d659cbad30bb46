//! A disk whose calls never return takes no threads that other disks or other work need.
//!
//! Opening a named pipe blocks as a hanging disk does. The pipe is on tmpfs, which is another device
//! than that of the target directory.

use std::process::Command;
use std::time::Duration;

use chronik_rt::uring::run_one_on;
use chronik_rt::{FileOptions, IoBackend};

/// For whatever must happen.
const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn a_hanging_disk_leaves_threads_for_the_others() {
    let [first, second] = [env!("CARGO_TARGET_TMPDIR"), "/dev/shm"]
        .map(|root| tempfile::tempdir_in(root).expect("temporary directory"));
    let (healthy, hanging) = (first.path().to_owned(), second.path().to_owned());
    let pipe = hanging.join("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().expect("mkfifo").success());
    let (went_on, _writer) = run_one_on(IoBackend::Epoll, move |shard| async move {
        let healthy = shard.open_dir(&healthy).await.unwrap();
        let hanging = shard.open_dir(&hanging).await.unwrap();
        for _ in 0..40 {
            let (reading, opening) = (hanging.clone(), hanging.clone());
            shard.spawn(async move { reading.read("pipe").await }).detach();
            shard.spawn(async move { opening.open_file("pipe", FileOptions::READ).await }).detach();
        }
        shard.sleep(Duration::from_millis(1)).await;
        let others = async {
            let file = healthy.create_file("a", FileOptions::READ_WRITE_DIRECT).await.unwrap();
            file.set_len(4096).await.unwrap();
            file.read_at(0, 4096).await.unwrap();
            healthy.unlink("a").await.unwrap();
            healthy.sync().await.unwrap();
            shard.blocking(|| ()).await.unwrap();
            hanging.space().await.unwrap();
            assert!(!hanging.exists("a").await.unwrap());
        };
        let went_on = shard.timeout(TIMEOUT, others).await.is_ok();
        // A writer ends the waits, without which the shard could not end.
        (went_on, std::fs::File::options().read(true).write(true).open(pipe).unwrap())
    });
    assert!(went_on);
}
