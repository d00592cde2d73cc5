package journal

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// Files that a released version has written can be read.
func TestGolden(t *testing.T) {
	goldentest.CheckKeys(t, change[sample]{})
	decode := func(data []byte) (sample, error) {
		j := newJournal(t)
		must(t, os.WriteFile(j.Path, data, 0o600))
		return j.Load()
	}
	goldentest.CheckValue(t, "journal", goldentest.Codec[sample]{
		Encode: func(v sample) ([]byte, error) {
			j := newJournal(t)
			must(t, j.Save(version(1)))
			must(t, j.Save(v))
			return content(t, j), nil
		},
		Decode: decode,
		Text: func(data []byte) ([]byte, error) {
			v, err := decode(data)
			must(t, err)
			return json.Marshal(v)
		},
	}, sample{A: map[string]entry{"a": {Text: "text"}}, B: map[string]int{"n": 2}})
}
