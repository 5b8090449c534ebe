use crate::consensus::{Promise, Trust};
use crate::id::{ClusterId, Incarnation, LogIndex, Term};
use crate::node::replica::Admitted;

use super::*;

const CLUSTER: ClusterId = ClusterId(7);

fn hello(name: &str, boot: u64, nonce: u64) -> Hello {
    let name = NodeName::new(name).unwrap();
    Hello {
        order_term: Default::default(),
        older_copies: Vec::new(),
        id: NodeId::derive(&name, Incarnation(1)),
        peer_addr: format!("{name}:6868"),
        storage: Default::default(),
        gossip_addr: format!("{name}:8946"),
        name,
        incarnation: Incarnation(1),
        boot: Boot(boot),
        nonce,
        server: true,
        version: String::new(),
        cluster: Some(CLUSTER),
        expect: 3,
        virgin: false,
        standing: PeerLogState::default(),
        footing: DurablePosition::default(),
        left: false,
        disk_full: false,
        tags: BTreeMap::new(),
        level: Level::KNOWN,
        holds_level: false,
        stopping: false,
        short_of_room: false,
        refuses_jobs: false,
        max_runs: None,
        dials_out: false,
        disk_stalled: false,
        unreached: Vec::new(),
        restrictions: None,
        credentials: None,
        old_runs: Vec::new(),
        predecessors: Vec::new(),
        successor: None,
    }
}

/// Returns the other side of a session without a certificate.
fn somebody() -> Remote {
    Remote { addr: "127.0.0.1:1".parse().unwrap(), identity: None }
}

/// The two sides of a session. The messages of each are passed to the other.
struct Pair {
    a: Links,
    b: Links,
    sessions: u64,
    known: Known,
}

impl Pair {
    fn new(a: Hello, b: Hello) -> Self {
        let links = |me| Links::new(me, BTreeMap::new(), 1);
        Self { a: links(a), b: links(b), sessions: 0, known: Known::default() }
    }

    /// Starts a session, and returns the events on each side.
    fn meet(&mut self) -> (Vec<LinkEvent>, Vec<LinkEvent>) {
        self.sessions += 1;
        let session = SessionId(self.sessions);
        let now = Now { mono: Mono::from_micros(self.sessions), wall: Wall::from_micros(0) };
        let remote = somebody();
        for links in [&mut self.a, &mut self.b] {
            links.on_connected(now.mono, session, None, remote.clone());
        }
        let (mut at_a, mut at_b) = (Vec::new(), Vec::new());
        for _ in 0..3 {
            let (from_a, from_b) = (self.a.flush(now), self.b.flush(now));
            let known = self.known.clone();
            at_a.extend(take(&mut self.a, now.mono, from_b, &Known::default()));
            at_b.extend(take(&mut self.b, now.mono, from_a, &known));
        }
        (at_a, at_b)
    }

    fn part(&mut self) {
        let (now, session) = (Mono::from_micros(self.sessions), SessionId(self.sessions));
        for links in [&mut self.a, &mut self.b] {
            links.on_disconnected(now, session);
        }
    }

    /// Starts side A again as `me`, without any memory.
    fn restart(&mut self, me: Hello) {
        self.part();
        self.a = Links::new(me, BTreeMap::new(), 1);
    }
}

fn take(links: &mut Links, now: Mono, outputs: Vec<Output>, known: &Known) -> Vec<LinkEvent> {
    let sent = outputs.into_iter().filter_map(|output| {
        if let Output::Send { session, payload, .. } = output {
            Some((session, payload))
        } else {
            None
        }
    });
    let mut events = Vec::new();
    for (session, payload) in sent {
        events.extend(links.on_frame(now, session, &payload, |_| known.clone()));
    }
    events
}

fn seen(events: &[LinkEvent]) -> Option<Boot> {
    events.iter().find_map(|event| {
        if let LinkEvent::SetBack { seen, .. } = event { Some(*seen) } else { None }
    })
}

