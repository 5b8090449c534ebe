# Exports the variables of an EnvironmentFile. Unlike ".", this expands and runs nothing in it.
env_file() { _exports=$(awk -v Q="'" '
  { sub(/\r$/, "") }
  !more {
    if (!match($0, /^[ \t]*[A-Za-z_][A-Za-z0-9_]*[ \t]*=/)) next
    key = substr($0, 1, RLENGTH); $0 = substr($0, RLENGTH + 1); gsub(/[ \t]/, "", key)
    value = blanks = quote = ""; bare = 0
  }
  {
    more = 0
    for (i = 1; (c = substr($0, i, 1)) != ""; i++) {
      if (c == quote) { quote = ""; continue }
      if (!quote && c ~ /[ \t]/) { if (bare) blanks = blanks c; continue }
      if (!quote && !bare && (c == Q || c == "\"")) { quote = c; continue }
      if (!quote) bare = 1
      if (c == "\\" && quote != Q) {
        if ((c = substr($0, ++i, 1)) == "") more = 1
        else if (quote && !index("\"\\`$", c)) value = value "\\"
      }
      value = value blanks (c == Q ? Q "\\" Q Q : c); blanks = ""
    }
    if (quote && !more) { value = value "\n"; more = 1 }
    if (!more) print "export " key Q value Q
  }
  END { if (more) print "export " key Q value Q }' < "$1") && eval "$_exports" || exit; }
