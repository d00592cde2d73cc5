package mesh

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// TestGolden: nodes know each other by the text of their keys.
func TestGolden(t *testing.T) {
	goldentest.CheckWords(t, map[string]any{"/wAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAE=": PublicKey{0: 0xff, 31: 1}})
}
