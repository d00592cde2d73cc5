package executor

import (
	"errors"
	"strings"
	"testing"
)

func TestPullRemedy(t *testing.T) {
	for text, want := range map[string]string{
		"toomanyrequests: the registry allows no more pulls now":        "wait",
		"GET http://r/v2/: unexpected status code 503":                  "wait",
		"received unexpected HTTP status: 500 Internal Server Error":    "wait",
		"GET http://r/v2/: UNAVAILABLE: maintenance":                    "wait",
		"manifest for localhost:5000/status:503 not found":              "build",
		"dial tcp: lookup no.such.example: connect: connection refused": "build",
	} {
		if got := pullRemedy(errors.New(text)); !strings.Contains(got, want) {
			t.Errorf("%s: %s", text, got)
		}
	}
}
