//! The world of madsim. Its scheduler runs ready tasks in an order of its own. Its network carries
//! the packets and cuts the links. A crash of a machine ends its tasks.
//!
//! Each machine is a madsim node. Its first task carries out the orders of the simulated cluster:
//! wake something at a time, send a packet. The first task of the simulation itself handles
//! everything that belongs to no machine, such as the plan and the clients.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::time::Mono;
use madsim::Config;
use madsim::net::{Endpoint, NetSim};
use madsim::runtime::{Handle, Runtime};
use madsim::task::{NodeId as Machine, spawn_local};
use madsim::time::{TimeHandle, sleep};

use crate::clock::MONO_BEGIN;
use crate::cluster::network::Fate;
use crate::cluster::sessions::{PEER_PORT, Packet, addr_of, host_of};
use crate::cluster::{Control, Event, Sent, Sim, Todo};
use crate::mailbox::Mailbox;
use crate::plan::Plan;
use crate::run::{Look, Report, finish};

/// The longest simulated time. A run that takes longer hangs.
const TIME_MAX: Duration = Duration::from_secs(7 * 86_400);

/// Number of packets that a machine receives at once. madsim delays each by a millisecond while it
/// is received, so one receiver alone would accept only a thousand a second.
const RECEIVERS: usize = 32;

/// The tag of all packets, which madsim requires.
const TAG: u64 = 0;

thread_local! {
    /// The run of this thread. madsim restarts a machine from a closure without data, which finds
    /// the run here.
    static CURRENT: RefCell<Option<Rc<World>>> = const { RefCell::new(None) };
}

/// An order for a task.
enum Order {
    /// Handle an event at a time.
    At(Mono, Event),
    /// Send a packet after a delay.
    Send { to: usize, packet: Packet, by: Duration },
    /// The run is over.
    Over,
}

struct World {
    sim: RefCell<Option<Sim>>,
    orders: Vec<Mailbox<Order>>,
    /// Orders for everything that belongs to no machine.
    outside: Mailbox<Order>,
    machines: RefCell<Vec<Machine>>,
    /// The number of the present start of each machine's node, if it runs.
    starts: RefCell<Vec<Option<u64>>>,
    last_start: Cell<u64>,
}

/// Runs a plan in madsim's world. It gets a thread of its own, because madsim seeds the hash maps
/// of a thread only once.
pub(crate) fn run(plan: &Plan, look: Look) -> Report {
    let plan = plan.clone();
    let thread = std::thread::Builder::new().name("madsim".to_owned());
    let thread = thread.spawn(move || {
        let _planted = crate::planted::plant(&plan);
        let mut config = Config::default();
        let latency = crate::cluster::network::common_latency(&plan.options);
        let micros = Duration::from_micros;
        config.net.send_latency = micros(latency.from)..micros(latency.to.max(latency.from + 1));
        let mut runtime = Runtime::with_seed_and_config(plan.options.seed, config);
        runtime.set_time_limit(TIME_MAX);
        let report = runtime.block_on(drive(plan, look));
        CURRENT.with(|current| current.borrow_mut().take());
        report
    });
    match thread.expect("a thread can be started").join() {
        Ok(report) => report,
        Err(panic) => std::panic::resume_unwind(panic),
    }
}

async fn drive(plan: Plan, look: Look) -> Report {
    let sim = Sim::new(&plan, look);
    let count = plan.options.machines();
    let world = Rc::new(World {
        sim: RefCell::new(Some(sim)),
        orders: (0..count).map(|_| Mailbox::default()).collect(),
        outside: Mailbox::default(),
        machines: RefCell::default(),
        starts: RefCell::new(vec![None; count]),
        last_start: Cell::new(0),
    });
    CURRENT.with(|current| *current.borrow_mut() = Some(Rc::clone(&world)));
    for host in 0..count {
        let handle = Handle::current();
        let node = handle.create_node().name(format!("n{}", host + 1));
        let node = node.ip(addr_of(host, 0).ip()).init(move || run_machine(host)).build();
        world.machines.borrow_mut().push(node.id());
    }
    world.carry_out();
    loop {
        match world.outside.pop().await {
            Order::At(at, event) => world.at(at, event),
            Order::Send { .. } => {}
            Order::Over => break,
        }
    }
    for &machine in &*world.machines.borrow() {
        Handle::current().kill(machine);
    }
    let sim = world.sim.borrow_mut().take();
    finish(sim.expect("the simulation ends once"))
}

