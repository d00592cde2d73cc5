// Package early confines a process before the rest of the program is initialized, which it would not use.
package early

import "github.com/meshswarm/meshswarm/agent/engine/internal/confine"

func init() { confine.Main() }
