use super::*;

const HOUR: Duration = Duration::from_secs(3_600);
const SECOND: Duration = Duration::from_secs(1);

/// A time later than any other in these tests.
const ALWAYS: Mono = Mono::from_micros(u64::MAX);

fn name(text: &str) -> NodeName {
    NodeName::new(text).unwrap()
}

fn server(id: u64, role: Role) -> Server {
    Server {
        id: NodeId(id),
        name: name(&format!("s{id}")),
        addr: format!("10.0.0.{id}:6868"),
        role,
        matched: Some(LogIndex(100)),
        answered: ALWAYS,
        disk_full: false,
        health: Health::Alive,
        wish: Wish::Stay,
    }
}

fn dead(id: u64) -> Server {
    let health = Health::Dead { since: Mono::ZERO };
    Server { health, answered: Mono::ZERO, ..server(id, Role::Voter) }
}

/// Returns a voter that died at the start, which gossip has not noticed yet.
fn silent(id: u64) -> Server {
    Server { answered: Mono::ZERO, ..server(id, Role::Voter) }
}

fn present(server: &Server) -> Present {
    Present {
        id: server.id,
        name: server.name.clone(),
        addr: server.addr.clone(),
        wish: server.wish,
    }
}

fn voters<const N: usize>(ids: [u64; N]) -> BTreeSet<NodeId> {
    ids.map(NodeId).into()
}

fn view<'a>(servers: &'a [Server], present: &'a [Present]) -> View<'a> {
    View {
        leader: NodeId(1),
        servers,
        present,
        change: Change::Settled,
        committed: LogIndex(100),
        last: LogIndex(100),
    }
}

fn step(servers: &[Server], present: &[Present]) -> Option<Step> {
    Autopilot::new(72 * HOUR).next_step(Mono::ZERO + HOUR, &view(servers, present))
}

fn three() -> Vec<Server> {
    [1, 2, 3].map(|id| server(id, Role::Voter)).to_vec()
}

#[test]
fn a_new_server_follows_first_and_votes_when_it_has_what_was_committed_as_it_came() {
    let mut servers = three();
    let mut newcomer = server(4, Role::Learner);
    let add = step(&servers, &[present(&newcomer)]);
    let addr = newcomer.addr.clone();
    assert_eq!(add, Some(Step::AddLearner { id: NodeId(4), name: name("s4"), addr }));

    let mut autopilot = Autopilot::new(72 * HOUR);
    newcomer.matched = None;
    servers.push(newcomer);
    assert_eq!(autopilot.next_step(Mono::ZERO, &view(&servers, &[])), None);
    servers[3].matched = Some(LogIndex(99));
    assert_eq!(autopilot.next_step(Mono::ZERO, &view(&servers, &[])), None);
    servers[3].matched = Some(LogIndex(100));
    let later = View { committed: LogIndex(500), ..view(&servers, &[]) };
    let promote = Step::Promote { id: NodeId(4), voters: voters([1, 2, 3, 4]) };
    assert_eq!(autopilot.next_step(Mono::ZERO, &later), Some(promote));
}

#[test]
fn nothing_is_changed_while_a_change_is_under_way() {
    let (servers, newcomers) = (three(), [present(&server(4, Role::Learner))]);
    let busy = View { change: Change::InFlight, ..view(&servers, &newcomers) };
    assert_eq!(Autopilot::new(HOUR).next_step(Mono::ZERO, &busy), None);
}

#[test]
fn the_new_life_of_a_server_takes_the_place_of_its_dead_one() {
    let mut reborn = server(9, Role::Learner);
    reborn.name = name("s3");
    let mut servers = vec![server(1, Role::Voter), server(2, Role::Voter), dead(3)];
    assert!(matches!(step(&servers, &[present(&reborn)]), Some(Step::AddLearner { .. })));
    servers.push(reborn);
    let replace = Step::Replace { old: NodeId(3), new: NodeId(9), voters: voters([1, 2, 9]) };
    assert_eq!(step(&servers, &[]), Some(replace));
}

