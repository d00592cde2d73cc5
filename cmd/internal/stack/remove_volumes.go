package stack

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

const (
	// deletionWait is how long `stack rm --volumes` watches the nodes delete volumes. They go on without it.
	deletionWait = 2 * time.Minute
	deletionPoll = 500 * time.Millisecond
)

// errDeclined ends the removal of a stack after the user has said no.
var errDeclined = errors.New("declined")

// volumeRemoval is the part of `stack rm` that --volumes adds. The leader decides which volumes go.
type volumeRemoval struct {
	p     *command.Program
	api   api.Client
	stack string
	force bool
	// known has the volumes that the user has been told about, and chosen those that are to be removed next.
	known, chosen []api.StackVolume
}

// planVolumeRemoval lists a stack's volumes, and asks the user. It comes before the stack's removal, because only its
// services tell which volumes are external. Nothing has been changed if it fails.
func planVolumeRemoval(
	ctx context.Context, p *command.Program, node *client.Client, stack string, force bool,
) (*volumeRemoval, error) {
	r := &volumeRemoval{p: p, api: api.New(node), stack: stack, force: force}
	if err := checkLevel(ctx, node); err != nil {
		return nil, err
	}
	listed, err := r.api.StackVolumes(ctx, stack)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(listed, func(v api.StackVolume) bool { return v.Moving }); i >= 0 {
		return nil, fmt.Errorf("volume %s is being moved or restored, so nothing was removed: try again when "+
			"`meshswarm status` no longer says so", listed[i].Name)
	}
	for _, v := range listed {
		if v.Stays != "" {
			fmt.Fprintf(p.Out, "Keeping volume %s: it %s\n", describeVolume(v), v.Stays)
		}
	}
	return r, r.choose(listed)
}

// choose selects the listed volumes that can go and are new to the user, if the user agrees.
func (r *volumeRemoval) choose(listed []api.StackVolume) error {
	r.chosen = nil
	var lines []string
	for _, v := range listed {
		if v.Stays == "" && !v.Discarded && !slices.ContainsFunc(r.known, v.Is) {
			r.chosen = append(r.chosen, v)
			lines = append(lines, "  "+describeVolume(v))
		}
	}
	r.known = append(r.known, listed...)
	if len(r.chosen) == 0 || r.force {
		return nil
	}
	question := "WARNING! This will remove stack " + r.stack + ", and these volumes with all their data:\n"
	yes, err := r.p.Confirm(question + strings.Join(lines, "\n"))
	if err == nil && !yes {
		return errDeclined
	}
	return err
}

func describeVolume(v api.StackVolume) string {
	text := v.Name
	switch {
	case v.Node == "":
	case v.NodeID == "":
		text += " of the removed node " + v.Node
	default:
		text += " on " + v.Node
	}
	if len(v.Copies) > 0 {
		text += ", with its copies on " + strings.Join(v.Copies, ", ")
	}
	return text
}

// discard removes the chosen volumes from the swarm. From then on, no new task gets their data.
func (r *volumeRemoval) discard(ctx context.Context) error {
	if len(r.chosen) == 0 {
		return nil
	}
	stay, err := r.api.DiscardVolumes(ctx, r.stack, r.chosen)
	if err != nil {
		return fmt.Errorf("remove the volumes: %w", err)
	}
	var failed []error
	for _, v := range r.chosen {
		if i := slices.IndexFunc(stay, v.Is); i >= 0 {
			failed = append(failed, fmt.Errorf("volume %s on %s stays: it %s", v.Name, v.Node, stay[i].Stays))
		} else {
			fmt.Fprintln(r.p.Out, "Removing volume", describeVolume(v))
		}
	}
	return errors.Join(failed...)
}

// finish removes the volumes that starting tasks have created since the list was made. With wait, it then watches the
// nodes delete all of them. It names those that are left for later.
func (r *volumeRemoval) finish(ctx context.Context, wait bool) error {
	deadline := time.Now().Add(deletionWait)
	for {
		listed, err := r.api.StackVolumes(ctx, r.stack)
		if err != nil {
			return fmt.Errorf("list the volumes that are left: %w", err)
		}
		if err := r.choose(r.withoutRedeployed(ctx, listed)); err != nil {
			return err
		}
		if err := r.discard(ctx); err != nil {
			return err
		}
		isDue := func(v api.StackVolume) bool { return v.Discarded && !v.Away && v.Err == "" }
		isBusy := len(r.chosen) > 0 || slices.ContainsFunc(listed, isDue)
		if !isBusy || !wait || time.Now().After(deadline) {
			r.noteDeferred(listed, wait)
			return nil
		}
		if err := ctxtime.Sleep(ctx, deletionPoll); err != nil {
			return err
		}
	}
}

// withoutRedeployed returns no volumes if the stack may have been deployed again, because those are the new stack's.
func (r *volumeRemoval) withoutRedeployed(ctx context.Context, listed []api.StackVolume) []api.StackVolume {
	isNew := func(v api.StackVolume) bool { return !slices.ContainsFunc(r.known, v.Is) }
	if !slices.ContainsFunc(listed, isNew) {
		return nil
	}
	services, err := r.api.Node.ServiceList(ctx, swarm.ServiceListOptions{Filters: ofStack(r.stack)})
	if err != nil || len(services) > 0 {
		return nil
	}
	return listed
}

func (r *volumeRemoval) noteDeferred(listed []api.StackVolume, waited bool) {
	for _, v := range listed {
		switch {
		case !v.Discarded:
		case v.Away:
			fmt.Fprintf(r.p.Err, "note: node %s does not answer, and deletes volume %s when it is back\n",
				v.Node, v.Name)
		case v.Err != "":
			fmt.Fprintf(r.p.Err, "warning: node %s keeps trying to delete volume %s: %s\n", v.Node, v.Name, v.Err)
		case waited:
			fmt.Fprintf(r.p.Err, "note: node %s deletes volume %s when its tasks have stopped\n", v.Node, v.Name)
		}
	}
}
