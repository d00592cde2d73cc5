package apiserver

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/meshswarm/meshswarm/state"
)

// FuzzCopyContainers: the copy is a list of the first containers that are no sandboxes, unchanged and in order. What is
// no whole list is refused.
func FuzzCopyContainers(f *testing.F) {
	for limit := range 4 {
		f.Add([]byte(`[{"Id":"a","Labels":{"meshswarm.sandbox":"t"}},{"Id":"b"}, {"Id":"c","Labels":{"x":""}}]`), limit)
	}
	for _, broken := range []string{`[{`, `[{"Id":"a"}`, `[1]`, `{}`, `null`} {
		f.Add([]byte(broken), 0)
	}
	f.Fuzz(func(t *testing.T, data []byte, limit int) {
		var out bytes.Buffer
		err := copyContainers(&out, bytes.NewReader(data), limit, showPlain)
		var all, want, got []json.RawMessage
		valid := json.NewDecoder(bytes.NewReader(data)).Decode(&all) == nil && all != nil
		for _, raw := range all {
			if limit > 0 && len(want) == limit {
				break
			}
			var c containerSummary
			valid = valid && json.Unmarshal(raw, &c) == nil
			if c.Labels[state.LabelSandbox] == "" {
				want = append(want, raw)
			}
		}
		if valid != (err == nil) {
			t.Fatalf("a list of containers: %t, and the error is %v", valid, err)
		}
		if !valid {
			return
		}
		if err := json.Unmarshal(out.Bytes(), &got); err != nil {
			t.Fatalf("%v in %s", err, &out)
		}
		if diff := cmp.Diff(want, got, cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	})
}
