package releases

import (
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/integration/releasedtest"
)

func TestSelected(t *testing.T) {
	for _, c := range []struct {
		name, value string
		want        []releasedtest.Release
	}{
		{"all", "", releasedtest.Releases()},
		{"once", "1", []releasedtest.Release{releasedtest.Last()}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Setenv("MESHSWARM_TEST_ONCE", c.value)
			if got := Selected(); !slices.Equal(got, c.want) {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}
