package sandboxtest

import "github.com/meshswarm/meshswarm/agent/sandbox"

// Plug is a name of version 0.1.
//
// Deprecated: Use Connect.
func (s *Switch) Plug(h *sandbox.Handover) { s.Connect(h) }
