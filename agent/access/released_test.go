package access

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/releasedtest"
)

// TestReleasedViewer: a viewer may ask all that it could in a released version, and gets the same fields.
func TestReleasedViewer(t *testing.T) {
	today := map[string]string{}
	var add func(path string, f *fields)
	add = func(path string, f *fields) {
		for name, below := range f.below {
			if len(below.below) == 0 {
				today[path+name] = ""
			}
			add(path+name+".", below)
		}
	}
	for route, rule := range rules() {
		today[route] = rule.needs
		for param := range strings.FieldsSeq(rule.params) {
			today[route+" ?"+param] = ""
		}
		if rule.fields != nil {
			add(route+" ", rule.fields)
		}
	}
	releasedtest.Check(t, "viewer", today, nil)
}
