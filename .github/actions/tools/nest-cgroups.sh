#!/bin/sh
# Lets a container engine run inside a privileged container. With cgroups 2, a group that has processes cannot enable
# controllers for its children, so this moves all processes of the container into a child group.
set -eu
cd /sys/fs/cgroup
# Neither cgroups 1 nor the root group of a machine has this file, or that rule.
[ -e cgroup.type ] || exit 0
mkdir -p job
controllers=$(sed 's/[^ ][^ ]*/+&/g' cgroup.controllers)
# Processes may start or end meanwhile.
for _ in 1 2 3 4 5; do
    processes=$(cat cgroup.procs)
    for pid in $processes; do echo "$pid" 2> /dev/null > job/cgroup.procs || true; done
    if echo "$controllers" > cgroup.subtree_control; then exit 0; fi
    sleep 1
done
echo "nest-cgroups: cannot enable $controllers in /sys/fs/cgroup" >&2
exit 1
