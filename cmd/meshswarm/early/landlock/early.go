// Package landlock confines a process before the rest of the program is initialized, which it would not use.
package landlock

import "github.com/meshswarm/meshswarm/engine/landlock"

func init() { landlock.Main() }