#[test]
fn a_second_server_of_a_living_ones_name_is_not_let_in() {
    let mut twin = server(9, Role::Learner);
    twin.name = name("s3");
    let mut servers = three();
    assert_eq!(step(&servers, &[present(&twin)]), None);
    servers.push(twin);
    assert_eq!(step(&servers, &[]), None);
}

#[test]
fn a_dead_server_is_removed_after_the_grace_and_only_while_a_quorum_stays() {
    let mut autopilot = Autopilot::new(72 * HOUR);
    let one_dead = [server(1, Role::Voter), server(2, Role::Voter), dead(3)];
    let (early, late) = (Mono::ZERO + 71 * HOUR, Mono::ZERO + 72 * HOUR);
    assert_eq!(autopilot.next_step(early, &view(&one_dead, &[])), None);
    let remove = Step::Remove { id: NodeId(3), voters: voters([1, 2]) };
    assert_eq!(autopilot.next_step(late, &view(&one_dead, &[])), Some(remove));

    let two_dead = [server(1, Role::Voter), dead(2), dead(3)];
    assert_eq!(autopilot.next_step(late, &view(&two_dead, &[])), None);
}

#[test]
fn who_was_asked_to_leave_is_removed_and_the_leader_hands_over_first() {
    let mut servers = three();
    servers[1].wish = Wish::Leave;
    let remove = Step::Remove { id: NodeId(2), voters: voters([1, 3]) };
    assert_eq!(step(&servers, &[]), Some(remove));
    servers[0].wish = Wish::Leave;
    servers[1].wish = Wish::Stay;
    servers[2].matched = Some(LogIndex(101));
    assert_eq!(step(&servers, &[]), Some(Step::HandOver { to: NodeId(3) }));
    assert_eq!(step(&servers[..1], &[]), None);
}

#[test]
fn who_was_asked_to_leave_is_not_taken_in_again() {
    let leaver = Server { wish: Wish::Leave, ..server(4, Role::Learner) };
    assert_eq!(step(&three(), &[present(&leaver)]), None);
}

#[test]
fn a_server_that_moved_gets_its_new_address() {
    let servers = three();
    let mut moved = present(&servers[1]);
    moved.addr = "10.9.9.9:6868".to_owned();
    let (id, name, addr) = (moved.id, moved.name.clone(), moved.addr.clone());
    assert_eq!(step(&servers, &[moved]), Some(Step::Readdress { id, name, addr }));
}

#[test]
fn a_dead_learner_goes_when_its_new_life_is_there() {
    let mut servers = three();
    servers.push(Server { role: Role::Learner, ..dead(4) });
    assert_eq!(step(&servers, &[]), None);
    let mut reborn = server(9, Role::Learner);
    reborn.name = name("s4");
    servers.push(Server { matched: None, ..reborn.clone() });
    let reborn = [present(&reborn)];
    assert_eq!(step(&servers, &reborn), Some(Step::RemoveLearner { id: NodeId(4) }));
}

#[test]
fn nobody_goes_whom_the_quorum_needs_whatever_gossip_says() {
    let now = Mono::ZERO + 2 * SECOND;
    let mut autopilot = Autopilot::new(72 * HOUR);
    let mut servers = vec![server(1, Role::Voter), server(2, Role::Voter), silent(3)];
    servers[1].wish = Wish::Leave;
    assert_eq!(autopilot.next_step(now, &view(&servers, &[])), None);
    let refused = autopilot.check_without(now, &view(&servers, &[]), NodeId(2));
    assert_eq!(refused, Err(vec![name("s3")]));

    // A leader that cannot be removed keeps its leadership.
    (servers[0].wish, servers[1].wish) = (Wish::Leave, Wish::Stay);
    assert_eq!(autopilot.next_step(now, &view(&servers, &[])), None);

    // A voter with a full disk answers, but confirms no entries.
    servers[2] = Server { disk_full: true, ..server(3, Role::Voter) };
    assert_eq!(autopilot.next_step(now, &view(&servers, &[])), None);
    servers[2].disk_full = false;
    let hand_over = Some(Step::HandOver { to: NodeId(3) });
    assert_eq!(autopilot.next_step(now, &view(&servers, &[])), hand_over);
}

