package device

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/bubbletest"
)

// A program for version 0.1 can still enlarge the buffers.
func TestOldNames(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		a, b := newLink(t, 0)
		a.ours.Enlarge(4000)
		large := strings.Repeat("x", 3980)
		a.send("small", large) // the waiting read has a small buffer
		b.expect("small", large)
	})
}
