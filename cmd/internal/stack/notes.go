package stack

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// A note describes something that lasts, such as a key that has no effect. It is printed when it is new for the stack,
// and in every dry run. What a user can safely miss is printed only in a dry run. Warnings are printed every time.

// notebook has the notes of a command.
type notebook struct {
	// pending has the notes that wait until the stack's record is known, while isHolding is set.
	pending   []string
	isHolding bool
	// known are the hashes of the notes that applied to the stack's last deploy, and applying those of this one.
	known, applying []string
}

// position matches the place in a Compose file that a note is about. It changes whenever lines are added above.
var position = lazyregexp.New(`\S+:\d+: `)

func hashOfNote(text string) string {
	return fmt.Sprintf("%.6x", sha256.Sum256([]byte(position.ReplaceAllString(text, ""))))
}

// note prints a note about the stack, unless the user has seen it.
func (o *Options) note(p *command.Program, format string, args ...any) {
	text := output.OneLine(fmt.Sprintf(format, args...))
	if o.isHolding {
		o.pending = append(o.pending, text)
		return
	}
	hash := hashOfNote(text)
	o.applying = append(o.applying, hash)
	if o.DryRun || !slices.Contains(o.known, hash) {
		fmt.Fprintln(p.Err, "note:", text)
	}
}

func (plan *stackPlan) note(format string, args ...any) { plan.o.note(plan.p, format, args...) }

// dryRunNote prints a note that only explains the plan, and so is left out when the plan is carried out.
func (o *Options) dryRunNote(p *command.Program, format string, args ...any) {
	if o.DryRun {
		o.note(p, format, args...)
	}
}

func (plan *stackPlan) dryRunNote(format string, args ...any) {
	plan.o.dryRunNote(plan.p, format, args...)
}

// releaseNotes prints the pending notes, except those that are known.
func (o *Options) releaseNotes(p *command.Program, known []string) {
	pending := o.pending
	o.pending, o.isHolding, o.known = nil, false, known
	for _, text := range pending {
		o.note(p, "%s", text)
	}
}

// noted returns the hashes for the stack's record. A deploy of some services keeps those of the others.
func (o *Options) noted() []string {
	hashes := slices.Clone(o.applying)
	if o.chosen != nil {
		hashes = append(hashes, o.known...)
	}
	slices.Sort(hashes)
	hashes = slices.Compact(hashes)
	return hashes[:min(len(hashes), api.MaxNoted)]
}
