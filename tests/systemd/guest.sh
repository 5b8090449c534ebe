#!/bin/bash
# shellcheck disable=SC2016
# Runs inside the machine as root. The first line that fails ends it, and is the last one told.
set -eu
trap 'echo "failed at line $LINENO: $BASH_COMMAND"; journalctl -u cronclave --no-pager -n 40' ERR
api=http://127.0.0.1:8080 group=/sys/fs/cgroup/system.slice/cronclave.service

fails() { if "$@"; then return 1; fi; }
put() { curl -fsS -o /dev/null "$api/v1/jobs" -H 'content-type: application/json' -d "$1"; }
# Runs a job to its end, and prints the run.
run() { curl -fsS -X POST "$api/v1/jobs/$1/run?wait=60s"; }
shell() { put "{\"name\":\"$1\",\"schedule\":\"@manually\",\"executor\":\"shell\",\"executor_config\":{\"shell\":\"true\",\"command\":\"$2\"$3}}"; }
eventually() { for _ in $(seq 240); do if "$@"; then return; fi; sleep 0.5; done; false; }
until_it_is() { for _ in $(seq 120); do [ "$(systemctl show cronclave -p "$1" --value)" != "$2" ] || return 0; sleep 1; done; false; }

dpkg -i /root/cronclave.deb
fails systemctl is-active -q cronclave
printf 'server: true\nbootstrap-expect: 1\nbind-addr: 127.0.0.1\nlog-format: journald\n' >> /etc/cronclave/cronclave.yml
systemctl start cronclave
until curl -fsS "$api/health?ready"; do sleep 0.2; done
echo "ok: it is installed, and starts when it is told to"

install -d -o root -g cronclave -m 2775 /srv/shared{,/source,/source/inner} /usr/local/reports /etc/reports
echo 'cronclave ALL = NOPASSWD: ALL' > /etc/sudoers.d/jobs
echo "127.0.1.1 $(hostname)" >> /etc/hosts
echo '* * * * * cronclave mkdir /tmp/cron && /usr/local/bin/ordinary-job.sh cron > /tmp/cron/output' > /etc/cron.d/job
shell ordinary '/usr/local/bin/ordinary-job.sh unit > /tmp/output' ''
run ordinary > /dev/null
# has_worked NAME OUTPUT: ordinary-job.sh had no failures, its mail has arrived, and its mount is visible here.
has_worked() {
  eventually grep -qs '^failures:' "$2" || true
  cat "$2"
  grep -qx 'failures: 0' "$2" && eventually grep -rqx "Subject: from $1" /var/mail && mountpoint -q "/mnt/$1"
}
has_worked unit /tmp/output
has_worked cron /tmp/cron/output
rm /etc/cron.d/job /etc/sudoers.d/jobs
echo "ok: a job can do what it can do under cron"

busy='timeout 6 sh -c \"while :; do :; done\"'
shell burn "$busy & $busy & wait; grep usage_usec /sys/fs/cgroup\$(cut -d: -f3 /proc/self/cgroup)/cpu.stat" ',"cpu_limit":"0.5"'
used=$(run burn | grep -o 'usage_usec [0-9]*' | cut -d' ' -f2)
[ "$used" -gt 2000000 ]
[ "$used" -lt 4000000 ]
echo "ok: two busy processes with half a processor took $used us of it in 6 s"

# The node measures the memory too, once a second, and is sometimes first. Its reason has the bytes that were used.
is_killed_by_kernel() {
  for _ in 1 2 3 4; do
    result=$(run eat)
    [[ $result == *'bytes used, 67108864 allowed'* ]] || break
    echo "the node was first: $result"
  done
  [[ $result == *'mem_limit exceeded: 67108864 bytes allowed'* ]] || { echo "$result"; return 1; }
}
shell eat "sleep 0.5; head -c 300000000 /dev/zero | tail -c 300000000 | wc -c" ',"mem_limit":"64M"'
is_killed_by_kernel
echo "ok: a run that takes too much memory ends, with the reason"

shell stray 'sleep 1; setsid sleep 1000 & sleep 600' ',"timeout":"3s"'
run stray | grep -q 'timeout after 3s'
fails pgrep -f 'sleep 1000'
echo "ok: nothing outlives a run that is killed"

