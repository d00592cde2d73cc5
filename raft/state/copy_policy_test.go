package state

import (
	"strings"
	"testing"
	"time"
)

func TestParseCopyPolicyAt(t *testing.T) {
	const s, m = time.Second, time.Minute
	const old = AdaptLevel - 1
	for _, c := range []struct {
		labels string
		level  int
		want   CopyPolicy
	}{
		{"", old, CopyPolicy{Every: m, Pause: 2 * s}},
		{"pause=auto", old, CopyPolicy{Every: m, Pause: 2 * s, AutoEvery: true, AutoPause: true}},
		{"pause=auto every=5m", old, CopyPolicy{Every: 5 * m, Pause: 2 * s, AutoPause: true}},
		{"pause=90s", old, CopyPolicy{Every: m, Pause: 90 * s}},
		{"wal=true", old, CopyPolicy{Every: m, Pause: 2 * s, AutoEvery: true, WAL: WALOn}},
		{"", AdaptLevel, CopyPolicy{Every: m, Pause: 2 * s, AutoEvery: true, AutoPause: true, WAL: WALAlone}},
		{"pause=2s", AdaptLevel, CopyPolicy{Every: m, Pause: 2 * s, AutoEvery: true, WAL: WALAlone}},
		{"every=1m", AdaptLevel, CopyPolicy{Every: m, Pause: 2 * s, AutoPause: true, WAL: WALAlone}},
		{"every=1m pause=1s wal=false", AdaptLevel, CopyPolicy{Every: m, Pause: s}},
	} {
		c.want.Copies = 1
		if got, err := ParseCopyPolicyAt(copyLabels("copies=1 "+c.labels), c.level); err != nil || got != c.want {
			t.Errorf("%q at level %d: %+v, %v", c.labels, c.level, got, err)
		}
	}
	if got, err := ParseCopyPolicyAt(nil, AdaptLevel); err != nil || got != (CopyPolicy{}) {
		t.Errorf("without labels: %+v, %v", got, err)
	}
	for text, want := range map[string]string{
		"copies=1 wal=yes":    "neither true nor false",
		"copies=1 every=auto": "volumes.every",
		"pause=auto":          "no effect without copies",
		"wal=true":            "no effect without copies",
	} {
		_, err := ParseCopyPolicyAt(copyLabels(text), AdaptLevel)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
	}
}
