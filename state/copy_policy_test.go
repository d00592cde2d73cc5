package state

import (
	"strings"
	"testing"
	"time"
)

func TestParseCopyPolicyAt(t *testing.T) {
	const s, m = time.Second, time.Minute
	for _, c := range []struct {
		labels string
		want   CopyPolicy
	}{
		{"pause=auto every=5m", CopyPolicy{Every: 5 * m, Pause: 2 * s, AutoPause: true, WAL: WALAlone}},
		{"wal=true pause=90s", CopyPolicy{Every: m, Pause: 90 * s, AutoEvery: true, WAL: WALOn}},
		{"", CopyPolicy{Every: m, Pause: 2 * s, AutoEvery: true, AutoPause: true, WAL: WALAlone}},
		{"pause=2s", CopyPolicy{Every: m, Pause: 2 * s, AutoEvery: true, WAL: WALAlone}},
		{"every=1m", CopyPolicy{Every: m, Pause: 2 * s, AutoPause: true, WAL: WALAlone}},
		{"every=1m pause=1s wal=false", CopyPolicy{Every: m, Pause: s}},
	} {
		c.want.Copies = 1
		if got, err := ParseCopyPolicy(copyLabels("copies=1 " + c.labels)); err != nil || got != c.want {
			t.Errorf("%q: %+v, %v", c.labels, got, err)
		}
	}
	if got, err := ParseCopyPolicy(nil); err != nil || got != (CopyPolicy{}) {
		t.Errorf("without labels: %+v, %v", got, err)
	}
	for text, want := range map[string]string{
		"copies=1 wal=yes":    "neither true nor false",
		"copies=1 every=auto": "volumes.every",
		"pause=auto":          "no effect without copies",
		"wal=true":            "no effect without copies",
	} {
		_, err := ParseCopyPolicy(copyLabels(text))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
	}
}
