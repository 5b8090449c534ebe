# Kills the commands $1 seconds after a SIGTERM, so that there is time left for the clean-up.
watch() {
  _left=; trap "_left=$1" TERM
  while [ "$_left" != 0 ] && kill -0 $$; do sleep 1; _left=${_left:+$((_left - 1))}; done
  (kill -KILL $(grep -l "^PPid:.$$\$" /proc/[0-9]*/status | cut -d/ -f3)); :
}
# Sets the variables by which systemd reports the end of a service that failed with the code $1.
report() {
  [ "$1" = 0 ] || : "${_result:=$([ "$1" -gt 128 ] && echo signal || echo exit-code)}"
  export SERVICE_RESULT="${_result:-success}"
  [ -z "$_main" ] || export EXIT_CODE=exited EXIT_STATUS="$_main"
  [ "${_main:-0}" -le 128 ] || export EXIT_CODE=killed EXIT_STATUS="$(kill -l "$_main")"
}