#[test]
fn refusal_names_the_leaving_server_if_its_removal_needs_it() {
    let now = Mono::ZERO + 2 * SECOND;
    let autopilot = Autopilot::new(72 * HOUR);
    let full = |id| Server { disk_full: true, ..server(id, Role::Voter) };
    let servers = [server(1, Role::Voter), full(2), full(3)];
    let missing = |count| autopilot.check_without(now, &view(&servers[..count], &[]), NodeId(2));
    assert_eq!(missing(2), Err(vec![name("s2")]));
    assert_eq!(missing(3), Err(vec![name("s2"), name("s3")]));
}

#[test]
fn a_change_waits_for_answers_to_what_was_sent_since_it_was_wanted() {
    let millis = Duration::from_millis;
    let now = Mono::ZERO + millis(200);
    let mut autopilot = Autopilot::new(72 * HOUR);
    let mut servers = three();
    servers[1].wish = Wish::Leave;
    servers[2].answered = Mono::ZERO + millis(150);
    assert_eq!(autopilot.next_step(now, &view(&servers, &[])), None);
    assert!(autopilot.is_waiting());

    // An answer does not suffice if the server has not written everything that the log held at that
    // time.
    servers[2].answered = now + millis(50);
    servers[2].matched = Some(LogIndex(99));
    let later = View { last: LogIndex(200), ..view(&servers, &[]) };
    assert_eq!(autopilot.next_step(now + millis(100), &later), None);
    servers[2].matched = Some(LogIndex(100));
    let later = View { last: LogIndex(200), ..view(&servers, &[]) };
    let remove = Step::Remove { id: NodeId(2), voters: voters([1, 3]) };
    assert_eq!(autopilot.next_step(now + millis(200), &later), Some(remove));
    assert!(!autopilot.is_waiting());
}

#[test]
fn answers_that_were_awaited_for_a_promotion_do_not_confirm_a_removal() {
    let mut autopilot = Autopilot::new(72 * HOUR);
    let now = Mono::ZERO + SECOND;
    let learner = Server { answered: now - SECOND / 10, ..server(2, Role::Learner) };
    assert_eq!(autopilot.next_step(now, &view(&[server(1, Role::Voter), learner], &[])), None);
    assert!(autopilot.is_waiting());

    // The user of the engine has added two voters meanwhile. Both changes end with 1 and 2.
    let mut servers = three();
    (servers[1].answered, servers[2].answered, servers[2].wish) = (now, now, Wish::Leave);
    let later = now + SECOND / 10;
    assert_eq!(autopilot.next_step(later, &view(&servers, &[])), None);
    servers[1].answered = later;
    let remove = Step::Remove { id: NodeId(3), voters: voters([1, 2]) };
    assert_eq!(autopilot.next_step(later, &view(&servers, &[])), Some(remove));
}

#[test]
fn a_newcomer_takes_the_place_of_a_dead_voter_and_waits_until_it_is_sure() {
    let mut autopilot = Autopilot::new(72 * HOUR);
    let newcomer = server(4, Role::Learner);
    let servers = [server(1, Role::Voter), server(2, Role::Voter), silent(3), newcomer];
    for seconds in [1, 4] {
        let at = Mono::ZERO + seconds * SECOND;
        assert_eq!(autopilot.next_step(at, &view(&servers, &[])), None, "{seconds}");
    }
    let replace = Step::Replace { old: NodeId(3), new: NodeId(4), voters: voters([1, 2, 4]) };
    let at = Mono::ZERO + 5 * SECOND;
    assert_eq!(autopilot.next_step(at, &view(&servers, &[])), Some(replace));
}

