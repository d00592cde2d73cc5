package validate

import (
	"slices"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state/feature"
)

// A misspelt label in the table would never be refused.
func TestLabelsOfFeaturesExist(t *testing.T) {
	documented := documentedLabels(t)
	for _, f := range feature.All() {
		for _, entry := range slices.Concat(f.Labels, f.Settings) {
			key, _, _ := strings.Cut(entry, "=")
			if _, found := documented[key]; !found {
				t.Errorf("%s: the manual has no label %s", f, key)
			}
		}
	}
}
