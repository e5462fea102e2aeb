//! Hellos.

use futures::{FutureExt, StreamExt};
use prost::Message as _;

use super::*;
use crate::peer::{CallError, Lane, hello::Greeter};

async fn until_refused(member: &Transport, count: u64) {
    let end = soon();
    while member.refused_hellos() < count {
        assert!(Instant::now() < end, "{count} were not refused");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// A member that only knows older formats, and one that only knows newer ones, on either end of the connection.
#[tokio::test]
async fn without_a_common_format_the_connection_is_refused() {
    let (net, member) = member().await;
    let mut refused = 0;
    for (lowest, highest, upgrade) in [(1, 2, "upgrade m22"), (4, 9, "upgrade m11")] {
        let mut caller = net.dial(&member).await;
        let told = caller.greet(lowest, highest).await;
        assert_eq!((told.lowest, told.highest), (3, 3), "it says what it knows all the same");
        assert!(caller.is_closed().await);
        refused += 1;
        until_refused(&member, refused).await;

        let (peer, mut come) = net.listen().await;
        let played = tokio::spawn(async move {
            let mut caller = come.recv().await.unwrap();
            caller.greet(lowest, highest).await;
            assert!(caller.is_closed().await);
        });
        let answer = member.call(&peer, Lane::Calls, Method::Ping, Bytes::new(), soon()).await;
        let Err(CallError::Unreachable { reason, .. }) = answer else {
            panic!("{answer:?}")
        };
        let formats = format!("speaks the wire formats {lowest} to {highest}, and member m11");
        assert!(reason.contains(&formats) && reason.contains("3 to 3"), "{reason}");
        assert!(reason.ends_with(upgrade), "{reason}");
        played.await.unwrap();
        refused += 1;
        until_refused(&member, refused).await;
    }
}

#[tokio::test]
async fn the_newest_common_format_is_spoken_and_levels_are_remembered() {
    let (net, member) = member().await;
    assert_eq!(member.levels_of(OTHER), None);
    let mut caller = net.dial(&member).await;
    let told = caller.greet(1, 9).await;
    assert_eq!((told.sender, told.shard, told.levels), (OWN, 0, levels(2)));
    caller.ask(Method::Ping, 5).await;
    let (answer, _) = caller.frame().await;
    assert_eq!((answer.format, answer.kind, answer.request), (3, Kind::Answer, 5));
    assert_eq!(member.levels_of(OTHER), Some(levels(7)));
    // After its program was exchanged.
    let mut caller = net.dial(&member).await;
    let older = Hello {
        levels: levels(1),
        ..hello_of(3, 3)
    };
    caller.send(&older.encode()).await;
    caller.ask(Method::Ping, 6).await;
    caller.hello().await;
    caller.frame().await;
    assert_eq!(member.levels_of(OTHER), Some(levels(1)));
    assert_eq!(member.refused_hellos(), 0);
}

#[tokio::test]
async fn a_hello_with_fields_of_a_later_program_is_read() {
    let (net, member) = member().await;
    let mut caller = net.dial(&member).await;
    let mut message = hello_of(3, 3).encode_to_vec();
    // Field 1000, a text.
    message.extend(b"\xc2\x3e\x04more");
    let length = u16::try_from(message.len()).unwrap().to_be_bytes();
    caller.send(&[&b"kvhi"[..], &length, &message].concat()).await;
    caller.hello().await;
    caller.ask(Method::Ping, 5).await;
    assert_eq!(caller.frame().await.0.kind, Kind::Answer);
}

/// The first frame of a program from before the hello; a hello that is too long; and one that is no message.
#[tokio::test]
async fn bytes_that_are_no_hello_are_refused() {
    let (net, member) = member().await;
    let first: [&[u8]; 3] = [&[0, 0, 0, 68, 2, 1, 0, 0, 0, 0, 0, 0], b"kvhi\xff\xff", b"kvhi\x00\x03\x0a\xff\xff"];
    for (at, bytes) in first.into_iter().enumerate() {
        let mut caller = net.dial(&member).await;
        caller.send(bytes).await;
        caller.hello().await;
        assert!(caller.is_closed().await, "{bytes:?}");
        until_refused(&member, at as u64 + 1).await;
    }
}

/// Time is made up here: both ends are in this process.
#[tokio::test(start_paused = true)]
async fn a_hello_that_never_comes_is_not_waited_for() {
    let greeter = Greeter::new(hello_of(3, 3));
    let (mut near, _far) = tokio::io::duplex(1 << 10);
    let began = Instant::now();
    let error = greeter.greet(&mut near).await.unwrap_err();
    assert_eq!((error, began.elapsed()), (hello::HelloError::Late, hello::LIMIT));
    assert_eq!(greeter.refused(), 1);
}

#[tokio::test]
async fn a_silent_caller_is_cut() {
    let (net, member) = member().await;
    let mut caller = net.dial(&member).await;
    caller.hello().await;
    let began = Instant::now();
    assert!(caller.is_closed().await);
    crate::time_limit::check("disconnect of a silent caller", began.elapsed(), 2 * hello::LIMIT);
    until_refused(&member, 1).await;
}

#[tokio::test]
async fn a_hello_of_another_cluster_is_refused() {
    let (net, member) = member().await;
    let mut caller = net.dial(&member).await;
    let foreign = Hello {
        cluster: Bytes::from_static(&[7; 16]),
        ..hello_of(3, 3)
    };
    caller.send(&foreign.encode()).await;
    caller.hello().await;
    assert!(caller.is_closed().await);
    until_refused(&member, 1).await;
}

/// A member that cannot be spoken to dials ten times a second.
#[test]
fn a_refusal_is_told_once_per_member_until_it_changes() {
    let greeter = Greeter::new(hello_of(3, 3));
    let judged = |hello: Hello| {
        let format = greeter.format_with(&hello);
        greeter.remember(hello, format.err())
    };
    assert!(judged(hello_of(1, 2)), "told");
    for _ in 0..100 {
        assert!(!judged(hello_of(1, 2)), "told again");
    }
    assert!(judged(hello_of(1, 1)), "it says something else");
    assert!(!judged(hello_of(3, 4)), "it is heard");
    assert!(judged(hello_of(1, 1)), "and is refused again");
    assert_eq!(greeter.refused(), 103);
    // However many come.
    for sender in 1..1_000 {
        judged(Hello { sender, ..hello_of(3, 3) });
    }
    assert_eq!((greeter.levels_of(1), greeter.levels_of(999)), (None, Some(levels(7))));
}

#[test]
fn a_dial_hears_the_later_hellos_of_its_member_alone() {
    let greeter = Greeter::new(hello_of(3, 3));
    let hear = |sender| greeter.remember(Hello { sender, ..hello_of(3, 3) }, None);
    hear(OTHER);
    let mut hellos = greeter.hellos_of(OTHER).boxed();
    hear(OTHER + 1);
    assert_eq!(hellos.next().now_or_never(), None);
    hear(OTHER);
    assert_eq!(hellos.next().now_or_never(), Some(Some(())));
}