main() { systemctl show cronclave -p MainPID --value; }
shows() { curl -fsS "$api/v1/$1" 2> /dev/null | grep -q "$2"; }
is_replaced() { [ "$(main)" != "$1" ] && [ "$(main)" != 0 ] && shows jobs/long/executions '"running"'; }
is_limited() { grep -qsx '50000 100000' "$group"/cronclave.*/cpu.max && grep -qsx 67108864 "$group"/cronclave.*/memory.max; }
is_empty() { ! pgrep -u cronclave > /dev/null; }
# Starts a run that ends with the exit code 7 when /tmp/end exists.
start_long() {
  rm -f /tmp/end /tmp/began
  curl -fsS -o /dev/null -X POST "$api/v1/jobs/long/run"
  eventually test -e /tmp/began
}
shell long 'echo before; touch /tmp/began; until [ -e /tmp/end ]; do sleep 1; done; echo after; exit 7' \
  ',"cpu_limit":"0.5","mem_limit":"64M"'
start_long
for step in 'systemctl restart cronclave' 'dpkg -i /root/cronclave.deb' 'kill -USR2 $(main)' 'kill -9 $(main)'; do
  before=$(main)
  eval "$step"
  eventually is_replaced "$before"
  eventually is_limited
  echo "ok: a run keeps going, with its limits, after $step"
done
is_killed_by_kernel
touch /tmp/end
eventually shows jobs/long/executions '"exit_code":7'
shows jobs/long/executions 'before\\nafter'
echo "ok: it ends with its output and its exit code, and new runs have limits"

start_long
echo 'max-runs: [' >> /etc/cronclave/cronclave.yml
fails systemctl restart cronclave
sleep 10
sed -i '$d' /etc/cronclave/cronclave.yml
systemctl reset-failed cronclave
systemctl restart cronclave
touch /tmp/end
eventually shows jobs/long '"error_count":2'
fails shows jobs/long/executions '"lost"'
echo "ok: a run survives starts that fail"

shell daemon 'setsid sleep 2000 > /dev/null 2>&1 &' ''
run daemon > /dev/null
start_long
(sleep 5; touch /tmp/end) &
systemctl stop cronclave
[ -e /tmp/end ]
eventually is_empty
fails systemctl is-failed -q cronclave
echo "ok: a stop waits for the runs, and leaves nothing"
systemctl start cronclave
eventually curl -fs -o /dev/null "$api/health?ready"
start_long
before=$(main)
systemctl stop --no-block cronclave
until_it_is ActiveState deactivating
kill -9 "$before"
eventually is_empty
echo "ok: nothing is left if the node dies during a stop"
systemctl reset-failed cronclave
systemctl start cronclave
eventually shows jobs/long/executions '"lost"'
start_long
(sleep 5; touch /tmp/end) &
/var/lib/dpkg/info/cronclave.postinst configure 0.4.0-1
[ -e /tmp/end ]
systemctl is-active -q cronclave
echo "ok: the upgrade from a version that does not know SIGUSR2 waits for the runs"

systemctl reset-failed cronclave
systemctl reload cronclave
systemctl restart cronclave
kill -9 "$(systemctl show cronclave -p MainPID --value)"
until_it_is NRestarts 1
until_it_is ActiveState active
echo "ok: it starts again when it was killed"
kill -STOP "$(systemctl show cronclave -p MainPID --value)"
until_it_is NRestarts 2
until_it_is ActiveState active
echo "ok: it starts again when it does not answer any more"
[ "$(wc -l < "$group/agent/cgroup.procs")" = 1 ]

