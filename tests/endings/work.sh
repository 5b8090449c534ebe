#!/bin/sh
# `work.sh FOLDER [PROGRAM...]` holds the lock of a case until it is killed or released, for at most five minutes.
# PROGRAM replaces the wait, and gets the folder as its last argument.
folder=$1
shift
exec 9< "$folder/lock" 8< "$folder/../release"
flock 9
grep '^0::' /proc/self/cgroup > "$folder/cgroup"
echo "$$" > "$folder/held"
[ $# = 0 ] || exec "$@" "$folder"
exec flock --shared --timeout 300 8
