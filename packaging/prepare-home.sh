#!/bin/sh
# Creates the home directory of the account cronclave. The packages run it after an installation, and the unit
# before each start. A home that an administrator has chosen stays as it is.
#
# Packages before 0.7.0 used the data directory as the home. Such an account gets the new one, with links to the
# files of its jobs. Nothing is moved, because jobs may be running, or may use the old paths.
set -eu
data=/var/lib/cronclave home=/var/lib/cronclave-home variables=/run/cronclave-home.env

# link_job_files DIR: links all entries of the data directory that are not the node's own.
link_job_files() {
    for path in "$data"/* "$data"/.[!.]*; do
        case ${path##*/} in
            log | snapshots | history | trust | outputs | running | supervisors) ;;
            lock | superblock | reserved-space | node.json | next-node.json | moves.json | access.json) ;;
            local-token | local-url | https-ca.pem | *.tmp) ;;
            damaged-* | before-move-* | before-recovery-* | before-restore-*) ;;
            *) [ ! -e "$path" ] || ln -s "$path" "$1/" ;;
        esac
    done
}

rm -f "$variables"
current=$(getent passwd cronclave | cut -d : -f 6)
[ "$current" = "$home" ] || [ "$current" = "$data" ] || exit 0

if [ ! -e "$home" ]; then
    # The account gets the directory last, so that no job can redirect what root writes there.
    new=$(mktemp -d "$home.XXXXXX")
    [ "$current" != "$data" ] || link_job_files "$new"
    chmod 750 "$new"
    chown cronclave: "$new"
    mv -T "$new" "$home"
fi

# usermod rejects an account that has processes, and runs survive a restart. Until a start without runs, the unit
# reads HOME from a file, unless a drop-in has set another user or home.
if [ "$current" = "$data" ] && ! error=$(usermod --home "$home" cronclave 2>&1); then
    echo "Jobs get HOME=$home. The account cronclave is changed at the next start without runs ($error)."
    case ${USER:-}:${HOME:-} in
        "cronclave:$data" | "cronclave:$home") echo "HOME=$home" > "$variables" ;;
    esac
fi
