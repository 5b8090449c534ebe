// Renders each line of the standard input as a template, with Dkron's fields, and prints a line of JSON for it:
// the template, and its text or null after an error.
package main

import (
	"bufio"
	"encoding/json"
	"os"
	"strings"
	"text/template"
	"time"
)

func main() {
	start := time.UnixMicro(1770131045120300).UTC()
	run := struct {
		JobName, Success, Output string
		StartTime, FinishedAt    time.Time
	}{"backup", "false", "a <b> & \"c\" 'd'=e/f+~*\\\t\x1b[0m \u00e4\u20ac\U0001f600\n", start, start.Add(33723504200 * time.Microsecond)}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var text strings.Builder
		var result any
		if parsed, err := template.New("").Parse(lines.Text()); err == nil && parsed.Execute(&text, run) == nil {
			result = text.String()
		}
		json.NewEncoder(os.Stdout).Encode([]any{lines.Text(), result})
	}
}
