// Package updatetest reads UPDATE, the one variable that makes tests write their expected results:
//
//	UPDATE=1 go test ./sched                  # accept today's results; then read the diff
//	UPDATE=0.7 go test ./... -run Released    # record what release 0.7 offers
//
// The first form never touches what a release has recorded. The second only adds a release's lists (see releasedtest),
// and accepts no other result.
package updatetest

import (
	"os"
	"regexp"
	"testing"
)

// Hint belongs in the message of each failure that an update would resolve.
const Hint = "if the change is intended, run the test with UPDATE=1, and read the diff"

// Request is what UPDATE asks for. At most one field is set.
type Request struct {
	// Results asks tests to write their expected results.
	Results bool
	// Release is the version to record, such as "0.7" or "0.7.0".
	Release string
}

var version = regexp.MustCompile(`^\d+\.\d+(\.\d+)?$`)

// Requested returns what UPDATE asks for. It ends the test if the value has no meaning.
func Requested(t testing.TB) Request {
	t.Helper()
	value := os.Getenv("UPDATE")

	switch {
	case value == "1":
		return Request{Results: true}
	case version.MatchString(value):
		return Request{Release: value}
	case value != "" && value != "0":
		t.Fatalf("UPDATE is %q: use 1 to accept today's results, or a version such as 0.7 to record a release", value)
	}
	return Request{}
}
