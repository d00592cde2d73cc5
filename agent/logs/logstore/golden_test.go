package logstore

import (
	"bytes"
	"testing"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// Later versions read the files, and nodes and commands of other versions the sources.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "origin", goldentest.JSON[origin]())
	goldentest.CheckValue(t, "header", goldentest.Codec[extent]{
		Encode: func(e extent) ([]byte, error) { return append(encodeFixed(e, int64(fixedSize)+2), "{}"...), nil },
		Decode: func(data []byte) (extent, error) {
			e, _, _, err := readHeader(bytes.NewReader(data))
			return e, err
		},
		Text: goldentest.Exact,
	}, extent{Size: 100, First: 2, Last: 3, Same: 4, Lines: 5, Number: 6, Protected: true})
	goldentest.CheckWords(t, map[string]any{"requests": logs.Requests, ".zst": suffix})
}
