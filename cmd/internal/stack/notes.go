package stack

import (
	"fmt"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

// note prints a note about the stack.
func (o *Options) note(p *command.Program, format string, args ...any) {
	fmt.Fprintln(p.Err, "note:", output.OneLine(fmt.Sprintf(format, args...)))
}