fn refusal(events: &[LinkEvent]) -> Option<&str> {
    events.iter().find_map(|event| {
        if let LinkEvent::Refused(reason) = event { Some(reason.as_str()) } else { None }
    })
}

fn is_up(events: &[LinkEvent]) -> bool {
    events.iter().any(|event| matches!(event, LinkEvent::Up(_)))
}

#[test]
fn later_boot_is_accepted_and_an_earlier_or_repeated_one_is_set_back() {
    let mut pair = Pair::new(hello("a", 5, 1), hello("b", 1, 1));
    let (at_a, at_b) = pair.meet();
    assert!(is_up(&at_a) && is_up(&at_b));
    pair.restart(hello("a", 6, 2));
    assert!(is_up(&pair.meet().1));
    for (boot, nonce) in [(4, 3), (6, 3)] {
        pair.restart(hello("a", boot, nonce));
        let (at_a, at_b) = pair.meet();
        assert_eq!(seen(&at_a), Some(Boot(6)));
        assert!(!is_up(&at_b) && refusal(&at_b).unwrap().contains("is an older copy"));
    }
}

#[test]
fn log_state_is_sent_once_and_the_durable_position_each_time() {
    let mut pair = Pair::new(hello("a", 1, 1), hello("b", 1, 1));
    pair.meet();
    let (log_state, position) = (pair.a.me.standing.clone(), pair.a.me.footing);
    let other = PeerLogState { trust: Trust::InDoubt, ..log_state.clone() };
    let further = DurablePosition { last: Some((Term(1), LogIndex(7))), ..position };
    let now = Now { mono: Mono::from_micros(9), wall: Wall::from_micros(0) };
    let mut frames = |log_state: &PeerLogState, position: DurablePosition| {
        pair.a.send_log_state(log_state.clone());
        pair.a.send_durable_position(position);
        take(&mut pair.b, now.mono, pair.a.flush(now), &Known::default()).len()
    };
    assert_eq!(frames(&log_state, position), 1, "nothing has changed");
    assert_eq!(frames(&other, further), 2);
    assert_eq!(frames(&other, further), 1);
}

#[test]
fn a_boot_is_remembered_across_a_restart_of_who_met_it() {
    let mut pair = Pair::new(hello("a", 5, 1), hello("b", 1, 1));
    let (_, at_b) = pair.meet();
    let met: BTreeMap<NodeId, Met> = at_b
        .into_iter()
        .filter_map(
            |event| {
                if let LinkEvent::Met(id, met) = event { Some((id, met)) } else { None }
            },
        )
        .collect();
    pair.restart(hello("a", 5, 2));
    pair.b = Links::new(hello("b", 2, 2), met, 1);
    assert_eq!(seen(&pair.meet().0), Some(Boot(5)));
}

#[test]
fn the_log_that_all_share_knows_a_later_boot() {
    let mut pair = Pair::new(hello("a", 5, 1), hello("b", 1, 1));
    pair.known.admitted = Some(Admitted { boot: Boot(9), addr: Some("a:6868".to_owned()) });
    assert_eq!(seen(&pair.meet().0), Some(Boot(9)));
    pair.part();
    pair.known.admitted = Some(Admitted { boot: Boot(5), addr: Some("a:6868".to_owned()) });
    assert!(is_up(&pair.meet().1));
}

#[test]
fn lower_boot_from_another_address_is_refused() {
    for seen_at in [Some("elsewhere:6868".to_owned()), None] {
        let mut pair = Pair::new(hello("a", 5, 1), hello("b", 1, 1));
        pair.known.admitted = Some(Admitted { boot: Boot(9), addr: seen_at });
        let (at_a, at_b) = pair.meet();
        assert_eq!(seen(&at_a), None);
        assert!(refusal(&at_a).is_some() && !is_up(&at_b));
    }
}

