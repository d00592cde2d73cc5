package stack

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/meshswarm/meshswarm/cmd/compose"
)

// likelyCauses returns the lines that name what a failed service has asked for, and does not get. Many projects have
// such keys and mounts without needing them, so a deploy neither refuses nor mentions them before.
func (plan *stackPlan) likelyCauses(service string) (lines []string) {
	s := plan.service(service)
	if s == nil {
		return nil
	}

	for _, text := range s.Unmet {
		lines = append(lines, "Likely cause: "+text)
	}
	if plan.o.files == nil || plan.o.Sealed {
		return lines
	}

	for _, b := range plan.o.files.Binds {
		if b.Service != s.Key || !b.ReadOnly || !b.InProject() || b.As == compose.MountOmit {
			continue
		}
		if _, err := os.Stat(b.Source); errors.Is(err, fs.ErrNotExist) {
			lines = append(lines, fmt.Sprintf("Likely cause: %s%s is mounted at %s, but is missing here", b.At, b.Path,
				b.Target))
		}
	}
	return lines
}
