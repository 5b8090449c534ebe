exceeds() { [ "$2" != unlimited ] && { [ "$1" = unlimited ] || [ "$1" -gt "$2" ]; }; }
limit() {
  _soft=$2 _hard=$3
  _most=$(prlimit "--$1" --raw --noheadings --output HARD) || exit
  if [ "$1" = nofile ] && _open=$(cat /proc/sys/fs/nr_open) && exceeds "$_hard" "$_open"; then _hard=$_open; fi
  if exceeds "$_hard" "$_most" && ! prlimit "--$1=:$_hard" true 2>/dev/null; then
    echo "the limit $1 stays at $_most: the job has no right to raise it" >&2
    _hard=$_most
  fi
  if exceeds "$_soft" "$_hard"; then _soft=$_hard; fi
  _limits="$_limits --$1=$_soft:$_hard"
}
_limits=