/// The first task of a machine, once for each start of its node.
async fn run_machine(host: usize) {
    let world = CURRENT.with(|current| current.borrow().clone());
    let Some(world) = world else { return };
    let Some(start) = world.starts.borrow()[host] else { return };
    let endpoint = Endpoint::bind(addr_of(host, PEER_PORT)).await;
    let endpoint = Arc::new(endpoint.expect("the ports of a machine are free"));
    for _ in 0..RECEIVERS {
        spawn_local(receive(Rc::clone(&world), Arc::clone(&endpoint), host));
    }
    // The event may have ended this start and begun the next one, whose orders are not for this
    // task.
    while world.starts.borrow()[host] == Some(start) {
        match world.orders[host].pop().await {
            Order::At(at, event) => world.at(at, event),
            Order::Send { to, packet, by } => {
                spawn_local(send(Arc::clone(&endpoint), to, packet, by));
            }
            Order::Over => return,
        }
    }
}

async fn later(world: Rc<World>, by: Duration, event: Event) {
    sleep(by).await;
    world.handle(event);
}

async fn send(endpoint: Arc<Endpoint>, to: usize, packet: Packet, by: Duration) {
    if !by.is_zero() {
        sleep(by).await;
    }
    // A packet that cannot be sent is lost.
    let _ = endpoint.send_to_raw(addr_of(to, PEER_PORT), TAG, Box::new(packet)).await;
}

async fn receive(world: Rc<World>, endpoint: Arc<Endpoint>, host: usize) {
    loop {
        let Ok((payload, from)) = endpoint.recv_from_raw(TAG).await else { return };
        if let (Ok(packet), Some(from)) = (payload.downcast::<Packet>(), host_of(from)) {
            world.handle(Event::Packet { from, to: host, packet: *packet });
        }
    }
}

fn now() -> Mono {
    MONO_BEGIN + TimeHandle::current().elapsed()
}

impl World {
    /// Schedules an event in a task of the machine whose task calls this. An event that is due now
    /// needs no task: madsim has already chosen the order of the machines.
    fn at(self: &Rc<Self>, at: Mono, event: Event) {
        let by = at.saturating_since(now());
        if by.is_zero() {
            self.handle(event);
        } else {
            spawn_local(later(Rc::clone(self), by, event));
        }
    }

    /// Handles an event, and carries out its orders.
    fn handle(&self, event: Event) {
        let is_finished = {
            let mut sim = self.sim.borrow_mut();
            // Other tasks still wake up between the last event and the end of the runtime.
            let Some(sim) = sim.as_mut().filter(|sim| !sim.is_finished()) else { return };
            sim.handle(now(), event);
            sim.is_finished()
        };
        self.carry_out();
        if is_finished {
            self.outside.push(Order::Over);
        }
    }

    /// Carries out what the simulated cluster requests.
    fn carry_out(&self) {
        let mut todo = Todo::default();
        let mut sim = self.sim.borrow_mut();
        let Some(sim) = sim.as_mut() else { return };
        sim.take(&mut todo);
        // First, because the start of a machine discards the orders that wait for it.
        for control in todo.control {
            self.control(sim, control);
        }
        for (at, event) in todo.due {
            // An event of a node waits in a task of its machine, which a crash ends.
            match event.owner() {
                Some((host, _)) => self.orders[host].push(Order::At(at, event)),
                None => self.outside.push(Order::At(at, event)),
            }
        }
        for Sent { from, to, packet } in todo.sent {
            let Fate { first, again } = sim.net().delay(from, to, &packet);
            // madsim decides when it arrives, so the log shows when it leaves.
            sim.trace_packet(from, to, &packet, first.map(|by| now() + by));
            for by in [again, first].into_iter().flatten() {
                self.orders[from].push(Order::Send { to, packet: packet.clone(), by });
            }
        }
    }

    fn control(&self, sim: &mut Sim, control: Control) {
        let machine = |host: usize| self.machines.borrow()[host];
        match control {
            Control::Up(host) => {
                while self.orders[host].try_pop().is_some() {}
                self.last_start.set(self.last_start.get() + 1);
                self.starts.borrow_mut()[host] = Some(self.last_start.get());
                Handle::current().restart(machine(host));
            }
            Control::Down(host) => {
                self.starts.borrow_mut()[host] = None;
                Handle::current().kill(machine(host));
            }
            Control::Link(from, to) => {
                let net = NetSim::current();
                match sim.net().is_cut(from, to) {
                    true => net.clog_link(machine(from), machine(to)),
                    false => net.unclog_link(machine(from), machine(to)),
                }
            }
        }
    }
}
