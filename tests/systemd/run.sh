#!/bin/sh
# Installs a Debian package of Cronclave on a machine with systemd, and tries there what needs one: the
# unit, ordinary jobs, limits of runs by control groups, restarts, upgrades, the watchdog, removal.
# `tests/systemd/run.sh PACKAGE`.
#
# QEMU emulates the machine, so it takes no virtualisation. Needs Debian, and root for its files.
set -eu
package=$(realpath "$1") here=$(cd "$(dirname "$0")" && pwd)
missing=
command -v mmdebstrap > /dev/null || missing="mmdebstrap"
command -v qemu-system-x86_64 > /dev/null || missing="$missing qemu-system-x86"
if [ -n "$missing" ]; then
  apt-get update -q
  # shellcheck disable=SC2086
  apt-get install -yq --no-install-recommends $missing
fi
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
mmdebstrap --quiet --variant=minbase --include=systemd-sysv,dbus,kmod,procps,initramfs-tools,linux-image-cloud-amd64,adduser,curl \
  --include=cron,postfix,bsd-mailx,rsync,sudo,iputils-ping,libpam-systemd bookworm "$dir/root"
cp "$package" "$dir/root/root/cronclave.deb"
cp "$here/guest.sh" "$dir/root/root/"
cp "$here/ordinary-job.sh" "$dir/root/usr/local/bin/"
cp "$here/guest.service" "$dir/root/etc/systemd/system/"
mkdir -p "$dir/root/etc/systemd/system/default.target.wants"
ln -s ../guest.service "$dir/root/etc/systemd/system/default.target.wants/"
mke2fs -q -t ext4 -d "$dir/root" "$dir/disk" 2G
timeout 1500 qemu-system-x86_64 -accel tcg,thread=multi -cpu max -smp 2 -m 2048 -nographic -no-reboot -nic none \
  -kernel "$dir/root/vmlinuz" -initrd "$dir/root/initrd.img" -drive "file=$dir/disk,format=raw,if=virtio" \
  -append "root=/dev/vda rw console=ttyS0 quiet systemd.show_status=0 systemd.mask=serial-getty@ttyS0.service" \
  < /dev/null | tee "$dir/log"
grep -q "^all is well" "$dir/log"
