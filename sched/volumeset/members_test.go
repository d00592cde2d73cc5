package volumeset

import (
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

func TestMerge(t *testing.T) {
	const s, m = time.Second, time.Minute
	parse := func(text string) state.CopyPolicy {
		labels := map[string]string{state.LabelVolumeCopies: "1"}
		for pair := range strings.FieldsSeq(text) {
			key, value, _ := strings.Cut(pair, "=")
			labels["meshswarm.volumes."+key] = value
		}
		p, err := state.ParseCopyPolicy(labels)
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	type policy = state.CopyPolicy
	for _, c := range []struct {
		a, b string
		want policy
	}{
		{"", "pause=auto", policy{Every: m, Pause: 2 * s, AutoEvery: true, AutoPause: true, WAL: state.WALAlone}},
		{"", "pause=90s", policy{Every: m, Pause: 90 * s, AutoEvery: true, WAL: state.WALAlone}},
		{"pause=1s", "pause=90s", policy{Every: m, Pause: s, AutoEvery: true, WAL: state.WALAlone}},
		{"", "every=10s", policy{Every: 10 * s, Pause: 2 * s, AutoPause: true, WAL: state.WALAlone}},
		{"", "wal=false", policy{Every: m, Pause: 2 * s, AutoEvery: true, AutoPause: true}},
		{"", "wal=true", policy{Every: m, Pause: 2 * s, AutoEvery: true, AutoPause: true, WAL: state.WALOn}},
		{"wal=false", "wal=true", policy{Every: m, Pause: 2 * s, AutoEvery: true, AutoPause: true, WAL: state.WALOn}},
	} {
		c.want.Copies = 1
		a, b := parse(c.a), parse(c.b)
		ab, ba := merge(a, b), merge(b, a)
		if ab != c.want || ba != c.want {
			t.Errorf("%q with %q: %+v, and in the other order %+v", c.a, c.b, ab, ba)
		}
	}
}
