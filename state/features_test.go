package state

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
	"github.com/meshswarm/meshswarm/state/feature"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// A node of the last release serves no site of a label with an option that it does not know.
func TestReleasedSiteOptions(t *testing.T) {
	today := map[string]string{}
	for _, name := range sitespec.OptionNames() {
		today[name] = ""
	}
	releasedtest.Check(t, "site-options", today, nil)

	for _, name := range releasedtest.Added(t, "site-options", today) {
		if feature.OfSiteOption(name) == feature.Base {
			t.Errorf("the new option %s has no row in state/feature", name)
		}
	}
}
