package main

import (
	"io"
	"strings"
	"testing"
)

func TestAudit(t *testing.T) {
	const (
		called   = `echo '{"config":{}} {"finding":{"osv":"GO-2000-0001","trace":[{"package":"p","function":"F"}]}}'`
		imported = `echo '{"config":{}} {"finding":{"osv":"GO-2000-0001","trace":[{"package":"p"}]}}'`
	)
	for _, c := range []struct{ name, list, scanner, failure string }{
		{"new", acceptedList, called, "calls p.F: https://pkg.go.dev/vuln/GO-2000-0001"},
		{"accepted", "GO-2000-0001 It is harmless.", called, ""},
		{"not called", acceptedList, imported, ""},
		{"no reason", "GO-2000-0001 ", called, "followed by a reason"},
		{"failed scan", "", imported + "; exit 1", "exit status 1"},
		{"no report", "", ":", "read the report"},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := audit(io.Discard, c.list, []string{"."}, []string{"bash", "-c", c.scanner})
			if (err == nil) != (c.failure == "") {
				t.Fatalf("%v, want %q", err, c.failure)
			}
			if err != nil && !strings.Contains(err.Error(), c.failure) {
				t.Errorf("%v, want %q", err, c.failure)
			}
		})
	}
}
