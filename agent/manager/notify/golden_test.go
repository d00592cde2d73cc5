package notify

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// Receivers that were written for a released version understand the messages.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "message", goldentest.JSON[message]())
}