#[test]
fn a_copy_of_a_living_node_is_refused_by_name_and_address() {
    let mut pair = Pair::new(hello("a", 5, 1), hello("b", 1, 1));
    pair.meet();
    let elsewhere = Hello { peer_addr: "copy:6868".to_owned(), ..hello("a", 6, 2) };
    pair.a = Links::new(elsewhere, BTreeMap::new(), 1);
    let (at_a, at_b) = pair.meet();
    assert_eq!(seen(&at_a), None);
    assert!(refusal(&at_a).unwrap().contains("a runs at a:6868"));
    assert!(!is_up(&at_b));
}

#[test]
fn only_a_server_of_the_same_cluster_that_speaks_of_this_boot_is_believed() {
    let seen_boot = |by: Hello, boot: u64| {
        let mut links = Links::new(hello("a", 5, 1), BTreeMap::new(), 1);
        let (now, session) = (Mono::from_micros(1), SessionId(1));
        links.on_connected(now, session, None, somebody());
        let said = Message::SetBack { boot: Boot(boot), seen: Boot(9) };
        let messages = vec![Message::Hello(Box::new(by)), said];
        let payload =
            encode(&Envelope { wall: Wall::from_micros(0), messages, stamp: None, flow: None });
        seen(&links.on_frame(now, session, &payload, |_| Known::default()))
    };
    assert_eq!(seen_boot(hello("b", 1, 1), 5), Some(Boot(9)));
    assert_eq!(seen_boot(hello("b", 1, 1), 4), None);
    assert_eq!(seen_boot(Hello { server: false, ..hello("b", 1, 1) }, 5), None);
    assert_eq!(seen_boot(Hello { cluster: None, ..hello("b", 1, 1) }, 5), None);
    assert_eq!(seen_boot(Hello { cluster: Some(ClusterId(8)), ..hello("b", 1, 1) }, 5), None);
}

/// For example, a server that came back without its disk may connect to this node while this node
/// still tries to reach it under its old id.
#[test]
fn who_has_to_dial_dials_again_whoever_began_the_session_that_ended() {
    let (me, other) = (hello("a", 5, 1), hello("b", 1, 1));
    let mut links = Links::new(me, BTreeMap::new(), 1);
    let (now, session) = (Mono::from_micros(1), SessionId(1));
    links.want(now, BTreeMap::from([(other.id, other.peer_addr.clone())]));
    links.on_connected(now, session, None, somebody());
    let messages = vec![Message::Hello(Box::new(other))];
    let payload =
        encode(&Envelope { wall: Wall::from_micros(0), messages, stamp: None, flow: None });
    assert!(is_up(&links.on_frame(now, session, &payload, |_| Known::default())));
    links.on_timeout(now);
    let dials = |outputs: Vec<Output>| {
        outputs.iter().filter(|output| matches!(output, Output::Dial { .. })).count()
    };
    let at = |mono: Mono| Now { mono, wall: Wall::from_micros(0) };
    assert_eq!(dials(links.flush(at(now))), 0);
    links.on_disconnected(now, session);
    let later = now + BACKOFF_MAX;
    links.on_timeout(later);
    assert_eq!(dials(links.flush(at(later))), 1);
}

#[test]
fn pauses_after_refusals_begin_short_and_grow() {
    let (me, other) = (hello("a", 5, 1), hello("b", 1, 1));
    let mut links = Links::new(me, BTreeMap::new(), 1);
    let mut now = Mono::from_micros(1);
    links.want(now, BTreeMap::from([(other.id, other.peer_addr)]));
    let messages = vec![Message::Refused("no".to_owned())];
    let payload =
        encode(&Envelope { wall: Wall::from_micros(0), messages, stamp: None, flow: None });
    for (number, millis) in (1..).zip([200, 800, 3_200, 5_000, 5_000]) {
        links.on_timeout(now);
        links.on_connected(now, SessionId(number), Some(DialId(number)), somebody());
        links.on_frame(now, SessionId(number), &payload, |_| Known::default());
        links.on_disconnected(now, SessionId(number));
        let next = links.poll_timeout().unwrap();
        let pause = next.saturating_since(now).as_millis();
        assert!((millis * 8 / 10..=millis * 12 / 10).contains(&pause), "{number}: {pause}");
        now = next;
    }
}

