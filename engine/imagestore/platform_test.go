package imagestore

import (
	"strings"
	"testing"

	"github.com/containerd/platforms"
)

func TestMachine(t *testing.T) {
	for _, tt := range []struct{ machine, best, never string }{
		{"amd64", "amd64 amd64/v2 amd64/v4 386", "arm64 arm/v7 s390x"},
		{"arm64", "arm64/v8 arm64/v8.2 arm64/v9 arm/v7 arm/v6", "amd64 386"},
	} {
		m := Machine(platforms.MustParse("linux/" + tt.machine))
		best := strings.Fields(tt.best)
		for i, name := range best {
			p := platforms.MustParse("linux/" + name)
			if !m.Match(p) {
				t.Errorf("%s refuses %s", tt.machine, name)
			}
			for _, worse := range best[i+1:] {
				if q := platforms.MustParse("linux/" + worse); !m.Less(p, q) || m.Less(q, p) {
					t.Errorf("%s does not prefer %s to %s", tt.machine, name, worse)
				}
			}
		}
		for name := range strings.FieldsSeq(tt.never) {
			if m.Match(platforms.MustParse("linux/" + name)) {
				t.Errorf("%s accepts %s", tt.machine, name)
			}
		}
		if m.Match(platforms.MustParse("windows/" + tt.machine)) {
			t.Errorf("%s accepts Windows", tt.machine)
		}
	}
}
