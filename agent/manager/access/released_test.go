package access

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
)

// TestReleasedViewer: a viewer may ask all that it could in a released version, and gets the same fields.
func TestReleasedViewer(t *testing.T) {
	today := map[string]string{}
	for route, rule := range rules() {
		today[route] = rule.needs
		for param := range strings.FieldsSeq(rule.params) {
			today[route+" ?"+param] = ""
		}
		for _, path := range rule.fields.Paths() {
			today[route+" "+path] = ""
		}
	}
	releasedtest.Check(t, "viewer", today, nil)
}
