use super::*;

/// Only servers that have run without interruption since the image know what a disk that was set
/// back is missing. Seeds 683534131 and 683534169 killed all of them, and lost acknowledged writes.
#[test]
fn nothing_befalls_the_others_while_a_disk_is_set_back() {
    let mut windows = 0;
    for seed in (0..400).chain([683_534_131, 683_534_169]) {
        let plan = generate(seed);
        for (number, step) in plan.steps.iter().enumerate() {
            let Action::SetBack(target) = step.action else { continue };
            let is_image = |step: &&Step| step.action == Action::Image(target);
            let image = plan.steps[..number].iter().rfind(is_image).expect("an image of it");
            let span = image.at..=step.at + RECOGNIZED;
            let inside = plan.steps.iter().filter(|step| span.contains(&step.at));
            let faults = inside.filter(|step| step.action.is_fault());
            let servers = 0..plan.options.servers;
            let others = faults.filter(|step| {
                let is_other = |of: &Target| match of {
                    Target::Host(host) => *of != target && servers.contains(host),
                    Target::After(_) => true,
                };
                step.action.targets().is_empty() || step.action.targets().iter().any(is_other)
            });
            assert_eq!(others.count(), 0, "seed {seed}:\n{plan}");
            windows += 1;
        }
    }
    assert!(windows > 10, "{windows} disks are set back");
}
