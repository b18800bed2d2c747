//! Tests slow links, reset connections and refused dials.

use std::time::{Duration, Instant};

use splitbrain_record::Link;
use splitbrain_testbed::LinkChange::*;
use splitbrain_testbed::network::{CutAction, LinkProfile, Links as _};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::fixture::{Fixture, N1, N2, N3, QUIET, expect, noise, rest, within, write_in_chunks};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_byte_arrives_before_its_delay_is_over() {
    let fixture = Fixture::new().await;
    let (mut dialler, mut acceptor) = fixture.connect(N1, N2).await;
    let link = [Link::peers(N1, N2)];

    let mut sent = 0;
    for delay in [300, 1000, 2500, 20_000].map(Duration::from_micros) {
        let profile = LinkProfile { delay, ..LinkProfile::default() };
        fixture.network.change(&link, AddProfile(profile)).await.unwrap();
        for _ in 0..20 {
            let began = Instant::now();
            dialler.write_all(b"x").await.unwrap();
            expect(&mut acceptor, b"x").await;
            assert!(began.elapsed() >= delay, "a byte came before its time");
            sent += 1;
        }
        fixture.network.change(&link, RemoveProfile(profile)).await.unwrap();
    }

    // The receiver may read a chunk before the proxy has counted it.
    fixture.until(link[0], |seen| seen.slowed.chunks == sent).await;
    let seen = fixture.evidence(link[0]).slowed;
    assert_eq!((seen.bytes, seen.early), (sent, 0));
    assert!(seen.late >= seen.asked);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delayed_bytes_stay_in_order() {
    let fixture = Fixture::new().await;
    let (mut dialler, mut acceptor) = fixture.connect(N1, N2).await;
    let link = [Link::peers(N1, N2)];
    let (delay, jitter) = (Duration::from_millis(40), Duration::from_millis(30));
    let profile = LinkProfile { delay, jitter, seed: 3, ..LinkProfile::default() };
    fixture.network.change(&link, AddProfile(profile)).await.unwrap();
    let bytes = noise(5, 3_000_000);
    let sent = bytes.clone();
    let writer = tokio::spawn(async move {
        write_in_chunks(&mut dialler, &sent, 5).await;
        dialler.shutdown().await.unwrap();
        dialler
    });
    // Heal while bytes are queued. They must keep their order.
    fixture.until(link[0], |seen| seen.slowed.chunks > 10).await;
    fixture.network.change(&link, RemoveProfile(profile)).await.unwrap();
    assert_eq!(rest(&mut acceptor).await, bytes);
    drop(writer.await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_connections_of_a_link_share_its_bandwidth() {
    let fixture = Fixture::new().await;
    let link = [Link::peers(N1, N2)];
    let mut ends = [fixture.connect(N1, N2).await, fixture.connect(N1, N2).await];
    let profile = LinkProfile { bytes_per_second: Some(400_000), ..LinkProfile::default() };
    fixture.network.change(&link, AddProfile(profile)).await.unwrap();
    let began = Instant::now();
    let all = ends.iter_mut().enumerate().map(async |(seed, (dialler, acceptor))| {
        let bytes = noise(seed as u64, 100_000);
        within(dialler.write_all(&bytes)).await.unwrap();
        let mut read = vec![0; bytes.len()];
        within(acceptor.read_exact(&mut read)).await.unwrap();
        assert!(read == bytes, "bytes were changed or swapped");
    });
    futures_util::future::join_all(all).await;
    let took = began.elapsed();
    assert!(took >= Duration::from_millis(495), "200 kB in {took:?} at 400 kB/s");
    assert!(fixture.evidence(link[0]).slowed.waited > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cut_holds_what_a_delay_had_queued() {
    let fixture = Fixture::new().await;
    let (mut dialler, mut acceptor) = fixture.connect(N1, N2).await;
    let link = [Link::peers(N1, N2)];
    // The delay must be longer than this test could be descheduled between the first write and the
    // cut.
    let delay = Duration::from_secs(1);
    let profile = LinkProfile { delay, ..LinkProfile::default() };
    fixture.network.change(&link, AddProfile(profile)).await.unwrap();
    dialler.write_all(b"one ").await.unwrap();
    fixture.network.change(&link, Cut(CutAction::Stall)).await.unwrap();
    dialler.write_all(b"two").await.unwrap();
    let read = timeout(delay + QUIET, acceptor.read_u8()).await;
    assert!(read.is_err(), "{read:?} came through a cut");
    fixture.network.change(&link, Heal(CutAction::Stall)).await.unwrap();
    expect(&mut acceptor, b"one two").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reset_ends_both_ends_of_every_connection_of_the_link_and_no_other() {
    let fixture = Fixture::new().await;
    let (mut one, mut one_far) = fixture.connect(N1, N2).await;
    let (mut two, mut two_far) = fixture.connect(N2, N1).await;
    let (mut other, mut other_far) = fixture.connect(N1, N3).await;
    one.write_all(b"x").await.unwrap();
    expect(&mut one_far, b"x").await;
    two.write_all(b"x").await.unwrap();
    expect(&mut two_far, b"x").await;
    fixture.network.change(&[Link::peers(N1, N2)], Reset).await.unwrap();
    for end in [&mut one, &mut one_far, &mut two, &mut two_far] {
        let error = within(end.read(&mut [0; 8])).await.unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset);
    }
    assert_eq!(fixture.evidence(Link::peers(N1, N2)).connections_reset, 2);
    assert_eq!(fixture.evidence(Link::peers(N1, N3)).connections_reset, 0);
    other.write_all(b"alive").await.unwrap();
    expect(&mut other_far, b"alive").await;
    let (mut again, mut again_far) = fixture.connect(N1, N2).await;
    again.write_all(b"again").await.unwrap();
    expect(&mut again_far, b"again").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejecting_cut_refuses_new_connections_and_old_ones_survive() {
    let fixture = Fixture::new().await;
    let (mut old, mut old_far) = fixture.connect(N1, N2).await;
    let link = [Link::peers(N1, N2)];
    fixture.network.change(&link, Cut(CutAction::Reject)).await.unwrap();
    old.write_all(b"held").await.unwrap();
    let port = fixture.network.peer_port(N1, N2).unwrap();
    let error = within(TcpStream::connect(port)).await.unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::ConnectionRefused);
    fixture.until(link[0], |seen| seen.ports_closed == 1 && seen.dropped > 0).await;
    fixture.network.change(&link, Heal(CutAction::Reject)).await.unwrap();
    expect(&mut old_far, b"held").await;
    let (mut next, mut next_far) = fixture.connect(N1, N2).await;
    next.write_all(b"next").await.unwrap();
    expect(&mut next_far, b"next").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_latency_between_regions_is_permanent_and_not_counted_as_a_fault() {
    let fixture = Fixture::new().await;
    let (mut dialler, mut acceptor) = fixture.connect(N1, N2).await;
    let link = Link::peers(N1, N2);
    let (far, by) = (Duration::from_millis(30), Duration::from_millis(20));
    fixture
        .network
        .change(&[link], SetDistance(LinkProfile { delay: far, ..LinkProfile::default() }))
        .await
        .unwrap();
    let mut send = async || {
        let began = Instant::now();
        dialler.write_all(b"x").await.unwrap();
        expect(&mut acceptor, b"x").await;
        began.elapsed()
    };
    assert!(send().await >= far);
    fixture.until(link, |seen| seen.far == 1).await;
    assert_eq!(fixture.evidence(link).slowed.chunks, 0, "there was no fault");
    let profile = LinkProfile { delay: by, ..LinkProfile::default() };
    fixture.network.change(&[link], AddProfile(profile)).await.unwrap();
    assert!(send().await >= far + by);
    fixture.until(link, |seen| seen.slowed.chunks == 1 && seen.far == 2).await;
    assert_eq!(fixture.evidence(link).slowed.asked, by.as_micros() as u64);
    fixture.network.change(&[link], RemoveProfile(profile)).await.unwrap();
    assert!(send().await >= far, "the heal of a fault brought the regions together");
    fixture.until(link, |seen| seen.far == 3).await;
    let seen = fixture.evidence(link);
    assert!(seen.far_took >= 3 * far.as_micros() as u64);
    let began = Instant::now();
    let (mut dialler, mut acceptor) = fixture.connect(N1, N2).await;
    dialler.write_all(b"x").await.unwrap();
    expect(&mut acceptor, b"x").await;
    assert!(began.elapsed() >= 2 * far, "the handshake of a new connection takes time as well");
}
