//! Tests the proxied network with real sockets and real processes.
//!
//! For example, we connect n1 to n2 through a proxy, stall the link, and write some bytes. Nothing
//! may arrive until we heal the link, and then everything must arrive in order.

mod fixture;
mod slow;

use std::io::Write;
use std::net::{SocketAddr, SocketAddrV4};
use std::os::fd::{AsRawFd, RawFd};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use nix::sys::socket::{
    ControlMessage, MsgFlags, Shutdown, SockaddrIn, getsockname, sendmsg, shutdown,
};
use splitbrain_history::operation::NodeId;
use splitbrain_record::Link;
use splitbrain_testbed::LinkChange::*;
use splitbrain_testbed::linux::Root;
use splitbrain_testbed::network::{CutAction, LinkProfile, Links as _};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use fixture::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bytes_pass_unchanged_both_ways_for_any_chunk_sizes_and_cuts() {
    let fixture = Fixture::new().await;
    for seed in 0..8 {
        let (mut dialler, mut acceptor) = fixture.connect(N1, N2).await;
        let (there, back) = (noise(seed, 3_000_000), noise(seed + 100, 2_000_000));
        let links = [Link::peers(N1, N2), Link::peers(N2, N1)];
        let (mut dialler_reads, mut dialler_writes) = dialler.split();
        let (mut acceptor_reads, mut acceptor_writes) = acceptor.split();
        let (mut seen_there, mut seen_back) = (Vec::new(), Vec::new());
        let faults = async {
            for round in 0..10 {
                let links = &links[round % 2..];
                fixture.network.change(links, Cut(CutAction::Stall)).await.unwrap();
                tokio::time::sleep(Duration::from_millis(seed % 4)).await;
                fixture.network.change(links, Heal(CutAction::Stall)).await.unwrap();
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::join!(
            write_in_chunks(&mut dialler_writes, &there, seed),
            write_in_chunks(&mut acceptor_writes, &back, seed + 7),
            async {
                seen_there.resize(there.len(), 0);
                within(acceptor_reads.read_exact(&mut seen_there)).await.unwrap();
            },
            async {
                seen_back.resize(back.len(), 0);
                within(dialler_reads.read_exact(&mut seen_back)).await.unwrap();
            },
            faults,
        );
        assert!(seen_there == there, "seed {seed}: wrong bytes at the acceptor");
        assert!(seen_back == back, "seed {seed}: wrong bytes at the dialler");
    }
    // The receiver may read bytes before the proxy has counted them.
    fixture.until(Link::peers(N1, N2), |seen| seen.passed == 8 * 3_000_000).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bulk_transfer_arrives_unchanged_through_cuts_and_delays() {
    const LENGTH: usize = 24 << 20;
    let fixture = Fixture::new().await;
    let link = Link::peers(N1, N2);
    let (mut dialled, mut accepted) = fixture.connect(N1, N2).await;
    let bytes = noise(3, LENGTH);
    let sent = bytes.clone();
    let sender = tokio::spawn(async move {
        within(dialled.write_all(&sent)).await.unwrap();
        dialled
    });
    let network = fixture.network.clone();
    let faults = tokio::spawn(async move {
        let slow = LinkProfile { delay: Duration::from_millis(2), ..LinkProfile::default() };
        loop {
            network.change(&[link], Cut(CutAction::Stall)).await.unwrap();
            network.change(&[link], Heal(CutAction::Stall)).await.unwrap();
            network.change(&[link], AddProfile(slow)).await.unwrap();
            tokio::time::sleep(Duration::from_millis(1)).await;
            network.change(&[link], RemoveProfile(slow)).await.unwrap();
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    let mut received = vec![0; LENGTH];
    within(accepted.read_exact(&mut received)).await.unwrap();
    assert!(received == bytes, "wrong bytes arrived");
    // Close only on a healed link, because a close during a cut discards the held bytes.
    faults.abort();
    assert!(within(faults).await.unwrap_err().is_cancelled());
    fixture.network.change(&[link], Heal(CutAction::Stall)).await.unwrap();
    let mut dialled = within(sender).await.unwrap();
    dialled.shutdown().await.unwrap();
    assert_eq!(within(accepted.read(&mut received)).await.unwrap(), 0, "extra bytes arrived");
    let seen = fixture.evidence(link);
    assert_eq!(seen.passed, LENGTH as u64);
}

#[tokio::test]
async fn a_half_close_is_passed_on_and_the_answer_still_arrives() {
    let fixture = Fixture::new().await;
    let (mut dialler, mut acceptor) = fixture.connect(N1, N2).await;
    dialler.write_all(b"question").await.unwrap();
    dialler.shutdown().await.unwrap();
    assert_eq!(rest(&mut acceptor).await, b"question");
    acceptor.write_all(b"answer").await.unwrap();
    drop(acceptor);
    assert_eq!(rest(&mut dialler).await, b"answer");
}

#[tokio::test]
async fn a_stall_holds_and_delivers_in_order_after_the_heal() {
    let fixture = Fixture::new().await;
    let (mut dialler, mut acceptor) = fixture.connect(N1, N2).await;
    dialler.write_all(b"before ").await.unwrap();
    expect(&mut acceptor, b"before ").await;
    let link = Link::peers(N1, N2);
    let before = fixture.evidence(link);
    fixture.network.change(&[link], Cut(CutAction::Stall)).await.unwrap();
    for part in [&b"one "[..], b"two ", b"three"] {
        dialler.write_all(part).await.unwrap();
        expect_nothing(&mut acceptor).await;
    }
    fixture.until(link, |seen| seen.held == 13).await;
    let during = fixture.evidence(link).since(before);
    assert_eq!(during.passed, 0);
    fixture.network.change(&[link], Heal(CutAction::Stall)).await.unwrap();
    expect(&mut acceptor, b"one two three").await;
    dialler.write_all(b" after").await.unwrap();
    expect(&mut acceptor, b" after").await;
}

#[tokio::test]
async fn a_full_hold_buffer_blocks_the_sender_and_loses_nothing() {
    let fixture = Fixture::new().await;
    let (dialler, mut acceptor) = fixture.connect(N1, N2).await;
    let link = Link::peers(N1, N2);
    fixture.network.change(&[link], Cut(CutAction::Stall)).await.unwrap();
    let bulk = noise(5, 24 << 20);
    let (sent, copy) = (Arc::new(AtomicU64::new(0)), bulk.clone());
    let progress = Arc::clone(&sent);
    let writer = tokio::spawn(async move {
        let mut dialler = dialler;
        for chunk in copy.chunks(10_000) {
            dialler.write_all(chunk).await.unwrap();
            progress.fetch_add(chunk.len() as u64, Ordering::SeqCst);
        }
        dialler
    });
    fixture.until(link, |seen| seen.held >= 1 << 20).await;
    tokio::time::sleep(QUIET).await;
    assert!(fixture.evidence(link).held < 2 << 20, "the hold buffer is unbounded");
    assert!(sent.load(Ordering::SeqCst) < 24 << 20, "the sender was not made to wait");
    fixture.network.change(&[link], Heal(CutAction::Stall)).await.unwrap();
    let mut seen = vec![0; bulk.len()];
    within(acceptor.read_exact(&mut seen)).await.unwrap();
    assert!(seen == bulk, "wrong bytes arrived");
    drop(within(writer).await.unwrap());
}

#[tokio::test]
async fn a_one_way_stall_holds_that_way_on_connections_dialled_from_either_side() {
    let fixture = Fixture::new().await;
    let (mut one_dialled, mut two_accepted) = fixture.connect(N1, N2).await;
    let (mut two_dialled, mut one_accepted) = fixture.connect(N2, N1).await;
    fixture.network.change(&[Link::peers(N1, N2)], Cut(CutAction::Stall)).await.unwrap();
    for from_two in [&mut two_accepted, &mut two_dialled] {
        from_two.write_all(b"from two").await.unwrap();
    }
    expect(&mut one_dialled, b"from two").await;
    expect(&mut one_accepted, b"from two").await;
    for from_one in [&mut one_dialled, &mut one_accepted] {
        from_one.write_all(b"from one").await.unwrap();
    }
    expect_nothing(&mut two_accepted).await;
    expect_nothing(&mut two_dialled).await;
    // Other links are unaffected.
    let (mut other, mut third) = fixture.connect(N1, N3).await;
    other.write_all(b"hello").await.unwrap();
    expect(&mut third, b"hello").await;
    fixture.network.change(&[Link::peers(N1, N2)], Heal(CutAction::Stall)).await.unwrap();
    expect(&mut two_accepted, b"from one").await;
    expect(&mut two_dialled, b"from one").await;
}

#[tokio::test]
async fn a_dial_waits_for_the_heal_while_either_direction_is_cut() {
    let fixture = Fixture::new().await;
    let there = Link::peers(N1, N2);
    let at = fixture.network.peer_port(N1, N2).unwrap();
    for cut in [there, there.reverse()] {
        fixture.network.change(&[cut], Cut(CutAction::Drop)).await.unwrap();
        let before = fixture.evidence(cut);
        let dial = tokio::spawn(TcpStream::connect(at));
        fixture.until(cut, |seen| seen.since(before).dropped > 0).await;
        fixture.expect_no_connection(N2).await;
        assert!(!dial.is_finished());

        fixture.network.change(&[cut], Heal(CutAction::Drop)).await.unwrap();
        let mut dialler = within(dial).await.unwrap().unwrap();
        dialler.write_all(b"hello").await.unwrap();
        let mut acceptor = fixture.accept(N2).await;
        expect(&mut acceptor, b"hello").await;
        acceptor.write_all(b"hello back").await.unwrap();
        expect(&mut dialler, b"hello back").await;
    }
}

#[tokio::test]
async fn a_cut_also_holds_back_the_close_of_a_connection() {
    let fixture = Fixture::new().await;
    let (mut dialler, mut acceptor) = fixture.connect(N1, N2).await;
    fixture.network.change(&[Link::peers(N2, N1)], Cut(CutAction::Stall)).await.unwrap();
    dialler.write_all(b"before").await.unwrap();
    expect(&mut acceptor, b"before").await;
    acceptor.write_all(b"never seen").await.unwrap();
    fixture.until(Link::peers(N2, N1), |seen| seen.held == 10).await;
    drop(acceptor);
    expect_nothing(&mut dialler).await;
    // The first write triggers a reset, which the second write would run into. The cut holds that
    // back too.
    for _ in 0..2 {
        dialler.write_all(b"to the dead").await.unwrap();
        expect_nothing(&mut dialler).await;
    }
    fixture.network.change(&[Link::peers(N2, N1)], Heal(CutAction::Stall)).await.unwrap();
    assert_eq!(rest(&mut dialler).await, b"");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_before_the_end_of_the_request_is_not_lost() {
    let fixture = Fixture::new().await;
    for round in 0..50 {
        let (mut dialler, mut acceptor) = fixture.connect(N1, N2).await;
        dialler.write_all(b"a long").await.unwrap();
        expect(&mut acceptor, b"a long").await;
        // Small enough to reach the proxy before the close. TCP itself would lose the rest.
        let answer = noise(round, 2_000);
        acceptor.write_all(&answer).await.unwrap();
        drop(acceptor);
        // Writing to the closed end causes a reset, which comes after the response.
        let _ = dialler.write_all(b"request").await;
        let _ = dialler.write_all(b"that goes on").await;
        assert!(rest(&mut dialler).await == answer, "round {round}");
    }
}

#[tokio::test]
async fn a_receiver_that_does_not_read_does_not_delay_a_cut() {
    let fixture = Fixture::new().await;
    let (dialler, mut acceptor) = fixture.connect(N1, N2).await;
    let link = Link::peers(N1, N2);
    let bulk = noise(9, 32 << 20);
    let copy = bulk.clone();
    let writer = tokio::spawn(async move {
        let mut dialler = dialler;
        dialler.write_all(&copy).await.unwrap();
        dialler
    });
    // Wait until the kernel's buffers are full and the proxy is blocked on the receiver.
    let mut last = 0;
    within(async {
        loop {
            tokio::time::sleep(QUIET).await;
            let passed = fixture.evidence(link).passed;
            if passed > 0 && passed == last {
                break;
            }
            last = passed;
        }
    })
    .await;
    within(fixture.network.change(&[link], Cut(CutAction::Stall))).await.unwrap();
    fixture.network.change(&[link], Heal(CutAction::Stall)).await.unwrap();
    let mut seen = vec![0; bulk.len()];
    within(acceptor.read_exact(&mut seen)).await.unwrap();
    assert!(seen == bulk, "wrong bytes arrived");
    drop(within(writer).await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_byte_passes_after_a_cut_has_returned() {
    let fixture = Fixture::new().await;
    let link = Link::peers(N1, N2);
    let received = Arc::new(AtomicU64::new(0));
    let mut tasks = tokio::task::JoinSet::new();
    for seed in 0..8 {
        let (mut dialler, mut acceptor) = fixture.connect(N1, N2).await;
        tasks.spawn(async move {
            let bytes = noise(seed, 700);
            while dialler.write_all(&bytes).await.is_ok() {
                tokio::task::yield_now().await;
            }
        });
        let received = Arc::clone(&received);
        tasks.spawn(async move {
            let mut buffer = vec![0; 1 << 16];
            while let Ok(bytes @ 1..) = acceptor.read(&mut buffer).await {
                received.fetch_add(bytes as u64, Ordering::SeqCst);
            }
        });
    }
    for _ in 0..30 {
        let before = fixture.evidence(link);
        fixture.until(link, |seen| seen.since(before).passed > 10_000).await;
        fixture.network.change(&[link], Cut(CutAction::Stall)).await.unwrap();
        let at_cut = fixture.evidence(link);
        fixture.until(link, |seen| seen.since(before).held > 0).await;
        // We must receive exactly the bytes that the proxy counted.
        within(async {
            while received.load(Ordering::SeqCst) < at_cut.passed {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        })
        .await;
        tokio::time::sleep(Duration::from_millis(5)).await;
        assert_eq!(received.load(Ordering::SeqCst), at_cut.passed);
        assert_eq!(fixture.evidence(link).passed, at_cut.passed);
        fixture.network.change(&[link], Heal(CutAction::Stall)).await.unwrap();
    }
    tasks.shutdown().await;
}

#[tokio::test]
async fn a_fault_that_was_never_injected_shows_bytes_passed_and_none_offered() {
    let fixture = Fixture::new().await;
    let (mut dialler, mut acceptor) = fixture.connect(N1, N2).await;
    let link = Link::peers(N1, N2);
    let before = fixture.evidence(link);
    // A fault that does nothing would run here.
    dialler.write_all(b"as if nothing were").await.unwrap();
    expect(&mut acceptor, b"as if nothing were").await;
    let seen = fixture.evidence(link).since(before);
    assert_eq!((seen.passed, seen.held, seen.dropped), (18, 0, 0));
}

#[tokio::test]
async fn a_refused_request_is_known_not_to_have_been_sent() {
    let mut fixture = Fixture::new().await;
    let proxy = fixture.network.client_proxy(N1).unwrap();
    let before = proxy.forwarded();
    let mut client = fixture.dial(proxy.addr()).await;
    client.write_all(b"request").await.unwrap();
    expect(&mut fixture.accept(N1).await, b"request").await;
    let sent = proxy.settle(before).await.unwrap();
    assert_eq!(sent, 7);

    // The node is down: the client is reset at once, and nothing was forwarded.
    let listener = fixture.listeners.remove(0);
    // Dropping is not enough: a process forked by another test may hold a copy.
    shutdown(listener.as_raw_fd(), Shutdown::Read).unwrap();
    drop(listener);
    let before = proxy.forwarded();
    let mut client = fixture.dial(proxy.addr()).await;
    let _ = client.write_all(b"request").await;
    assert_eq!(rest(&mut client).await, b"");
    let sent = proxy.settle(before).await.unwrap();
    assert_eq!(sent, 0);
}

#[tokio::test]
async fn an_abandoned_client_proxy_delivers_nothing_more() {
    let fixture = Fixture::new().await;
    let link = Link::to_node(N1);
    let proxy = fixture.network.client_proxy(N1).unwrap();
    let mut client = fixture.dial(proxy.addr()).await;
    client.write_all(b"first ").await.unwrap();
    let mut node = fixture.accept(N1).await;
    expect(&mut node, b"first ").await;
    fixture.network.change(&[link], Cut(CutAction::Stall)).await.unwrap();
    let before = proxy.forwarded();
    client.write_all(b"held").await.unwrap();
    fixture.until(link, |seen| seen.held == 4).await;
    let sent = proxy.settle(before).await.unwrap();
    assert_eq!(sent, 0);
    fixture.network.change(&[link], Heal(CutAction::Stall)).await.unwrap();
    assert_eq!(rest(&mut node).await, b"");
    assert_eq!(rest(&mut client).await, b"");
    fixture.expect_no_connection(N1).await;
    // The proxy stays usable, even after its connections were reset.
    proxy.abandon().await.unwrap();
    let mut third = fixture.dial(proxy.addr()).await;
    third.write_all(b"third").await.unwrap();
    expect(&mut fixture.accept(N1).await, b"third").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_settled_client_proxy_forwards_nothing_even_under_load() {
    let fixture = Fixture::new().await;
    let proxy = fixture.network.client_proxy(N1).unwrap();
    for seed in 0..100 {
        let mut client = fixture.dial(proxy.addr()).await;
        let bulk = tokio::spawn(async move {
            let bytes = noise(seed, 500);
            while client.write_all(&bytes).await.is_ok() {}
        });
        let mut node = fixture.accept(N1).await;
        let before = proxy.forwarded();
        let mut received = vec![0; 2000];
        within(node.read_exact(&mut received)).await.unwrap();
        proxy.settle(before).await.unwrap();
        let settled = proxy.forwarded();
        within(bulk).await.unwrap();
        assert_eq!(proxy.forwarded(), settled, "round {seed}");
    }
}

#[tokio::test]
async fn a_connection_in_the_accept_queue_is_abandoned_too() {
    // This thread does not yield between connect and abandon, so the proxy cannot accept.
    let fixture = Fixture::new().await;
    let proxy = fixture.network.client_proxy(N1).unwrap();
    let clients: Vec<_> = (0..10)
        .map(|_| {
            let mut client = std::net::TcpStream::connect(proxy.addr()).unwrap();
            client.write_all(b"late").unwrap();
            client
        })
        .collect();
    let before = proxy.forwarded();
    let sent = proxy.settle(before).await.unwrap();
    assert_eq!(sent, 0);
    // The clients are still open, so it must be the proxy that dropped the connections.
    fixture.expect_no_connection(N1).await;
    drop(clients);
}

/// Anything that reads `/proc/<pid>/fd` briefly holds a reference to each file. This test holds a
/// reference indefinitely, by sending the descriptor through a Unix socket.
#[tokio::test]
async fn a_client_proxy_listens_again_while_its_socket_is_referenced_elsewhere() {
    let fixture = Fixture::new().await;
    let proxy = fixture.network.client_proxy(N1).unwrap();
    let SocketAddr::V4(address) = proxy.addr() else { panic!("{}", proxy.addr()) };
    let at = |fd: &RawFd| {
        getsockname::<SockaddrIn>(*fd).is_ok_and(|bound| SocketAddrV4::from(bound) == address)
    };
    let listener = (0..1024).find(at).expect("the proxy listens at its address");
    let (held, _far) = std::os::unix::net::UnixStream::pair().unwrap();
    let rights = [ControlMessage::ScmRights(&[listener])];
    let byte = [std::io::IoSlice::new(b"!")];
    sendmsg::<()>(held.as_raw_fd(), &byte, &rights, MsgFlags::empty(), None).unwrap();
    proxy.abandon().await.unwrap();
    let mut client = fixture.dial(proxy.addr()).await;
    client.write_all(b"again").await.unwrap();
    expect(&mut fixture.accept(N1).await, b"again").await;
    fixture.network.shutdown().await;
    let refused = TcpStream::connect(proxy.addr()).await.unwrap_err();
    assert_eq!(refused.kind(), std::io::ErrorKind::ConnectionRefused);
}

#[tokio::test]
async fn half_open_resets_one_end_and_keeps_the_other_silent_until_the_heal() {
    let (link, back) = (Link::peers(N1, N2), Link::peers(N2, N1));
    for victim in [N1, N2] {
        // Use a fresh network each round. A proxy may be slow to notice that the previous round's
        // connection was closed, and would count it.
        let fixture = Fixture::new().await;
        let (mut dialled, mut accepted) = fixture.connect(N1, N2).await;
        dialled.write_all(b"before").await.unwrap();
        expect(&mut accepted, b"before").await;
        let before = (fixture.evidence(link), fixture.evidence(back));
        let from_victim = [if victim == N1 { link } else { back }];
        fixture.network.change(&from_victim, HalfOpen).await.unwrap();
        let (gone, silent) = if victim == N1 {
            (&mut dialled, &mut accepted)
        } else {
            (&mut accepted, &mut dialled)
        };
        assert_eq!(rest(gone).await, b"");
        expect_nothing(silent).await;
        silent.write_all(b"is anybody there?").await.unwrap();
        let sends = if victim == N1 { back } else { link };
        let earlier = if victim == N1 { before.1 } else { before.0 };
        fixture.until(sends, |seen| seen.since(earlier).dropped > 0).await;
        expect_nothing(silent).await;
        // The victim can connect again.
        let (mut again, mut there) = fixture.connect(N1, N2).await;
        again.write_all(b"again").await.unwrap();
        expect(&mut there, b"again").await;
        fixture.network.change(&from_victim, EndHalfOpen).await.unwrap();
        let mut byte = [0];
        let ended = within(silent.read(&mut byte)).await;
        assert_eq!(ended.unwrap_err().kind(), std::io::ErrorKind::ConnectionReset);
        assert_eq!(fixture.evidence(link).since(before.0).connections_half_open, 1);
    }
}

#[tokio::test]
async fn a_shutdown_closes_all_connections_and_listeners() {
    let fixture = Fixture::new().await;
    let (mut dialler, mut acceptor) = fixture.connect(N1, N2).await;
    let proxy = fixture.network.client_proxy(N1).unwrap();
    let at = fixture.network.peer_port(N1, N2).unwrap();
    fixture.network.shutdown().await;
    assert_eq!(rest(&mut dialler).await, b"");
    assert_eq!(rest(&mut acceptor).await, b"");
    assert!(TcpStream::connect(at).await.is_err());
    assert!(TcpStream::connect(proxy.addr()).await.is_err());
}

#[tokio::test]
async fn two_networks_are_independent() {
    let (one, two) = (Fixture::new().await, Fixture::new().await);
    assert_ne!(one.address.ip(), two.address.ip());
    let (mut dialler, mut acceptor) = one.connect(N1, N2).await;
    let _also = two.connect(N1, N2).await;
    let links = [Link::peers(N1, N2), Link::peers(N2, N1)];
    two.network.change(&links, Cut(CutAction::Stall)).await.unwrap();
    dialler.write_all(b"still there").await.unwrap();
    expect(&mut acceptor, b"still there").await;
}

#[tokio::test]
async fn an_unknown_link_cannot_be_cut() {
    let fixture = Fixture::new().await;
    let nowhere = Link::peers(N1, NodeId(9));
    let error = fixture
        .network
        .change(&[Link::peers(N1, N2), nowhere], Cut(CutAction::Stall))
        .await
        .unwrap_err();
    assert_eq!(error.to_string(), "n1->n9: no such link between known nodes");
    let (mut dialler, mut acceptor) = fixture.connect(N1, N2).await;
    dialler.write_all(b"not cut").await.unwrap();
    expect(&mut acceptor, b"not cut").await;
}

/// A child process that waits for a line, then runs a script. It is killed when dropped.
struct DialProcess(Child);

impl DialProcess {
    fn new(script: &str) -> DialProcess {
        let child = Command::new("bash")
            .args(["-c", &format!("read -r line; {script}")])
            .stdin(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        DialProcess(child)
    }

    fn pid(&self) -> u32 {
        self.0.id()
    }

    fn go(&mut self) {
        self.0.stdin.as_mut().unwrap().write_all(b"go\n").unwrap();
    }

    fn kill(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

impl Drop for DialProcess {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns a script that connects, sends `first`, waits for a line, and sends `second`.
fn dial_script(at: SocketAddr) -> String {
    let (ip, port) = (at.ip(), at.port());
    format!(
        "exec 3<>/dev/tcp/{ip}/{port}; printf first >&3; read -r line; printf second >&3; \
         read -r line"
    )
}

#[tokio::test]
async fn held_bytes_are_discarded_when_their_sender_dies() {
    let fixture = Fixture::new().await;
    let link = Link::peers(N1, N2);
    let at = fixture.network.peer_port(N1, N2).unwrap();
    for round in 1..=8 {
        let mut caller = DialProcess::new(&dial_script(at));
        fixture.network.set_processes(N1, &[Root::alone(caller.pid())]);
        caller.go();
        let mut acceptor = fixture.accept(N2).await;
        expect(&mut acceptor, b"first").await;
        fixture.network.change(&[link], Cut(CutAction::Stall)).await.unwrap();
        caller.go();
        fixture.until(link, |seen| seen.held == 6 * round).await;
        // Kill and heal without yielding, so that the proxy has not yet noticed the close.
        caller.kill();
        fixture.network.change(&[link], Heal(CutAction::Stall)).await.unwrap();
        assert_eq!(rest(&mut acceptor).await, b"", "round {round}");
    }
}

#[tokio::test]
async fn the_source_of_a_connection_to_an_advertised_port_is_identified() {
    let fixture = Fixture::new().await;
    let at = fixture.network.advertised_port(N3).unwrap();
    let mut one = DialProcess::new(&dial_script(at));
    // Here the node's process spawns a pipeline, and a child in it makes the connection.
    let mut two = DialProcess::new(&format!("bash -c '{}' <&0 | cat | cat", dial_script(at)));
    fixture.network.set_processes(N1, &[Root::alone(one.pid())]);
    fixture.network.set_processes(N2, &[Root::alone(two.pid())]);
    for (caller, node, others) in [(&mut one, N1, N2), (&mut two, N2, N1)] {
        let (link, other) = (Link::peers(node, N3), Link::peers(others, N3));
        let before = fixture.evidence(other);
        caller.go();
        let mut acceptor = fixture.accept(N3).await;
        expect(&mut acceptor, b"first").await;
        assert_eq!(fixture.evidence(other), before);
        // Cutting the other node's link doesn't affect this connection, but cutting its own link
        // does.
        fixture.network.change(&[other], Cut(CutAction::Stall)).await.unwrap();
        acceptor.write_all(b"x").await.unwrap();
        fixture.until(link.reverse(), |seen| seen.passed == 1).await;
        fixture.network.change(&[other], Heal(CutAction::Stall)).await.unwrap();
        fixture.network.change(&[link], Cut(CutAction::Stall)).await.unwrap();
        caller.go();
        fixture.until(link, |seen| seen.held == 6).await;
        fixture.network.change(&[link], Heal(CutAction::Stall)).await.unwrap();
        expect(&mut acceptor, b"second").await;
    }
}

#[tokio::test]
async fn an_unknown_peer_is_dropped_and_reported_at_every_kind_of_listener() {
    let mut fixture = Fixture::new().await;
    // The dialling processes are our own children, so this process must not count as a node.
    NodeId::first(3).for_each(|node| fixture.network.set_processes(node, &[]));
    let proxy = fixture.network.client_proxy(N3).unwrap();
    let listeners = [
        ("n1->n3", fixture.network.peer_port(N1, N3).unwrap()),
        ("*->n3", fixture.network.advertised_port(N3).unwrap()),
        ("client->n3", proxy.addr()),
    ];
    for (name, at) in listeners {
        let mut caller = DialProcess::new(&dial_script(at));
        caller.go();
        let peer = within(fixture.unknown_peers.recv()).await.unwrap();
        assert_eq!(peer.link, name);
        let who = format!("process {} (bash)", caller.pid());
        assert!(peer.caller.starts_with(&who), "{}", peer.caller);
        fixture.expect_no_connection(N3).await;
    }
    // A node that uses another node's port is reported too.
    let mut caller = DialProcess::new(&dial_script(listeners[0].1));
    fixture.network.set_processes(N2, &[Root::alone(caller.pid())]);
    caller.go();
    let peer = within(fixture.unknown_peers.recv()).await.unwrap();
    assert!(peer.caller.starts_with("n2"), "{}", peer.caller);
    fixture.expect_no_connection(N3).await;
}
