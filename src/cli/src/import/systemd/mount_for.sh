mount_for() {
  case $1 in /*[!/]*) ;; *) return 0 ;; esac
  mount_for "$(dirname "$1")" || return
  ! mountpoint -q "$1" || return 0
  if [ -d /run/systemd/system ]; then
    _unit=$(systemd-escape --path --suffix=mount "$1") && _state=$(systemctl show -p LoadState "$_unit") || return
    [ "$_state" != LoadState=loaded ] || systemctl --no-ask-password start "$_unit"
  elif findmnt --fstab --mountpoint "$1" >/dev/null 2>&1; then
    mount --target "$1"
  fi
}
