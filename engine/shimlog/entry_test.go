package shimlog

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/engine/shim"
)

// FuzzParseEntry: the shortcut decodes what package json does.
func FuzzParseEntry(f *testing.F) {
	for i, text := range []string{"plain\n", `"é" \ ` + "\t\r\n", "", "<b>\x1b\n"} {
		stream := []string{"stdout", "stderr"}[i%2]
		line, _ := json.Marshal(shim.Entry{Log: text, Stream: stream, Time: time.Now().UTC()})
		line = append(line, '\n')
		if _, isUsual := parseUsualEntry(line); isUsual != (i < 3) {
			f.Errorf("the shortcut takes %s: %v", line, isUsual)
		}
		f.Add(line)
		f.Add(append(line[:12:12], line...)) // after a full disk
	}
	f.Add([]byte(`{"log":"\`))

	const start = `{"log":"a","stream":"stdout","time":"2026-01-02T03:04:05Z","attrs":`
	for end, want := range map[string]bool{`{"tag":"web"}}`: true, `{"tag":}`: false, `{},"log":"b"}`: false} {
		line := []byte(start + end + "\n")
		if _, isUsual := parseUsualEntry(line); isUsual != want {
			f.Errorf("the shortcut takes %s: %v", line, isUsual)
		}
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line []byte) {
		var want shim.Entry
		err := json.Unmarshal(line, &want)
		got, ok := parseEntry(line)
		if diff := cmp.Diff(want, got); ok != (err == nil) || diff != "" {
			t.Errorf("%v, but json says %v: %s", ok, err, diff)
		}
	})
}
