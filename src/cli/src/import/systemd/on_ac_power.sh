on_ac_power() (
  result=0
  for supply in /sys/class/power_supply/*; do
    cd "$supply" && kind=$(cat type) || continue
    if [ "$kind" = Battery ]; then
      [ "$(cat scope)" = Device ] || [ "$(cat present)" = 0 ] || grep -qvx Discharging status || result=1
      continue
    fi
    case $kind:$(cat device/typec/*/power_role) in
    USB:*'[sink]'*) ;;
    USB:*'[source]'*) continue ;;
    esac
    ! grep -q '^[1-9]' online || exit 0
  done 2>/dev/null
  exit "$result"
)
