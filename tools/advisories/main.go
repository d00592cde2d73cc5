// Command advisories is `make audit`. It runs govulncheck in each module, and fails if the code calls a vulnerable
// function whose advisory is not in accepted.txt.
//
//	advisories 'DIR...' GOVULNCHECK [ARG...]
package main

import (
	"bytes"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

//go:embed accepted.txt
var acceptedList string

func main() {
	err := errors.New("usage: advisories 'DIR...' GOVULNCHECK [ARG...]")
	if len(os.Args) > 2 {
		err = audit(os.Stdout, acceptedList, strings.Fields(os.Args[1]), os.Args[2:])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// audit prints the accepted advisories, and returns an error for each other one, and for each scan that has failed.
func audit(out io.Writer, list string, modules, govulncheck []string) error {
	accepted, err := parseAccepted(list)
	if err != nil {
		return err
	}
	var failures []error
	for _, dir := range modules {
		called, err := scan(dir, govulncheck)
		if err != nil {
			failures = append(failures, fmt.Errorf("scan %s: %w", dir, err))
		}
		for _, id := range slices.Sorted(maps.Keys(called)) {
			if reason, ok := accepted[id]; ok {
				fmt.Fprintf(out, "%s: %s is accepted: %s\n", dir, id, reason)
				continue
			}
			failures = append(failures, fmt.Errorf("%s: calls %s: https://pkg.go.dev/vuln/%s", dir, called[id], id))
		}
	}
	return errors.Join(failures...)
}

var acceptedLine = regexp.MustCompile(`^(GO-\d{4}-\d+) +(.+)$`)

// parseAccepted returns the reason for each ID.
func parseAccepted(list string) (map[string]string, error) {
	reasons := map[string]string{}
	for line := range strings.Lines(list) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		m := acceptedLine.FindStringSubmatch(line)
		if m == nil {
			return nil, fmt.Errorf("accepted.txt: %q is not an ID followed by a reason", line)
		}
		reasons[m[1]] = m[2]
	}
	return reasons, nil
}

// message is an item of govulncheck's output. A trace begins at the vulnerable code, and names a function only if that
// is called.
type message struct {
	Finding struct {
		OSV   string
		Trace []struct{ Package, Function string }
	}
}

// scan returns, for each advisory's ID, one vulnerable function that a module calls.
func scan(dir string, govulncheck []string) (map[string]string, error) {
	args := slices.Concat(govulncheck[1:], []string{"-format", "json", "./..."})
	cmd := exec.Command(govulncheck[0], args...)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	report, err := cmd.Output() // in this format, findings do not change the exit code
	if err != nil {
		return nil, err
	}
	called := map[string]string{}
	for messages := json.NewDecoder(bytes.NewReader(report)); ; {
		var m message
		if err := messages.Decode(&m); err != nil {
			return nil, fmt.Errorf("read the report: %w", err)
		}
		if trace := m.Finding.Trace; len(trace) > 0 && trace[0].Function != "" {
			called[m.Finding.OSV] = trace[0].Package + "." + trace[0].Function
		}
		if !messages.More() {
			return called, nil
		}
	}
}
