package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/fvbommel/sortorder"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/agent/node/binary"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/state"
)

// selfNode is the node whose socket a command uses.
const selfNode = "self"

var errOldSwarm = fmt.Errorf("%w. No node was changed", state.ErrOldSwarm)

// The roles of nodes, in the order of an upgrade.
var upgradeOrder = []string{"manager", "worker", "leader"}

// upgradeStep is what an upgrade does with one node.
type upgradeStep struct {
	id, name, role string
	from           api.Program
	down           bool
	// isLoneMember is set for a member that is upgraded through its own socket, without a leader to ask.
	isLoneMember bool
	// noStart is set if the node cannot start containers, and drained if it is not meant to. In both cases it counts as
	// healthy after the upgrade without starting any.
	noStart, drained bool
	// sum is the SHA-256 of the node's next binary. file is its path here; empty if the node has it installed.
	sum, file string
	// skip is why the node is left out. obstacle is a problem that stops the whole upgrade until the user fixes it.
	skip, obstacle string
}

// plan asks the nodes about their binaries, and returns a step for each node. programs holds the new binaries by
// architecture, and is nil if each node is to switch to its installed binary. If sums is not empty, only binaries with
// these checksums are accepted.
func (u upgrade) plan(
	ctx context.Context, names []string, programs map[string]Binary, sums []string,
) ([]*upgradeStep, error) {
	steps, err := u.findNodes(ctx, names)
	if err != nil {
		file := strings.Join(names, " ")
		if _, statErr := os.Stat(file); statErr == nil && programs == nil {
			return nil, fmt.Errorf("%s is a file, not a node: meshswarm upgrade --to %[1]s", file)
		}
		return nil, err
	}
	var g errgroup.Group
	g.SetLimit(16)
	for _, s := range steps {
		if s.skip != "" || s.obstacle != "" {
			continue
		}
		g.Go(func() error {
			if from, err := u.inspect(ctx, s.id); err != nil {
				s.obstacle = u.DescribeError(err)
			} else {
				s.from = from
				s.choose(programs, sums)
			}
			return ctx.Err()
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(steps, (*upgradeStep).isOldMember) {
		return nil, errOldSwarm
	}

	u.findOldTasks(ctx, steps)
	return steps, ctx.Err()
}

// findNodes returns a step for each node that is named, or for all, in the order of the upgrade.
func (u upgrade) findNodes(ctx context.Context, names []string) (steps []*upgradeStep, err error) {
	info, err := u.node.Info(ctx)
	if err != nil {
		return nil, err
	}
	alone := []*upgradeStep{{id: selfNode, name: "this node", role: "-", isLoneMember: info.Swarm.NodeID != ""}}
	onlySelf := slices.Equal(names, []string{selfNode})
	if !info.Swarm.ControlAvailable {
		inNoSwarm := info.Swarm.NodeID == ""
		if onlySelf || (len(names) == 0 && inNoSwarm) {
			return alone, nil
		}
		return nil, errors.New("this node is not a manager: run the command on one, or upgrade this node alone: " +
			"meshswarm upgrade [--to FILE] self")
	}
	var nodes []swarm.Node
	if len(names) == 0 {
		if nodes, err = u.node.NodeList(ctx, swarm.NodeListOptions{}); err != nil {
			return nil, err
		}
	}
	for _, name := range names {
		if name == selfNode {
			name = info.Swarm.NodeID
		}
		n, _, err := u.node.NodeInspectWithRaw(ctx, name)
		if onlySelf && errdefs.IsUnavailable(err) { // there is no leader, and the new program may be the remedy
			return alone, nil
		}
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(nodes, func(o swarm.Node) bool { return o.ID == n.ID }) {
			nodes = append(nodes, n)
		}
	}

	// Other errors are left to the nodes, whose new agents check this again.
	if _, err := api.New(u.node).Level(ctx); errors.Is(err, api.ErrOldSwarm) {
		return nil, errOldSwarm
	}

	for _, n := range nodes {
		steps = append(steps, newUpgradeStep(n, len(names) > 0))
	}
	slices.SortFunc(steps, func(a, b *upgradeStep) int {
		order := cmp.Compare(slices.Index(upgradeOrder, a.role), slices.Index(upgradeOrder, b.role))
		if order == 0 && sortorder.NaturalLess(a.name, b.name) {
			return -1
		}
		return cmp.Or(order, 1)
	})
	return steps, nil
}

func newUpgradeStep(n swarm.Node, named bool) *upgradeStep {
	s := &upgradeStep{id: n.ID, name: output.Printable(cmp.Or(n.Description.Hostname, n.ID)), role: "worker"}
	if m := n.ManagerStatus; m != nil && m.Leader {
		s.role = "leader"
	} else if m != nil {
		s.role = "manager"
	}
	s.from.Version = state.ProgramOf(n.Description).Version
	s.noStart, s.drained = health.CannotStart(&n), n.Spec.Availability == swarm.NodeAvailabilityDrain
	s.down = n.Status.State == swarm.NodeStateDown
	switch {
	case s.down && named:
		s.obstacle = "it is down"
	case s.down:
		s.skip = "it is down: upgrade it when it is back"
	}
	return s
}

// isOldMember reports whether such a member's version shows that its swarm is too old.
func (s *upgradeStep) isOldMember() bool {
	return s.isLoneMember && state.OldRelease(s.from.Version) != ""
}

// choose finds the node's next binary, and decides whether it has to be sent, or the node is skipped or blocked.
func (s *upgradeStep) choose(programs map[string]Binary, sums []string) {
	from := s.from
	s.sum = from.InstalledSHA256
	if programs != nil {
		p, ok := programs[from.Arch]
		if !ok {
			s.obstacle = "--to has no binary for its architecture, " + from.Arch
			return
		}
		s.sum = p.Sum
		if s.sum != from.InstalledSHA256 {
			s.file = p.Path
		}
	}
	switch {
	case len(sums) > 0 && !slices.ContainsFunc(sums, func(sum string) bool { return strings.EqualFold(sum, s.sum) }):
		s.obstacle = "its new binary has the SHA-256 " + s.sum + ", which --sha256 does not name"
	case from.Upgrading:
		s.obstacle = "another upgrade of it is in progress: that ends by itself, usually within seconds"
	case s.sum == from.SHA256 && programs == nil:
		s.skip = "it runs the installed binary; --to names another"
	case s.sum == from.SHA256 && s.file == "":
		s.skip = "it runs this binary"
	case s.file != "":
		s.obstacle = cmp.Or(from.NotReady, from.NotReplaceable)
	default:
		s.obstacle = cmp.Or(from.NotReady, from.NotReloadable)
	}
}

// printPlan prints the steps, and returns an error with the obstacles, if there are any.
func (u upgrade) printPlan(steps []*upgradeStep) error {
	table := tabwriter.NewWriter(u.Out, 0, 0, 3, ' ', 0)
	fmt.Fprintln(table, "NODE\tROLE\tRUNS\tNEW SHA-256\tACTION")
	var obstacles []string
	for _, s := range steps {
		action := "change to the installed " + s.from.Path
		switch {
		case s.obstacle != "":
			action = "none: see below"
			obstacles = append(obstacles, s.name+": "+output.Printable(s.obstacle))
		case s.skip != "":
			action = "none: " + s.skip
		case s.file != "":
			action = "replace " + s.from.Path
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%.12s\t%s\n", s.name, s.role, output.Printable(cmp.Or(s.from.Version, "-")),
			output.Printable(cmp.Or(s.sum, "-")), output.Printable(action))
	}
	if err := table.Flush(); err != nil {
		return err
	}
	if len(obstacles) == 0 {
		u.warnOfMajority(steps)
		for _, s := range steps {
			if s.noStart && !s.drained && s.skip == "" {
				fmt.Fprintf(u.Err,
					"%s cannot start containers now, so that is not required for it to count as healthy.\n", s.name)
			}
		}
		return nil
	}
	others := ""
	if len(obstacles) < len(steps) {
		others = " To upgrade other nodes first, name them."
	}
	return fmt.Errorf("%s\nNo node was changed.%s", strings.Join(obstacles, "\n"), others)
}

// warnOfMajority warns if so many managers are down that upgrading another one briefly loses the majority.
func (u upgrade) warnOfMajority(steps []*upgradeStep) {
	var managers, down, changing int
	for _, s := range steps {
		if s.role != "manager" && s.role != "leader" {
			continue
		}
		managers++
		if s.down {
			down++
		} else if s.skip == "" {
			changing++
		}
	}
	if down > 0 && changing > 0 && managers-down-1 <= managers/2 {
		fmt.Fprintf(u.Err, "With %d of %d managers down, the swarm has no leader for some seconds while another one "+
			"changes. Tasks keep running.\n", down, managers)
	}
}

// printNewVersion runs the new binary for this machine's architecture to print its version. It does so only if a node
// is to receive that binary, which means that its checksum was accepted.
func (u upgrade) printNewVersion(ctx context.Context, steps []*upgradeStep, p Binary) error {
	if runtime.GOOS != "linux" || p.Path == "" ||
		!slices.ContainsFunc(steps, func(s *upgradeStep) bool { return s.sum == p.Sum }) {
		return nil
	}
	path, _ := filepath.Abs(p.Path)
	switch v, err := binary.Describe(ctx, path); {
	case errors.Is(err, fs.ErrPermission): // as after a download
		fmt.Fprintln(u.Out, "The file is not executable here. Each node tries it before it changes.")
	case err != nil:
		return fmt.Errorf("%s: %w\nNo node was changed", p.Path, err)
	default:
		fmt.Fprintf(u.Out, "The new binary is meshswarm %s.\n", v.Version)
	}
	return nil
}