#[test]
fn former_ids_at_the_address_of_a_node_do_not_replace_its_session() {
    let (me, other) = (hello("a", 5, 1), hello("b", 1, 1));
    let mut links = Links::new(me, BTreeMap::new(), 1);
    let now = Mono::from_micros(1);
    links.want(now, [1, 2].map(|former| (NodeId(former), other.peer_addr.clone())).into());
    links.on_timeout(now);
    let messages = vec![Message::Hello(Box::new(other))];
    let payload =
        encode(&Envelope { wall: Wall::from_micros(0), messages, stamp: None, flow: None });
    for number in [1, 2] {
        links.on_connected(now, SessionId(number), Some(DialId(number)), somebody());
        assert!(is_up(&links.on_frame(now, SessionId(number), &payload, |_| Known::default())));
    }
    assert_eq!(links.poll_timeout(), None, "no dial waits");
    links.on_disconnected(now, SessionId(2));
    assert!(links.poll_timeout().is_some());
}

fn with(position: (u64, u64), boot: u64, nonce: u64) -> Hello {
    let (term, index) = position;
    let last = Some((Term(term), LogIndex(index)));
    let position = DurablePosition { term: Term(term), last, was_cut: false };
    Hello { footing: position, ..hello("a", boot, nonce) }
}

#[test]
fn a_later_boot_that_holds_less_than_the_one_before_was_set_back() {
    let mut pair = Pair::new(with((3, 9), 5, 1), hello("b", 1, 1));
    pair.meet();
    for (nonce, position) in [(2, (2, 90)), (3, (3, 8))] {
        pair.restart(with(position, 6, nonce));
        let (at_a, at_b) = pair.meet();
        assert_eq!(seen(&at_a), Some(Boot(5)));
        assert!(!is_up(&at_b) && refusal(&at_b).unwrap().contains("is an older copy"));
    }
    pair.restart(with((3, 9), 6, 4));
    assert!(is_up(&pair.meet().1));
}

#[test]
fn what_a_node_says_of_its_disk_in_the_life_of_a_session_counts_and_so_does_what_it_confirmed() {
    let mut pair = Pair::new(with((3, 9), 5, 1), hello("b", 1, 1));
    pair.meet();
    let id = pair.a.me().id;
    pair.b.note_durable_position(id, with((3, 12), 5, 1).footing);
    pair.restart(with((3, 11), 6, 2));
    assert_eq!(seen(&pair.meet().0), Some(Boot(5)));
    pair.known.promise = Some(Promise { term: Term(3), upto: Some((Term(3), LogIndex(20))) });
    pair.restart(with((3, 19), 6, 3));
    assert_eq!(seen(&pair.meet().0), Some(Boot(5)));
    pair.restart(with((3, 20), 6, 4));
    assert!(is_up(&pair.meet().1));
}

#[test]
fn a_node_that_holds_what_it_is_said_to_have_lost_does_not_believe_it() {
    let seen_boot = |promise: Promise| {
        let mut links = Links::new(with((3, 9), 5, 1), BTreeMap::new(), 1);
        let (now, session) = (Mono::from_micros(1), SessionId(1));
        links.on_connected(now, session, None, somebody());
        let said = Message::Outlived { boot: Boot(5), seen: Boot(4), promise };
        let messages = vec![Message::Hello(Box::new(hello("b", 1, 1))), said];
        let payload =
            encode(&Envelope { wall: Wall::from_micros(0), messages, stamp: None, flow: None });
        seen(&links.on_frame(now, session, &payload, |_| Known::default()))
    };
    let upto = |index| Some((Term(3), LogIndex(index)));
    assert_eq!(seen_boot(Promise { term: Term(3), upto: upto(9) }), None);
    assert_eq!(seen_boot(Promise { term: Term(3), upto: upto(10) }), Some(Boot(4)));
}