# drop_in LINE...: replaces the local settings of the unit.
drop_in() {
  mkdir -p /etc/systemd/system/cronclave.service.d
  printf '%s\n' '[Service]' "$@" > /etc/systemd/system/cronclave.service.d/local.conf
  systemctl daemon-reload
}
is_ready() { curl -fs -o /dev/null "$api/health?ready"; }
has_home() { eventually is_ready && run home | grep -qF "home=$1,"; }
account_home() { getent passwd cronclave | cut -d: -f6; }
data=/var/lib/cronclave home=/var/lib/cronclave-home
eventually is_ready
shell home 'echo home=$HOME,' ''
# The account and the unit as packages before 0.7.0 had them
systemctl stop cronclave
eventually is_empty
usermod --home $data cronclave
rm -r $home
runuser -u cronclave -- sh -c 'mkdir ~/.ssh; echo key > ~/.ssh/id; echo text > ~/"a report"'
drop_in ExecStartPre=
systemctl start cronclave
has_home $data
start_long
drop_in
for step in 'dpkg -i /root/cronclave.deb' 'systemctl restart cronclave'; do
  before=$(main)
  $step
  eventually is_replaced "$before"
  has_home $home
done
diff <(LC_ALL=C ls -A $home) <(printf '%s\n' .ssh 'a report')
shell files 'cat ~/.ssh/id ~/a*' ''
run files | grep -qF 'key\ntext'
touch /tmp/end
systemctl stop cronclave
eventually is_empty
systemctl start cronclave
[ "$(account_home)" = $home ]
has_home $home
echo "ok: an upgrade gives jobs a home of their own, with their files, while a run continues"

drop_in TimeoutStopSec=30s
systemctl restart cronclave
eventually is_ready
shell tidy "trap 'touch /tmp/tidied; exit' TERM; touch /tmp/untidy; sleep 600 & wait" ''
curl -fsS -o /dev/null -X POST "$api/v1/jobs/tidy/run"
eventually test -e /tmp/untidy
systemctl stop cronclave
[ -e /tmp/tidied ]
fails systemctl is-failed -q cronclave
echo "ok: a run that outlasts a stop gets SIGTERM, within the time that a drop-in sets"

drop_in "$(cat /usr/share/doc/cronclave/root.conf)"
systemctl start cronclave
has_home /root
shell other 'id -un; touch ~/file && echo $HOME' ',"su":"cronclave"'
run other | grep -qF "cronclave\\n$home"
echo "ok: with root.conf, each job has the home of its account"

# pam_systemd moves the command of `su -` out of the unit, into the control group of a login session.
useradd --create-home app
touch /run/work.lock
work="su - app -c 'flock /run/work.lock sleep 3000 | cat'" probe='flock -n /run/work.lock echo free > /run/retry'
put '{"name":"login","schedule":"@manually","lease":"20s","concurrency":"forbid","retries":1,
  "command":"if mkdir /run/first; then '"$work; else $probe"'; fi"}'
curl -fsS -o /dev/null -X POST "$api/v1/jobs/login/run"
eventually pgrep -u app -x sleep
grep '/user.slice/.*/session-' "/proc/$(pgrep -u app -x sleep)/cgroup"
before=$(main)
kill -STOP "$before"
# The watchdog would replace the node after a minute.
flock --timeout 40 /run/work.lock true
kill -CONT "$before"
eventually grep -qsx free /run/retry
shows jobs/login/executions '"reason":"[^"]*lease'
systemctl stop cronclave
echo "ok: a lease ends a command under su -, before its retry starts"

mv /etc/cronclave/{cronclave,other}.yml
drop_in ExecStart= 'ExecStart=/usr/bin/cronclave agent --config=/etc/cronclave/other.yml'
systemctl start cronclave
dpkg -i /root/cronclave.deb
[ ! -e /etc/cronclave/cronclave.yml ]
eventually is_ready
mv /etc/cronclave/{other,cronclave}.yml
drop_in
echo "ok: an upgrade survives a deleted configuration file"

apt-get remove -yq cronclave > /dev/null
[ -d /var/lib/cronclave/log ]
[ -f /etc/cronclave/cronclave.yml ]
dpkg -i /root/cronclave.deb
systemctl start cronclave
until curl -fsS "$api/v1/jobs/eat" > /dev/null; do sleep 0.2; done
echo "ok: what was stored outlives the package"
systemctl stop cronclave
mount --bind $data $data
apt-get purge -yq cronclave > /dev/null
[ -z "$(ls -A $data)" ]
[ ! -e $home ]
[ ! -e /etc/cronclave/cronclave.yml ]
echo "all is well"