#[test]
fn a_newcomer_gets_a_vote_of_its_own_only_if_every_voter_answers() {
    let now = Mono::ZERO + SECOND;
    let mut autopilot = Autopilot::new(72 * HOUR);
    let mut servers = three();
    servers.push(server(4, Role::Learner));
    servers[2].answered = Mono::ZERO + Duration::from_millis(950);
    assert_eq!(autopilot.next_step(now, &view(&servers, &[])), None);
    servers[2].answered = now;
    let promote = Step::Promote { id: NodeId(4), voters: voters([1, 2, 3, 4]) };
    assert_eq!(autopilot.next_step(now, &view(&servers, &[])), Some(promote));
}

#[test]
fn five_voters_stay_five_when_two_of_them_die() {
    let mut autopilot = Autopilot::new(72 * HOUR);
    let servers = [1, 2, 3].map(|id| server(id, Role::Voter));
    let servers: Vec<Server> = servers.into_iter().chain([4, 5].map(dead)).collect();
    for hours in [0, 1, 71] {
        let at = Mono::ZERO + 10 * SECOND + hours * HOUR;
        assert_eq!(autopilot.next_step(at, &view(&servers, &[])), None, "{hours}");
    }
    let remove = Step::Remove { id: NodeId(4), voters: voters([1, 2, 3, 5]) };
    let late = Mono::ZERO + 72 * HOUR;
    assert_eq!(autopilot.next_step(late, &view(&servers, &[])), Some(remove));
}

#[test]
fn a_learner_goes_when_it_is_asked_to_or_dead_for_longer_than_the_grace() {
    let mut servers = three();
    servers.push(Server { wish: Wish::Leave, ..server(4, Role::Learner) });
    let remove = Some(Step::RemoveLearner { id: NodeId(4) });
    assert_eq!(step(&servers, &[]), remove);
    servers[3] = Server { role: Role::Learner, ..dead(4) };
    let mut autopilot = Autopilot::new(HOUR);
    let before = Mono::ZERO + (HOUR - Duration::from_micros(1));
    assert_eq!(autopilot.next_step(before, &view(&servers, &[])), None);
    assert_eq!(autopilot.next_step(Mono::ZERO + HOUR, &view(&servers, &[])), remove);
}

#[test]
fn a_leader_that_leaves_hands_over_to_one_that_stays_and_can_write() {
    let mut servers = [1, 2, 3, 4, 5].map(|id| server(id, Role::Voter)).to_vec();
    servers[0].wish = Wish::Leave;
    servers[1].matched = Some(LogIndex(109));
    servers[1].disk_full = true;
    servers[2].matched = Some(LogIndex(108));
    servers[2].answered = Mono::ZERO;
    servers[3].matched = Some(LogIndex(101));
    // Three of five voters are a quorum, but two of the four remaining ones are not.
    assert_eq!(step(&servers, &[]), None);
    servers[2].answered = ALWAYS;
    servers.push(Server { matched: Some(LogIndex(110)), ..server(6, Role::Learner) });
    assert_eq!(step(&servers, &[]), Some(Step::HandOver { to: NodeId(3) }));
}

#[test]
fn of_several_silent_voters_the_one_that_is_silent_for_longest_is_replaced() {
    let mut autopilot = Autopilot::new(72 * HOUR);
    let mut servers = [1, 2, 3, 4, 5].map(|id| server(id, Role::Voter)).to_vec();
    servers[3].answered = Mono::ZERO + SECOND;
    servers[4].answered = Mono::ZERO;
    servers.push(server(6, Role::Learner));
    let replace = Step::Replace { old: NodeId(5), new: NodeId(6), voters: voters([1, 2, 3, 4, 6]) };
    let at = Mono::ZERO + 20 * SECOND;
    assert_eq!(autopilot.next_step(at, &view(&servers, &[])), Some(replace));
    // A leader does not count as silent itself, and a silent learner does not get a vote.
    servers[0].answered = Mono::ZERO;
    servers[5].answered = Mono::ZERO;
    assert_eq!(autopilot.next_step(at, &view(&servers, &[])), None);
}
