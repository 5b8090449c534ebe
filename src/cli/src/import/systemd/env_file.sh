# Prints commands that export the variables of an EnvironmentFile, with nothing in it expanded or
# run. _words_NAME gets the value split into quoted words, for the argument $NAME.
env_file() { awk -v Q="'" '
  function quoted(text,  parts, n, i, all) {
    n = split(text, parts, Q); all = parts[1]
    for (i = 2; i <= n; i++) all = all Q "\\" Q Q parts[i]
    return Q all Q
  }
  function emit(  i, c, open, word, begun, words) {
    for (i = 1; (c = substr(value, i, 1)) != ""; i++) {
      if (!open && c ~ /[ \t\r\n]/) {
        if (begun) words = words " " quoted(word)
        word = ""; begun = 0; continue
      }
      begun = 1
      if (c == "\\") word = word substr(value, ++i, 1)
      else if (c == open) open = ""
      else if (!open && (c == Q || c == "\"")) open = c
      else word = word c
    }
    if (begun) words = words " " quoted(word)
    print "export " key quoted(value) "; _words_" key quoted(words)
  }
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
      value = value blanks c; blanks = ""
    }
    if (quote && !more) { value = value "\n"; more = 1 }
    if (!more) emit()
  }
  END { if (more) emit() }' < "$1" || exit 1; }