#[test]
fn a_server_that_does_not_know_the_clusters_level_is_refused_with_both_versions() {
    let old = |server: bool| Hello {
        server,
        version: "0.1.0".to_owned(),
        level: Level::FIRST,
        ..hello("b", 1, 1)
    };
    let mut pair = Pair::new(hello("a", 1, 1), old(true));
    pair.a.set_level(Level(2), "0.2.0");
    let (at_a, at_b) = pair.meet();
    let expected =
        "version 0.2.0 raised the cluster to level 2, but version 0.1.0 supports only level 1";
    for events in [at_a, at_b] {
        assert!(format!("{events:?}").contains(expected), "{events:?}");
    }
    // An agent is accepted, because it reads neither the log nor snapshots.
    let mut pair = Pair::new(hello("a", 1, 1), old(false));
    pair.a.set_level(Level(2), "0.2.0");
    assert!(matches!(pair.meet().0[..], [LinkEvent::Up(_), ..]));
}

#[test]
fn a_rejected_namesake_is_reported_only_while_both_nodes_live() {
    let at = |secs: u64| Mono::from_micros(secs * 1_000_000);
    let greet = |links: &mut Links, secs, session, hello: &Hello| {
        let (now, session) = (at(secs), SessionId(session));
        links.on_connected(now, session, None, somebody());
        links.on_hello(now, session, hello.clone(), &|_| Known::default(), &mut Vec::new());
    };
    let holder = hello("a", 1, 1);
    let copy = Hello { peer_addr: "other:6868".to_owned(), ..hello("a", 1, 2) };
    let (incarnation, id) = (Incarnation(2), NodeId::derive(&holder.name, Incarnation(2)));
    for second in [Hello { incarnation, id, ..copy.clone() }, copy] {
        let links = &mut Links::new(hello("b", 1, 9), BTreeMap::new(), 1);
        greet(links, 1, 1, &holder);
        greet(links, 2, 2, &second);
        assert_eq!(links.namesakes(at(3)), [], "the first one may be dead");
        links.peers.get_mut(&holder.id).unwrap().heard = at(4);
        assert_eq!(links.namesakes(at(4)), [(holder.name.clone(), "other:6868".to_owned())]);
        assert_eq!(links.namesakes(at(30)), [], "it has stopped trying");
        links.on_disconnected(at(5), SessionId(1));
        greet(links, 6, 3, &second);
        assert_eq!(links.namesakes(at(6)), [], "it has taken over");

        let links = &mut Links::new(hello("b", 1, 9), BTreeMap::new(), 1);
        greet(links, 1, 1, &holder);
        greet(links, 2, 2, &second);
        greet(links, 12, 3, &second);
        assert_eq!(links.namesakes(at(12)).len(), 1, "an idle agent sends nothing");
    }
}

#[test]
fn new_node_that_answers_at_the_address_of_its_namesake_ends_the_half_open_session() {
    let old = hello("a", 1, 1);
    let (incarnation, id) = (Incarnation(2), NodeId::derive(&old.name, Incarnation(2)));
    let wiped = Hello { incarnation, id, ..hello("a", 1, 2) };
    for (new, is_dialed, takes_over) in [
        (wiped.clone(), true, true),
        (wiped.clone(), false, false),
        (Hello { peer_addr: "other:6868".to_owned(), ..wiped.clone() }, true, false),
        (Hello { cluster: Some(ClusterId(8)), ..wiped }, true, false),
    ] {
        let (now, mut events) = (Mono::from_micros(1), Vec::new());
        let mut links = Links::new(hello("b", 1, 9), BTreeMap::new(), 1);
        links.on_connected(now, SessionId(1), None, somebody());
        links.on_hello(now, SessionId(1), old.clone(), &|_| Known::default(), &mut Vec::new());
        links.want(now, BTreeMap::from([(id, new.peer_addr.clone())]));
        links.on_timeout(now);
        links.on_connected(now, SessionId(2), is_dialed.then_some(DialId(1)), somebody());
        links.on_hello(now, SessionId(2), new, &|_| Known::default(), &mut events);
        assert_eq!(is_up(&events), takes_over, "{events:?}");
        assert_eq!(links.session_of(old.id).is_none(), takes_over);
    }
}
