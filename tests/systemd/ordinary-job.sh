#!/bin/sh
# A job that does what jobs under cron do, and prints each command that fails. guest.sh prepares the machine for it.
# shellcheck disable=SC2016
failures=0
try() { timeout 60 sh -ec "$1" 2>&1 || { echo "FAILED: $1"; failures=$((failures + 1)); }; }
cd "$(mktemp -d /srv/shared/job.XXXXXX)" || exit

# Programs with the setgid bit, file capabilities and the setuid bit
try "echo text | mail -s 'from $1' root"
try 'ping -qc 1 127.0.0.1 > /dev/null'
try 'sudo -n true'

# Directories with the setgid bit
try 'cp -r ../source cp; test -g cp/inner'
try 'rsync -a ../source/ rsync; test -g rsync/inner'
try 'tar -C .. -c source | tar xp; test -g source/inner'

# System directories in which the account may write
try 'touch /usr/local/reports/file /etc/reports/file'

# Maintenance of the machine
try 'sudo -n dmesg > /dev/null'
try 'sudo -n modprobe dummy'
try 'sudo -n sysctl -q vm.swappiness=50'
try 'sudo -n hostname "$(hostname)"'
try 'sudo -n date -s now > /dev/null'
try 'sudo -n chrt --fifo 1 true'
try "sudo -n mount --mkdir -t tmpfs tmpfs /mnt/$1"
try 'setarch -R true'

# The environment. flock starts $SHELL.
try 'flock lock -c true'
try 'test ! -e ~/node.json; echo line >> ~/log'
echo "failures: $failures"
