package shim

import (
	"testing"

	"github.com/meshswarm/meshswarm/engine/native"
	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// Shims outlive the node's process: after an upgrade, the next version's engine reads their files, and talks to them.
func TestGolden(t *testing.T) {
	goldentest.Check(t, specFile, goldentest.JSON[Spec]())
	goldentest.Check(t, exitFile, goldentest.JSON[Exit]())
	goldentest.Check(t, "log-entry", goldentest.JSON[Entry]())
	goldentest.Check(t, "log-entry-with-attrs", goldentest.JSON[entryWithAttrs]())
	goldentest.Check(t, "request", goldentest.JSON[request]())
	goldentest.Check(t, "reply", goldentest.JSON[reply]())
	goldentest.Check(t, "yielded", goldentest.JSON[yielded]())
	goldentest.Check(t, "launch", goldentest.JSON[native.Config]())
}
