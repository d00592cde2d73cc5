package sandbox_test

import (
	"testing"

	"github.com/meshswarm/meshswarm/agent/sandbox"
	"github.com/meshswarm/meshswarm/agent/sandbox/sandboxtest"
)

// A program for version 0.1 can still connect two sandboxes.
func TestOldNames(t *testing.T) {
	a, b := start(t, spec(sandbox.KindPacket, 5)), start(t, spec(sandbox.KindPacket, 6))
	sw := sandboxtest.NewSwitch()
	defer sw.Close()
	for _, h := range []*host{a, b} {
		handover, err := sandbox.Ask(t.Context(), h.dir)
		if err != nil {
			t.Fatal(err)
		}
		//lint:ignore SA1019 the old name is the subject
		sw.Plug(handover)
	}
	b.do("listen 10.0.16.6:80")
	a.do("dial 10.0.16.6:80")
	a.do("send 1")
	if traffic, err := sandbox.AskTraffic(t.Context(), b.dir); err != nil || traffic.Connections != 1 {
		t.Errorf("%+v, %v", traffic, err)
	}
}
