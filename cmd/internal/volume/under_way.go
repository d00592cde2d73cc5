package volume

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// underWay handles a manager's refusal to begin a change. If a user has already begun the change that was asked for, it
// returns the volume's set, so that an interrupted command can be repeated. Otherwise it returns the refusal, or
// describes the change that is in the way. asked.To is the node as the user has named it, or "" for any.
func underWay(
	ctx context.Context, node *client.Client, name string, asked state.HolderChange, refusal error,
) (state.VolumeSet, error) {
	if api.StatusOf(refusal) != http.StatusConflict {
		return state.VolumeSet{}, refusal
	}
	set, err := api.New(node).VolumeSet(ctx, name)
	if err != nil || set.Change == nil {
		return set, refusal
	}
	nodes, err := node.NodeList(ctx, swarm.NodeListOptions{})
	if err != nil {
		return set, refusal
	}
	c := set.Change
	if isSameChange(c, asked, nodes) {
		return set, nil
	}
	from := ""
	if c.Snapshot != "" {
		from = ", from snapshot " + c.Snapshot
	}
	if !c.Until.IsZero() {
		from += " with the WAL until " + c.Until.Local().Format(zonedTime)
	}
	return set, fmt.Errorf("a %s of volume %s to node %s is under way%s: wait, or end it with `meshswarm volume move "+
		"--cancel %[2]s`", c.Name(), name, nodeNames(ctx, node)(c.To), from)
}

// isSameChange reports whether c will have the result that was asked for. A change with an error is being ended.
func isSameChange(c *state.HolderChange, asked state.HolderChange, nodes []swarm.Node) bool {
	if !c.ByHand || c.Err != "" || c.Kind != asked.Kind {
		return false
	}
	if c.Kind == state.ChangeFailover && c.Done && c.Until.IsZero() {
		return false // Snapshot is now the one that was used, perhaps with WAL, and no longer what was asked for
	}
	hasSameData := c.Snapshot == asked.Snapshot && c.Until.Equal(asked.Until)
	return hasSameData && (asked.To == "" || namesNode(asked.To, c.To, nodes))
}

// namesNode reports whether term stands for the node with an ID. As for a manager, a host name comes before a prefix.
func namesNode(term, id string, nodes []swarm.Node) bool {
	hasName := func(n swarm.Node) bool { return n.Description.Hostname == term }
	if term != id && slices.ContainsFunc(nodes, hasName) {
		return slices.ContainsFunc(nodes, func(n swarm.Node) bool { return n.ID == id && hasName(n) })
	}
	return strings.HasPrefix(id, term)
}

// interrupted tells a user who has stopped following a change how to go on.
func interrupted(c *state.HolderChange, name string) error {
	if c.Kind == state.ChangeRestore { // its last phase cannot be cancelled
		return fmt.Errorf("the restore continues: while `meshswarm volume ls` shows it, the same command follows it. "+
			"Afterwards, that would restore %s once more", name)
	}
	return fmt.Errorf("the %s continues: while it is under way, the same command follows it, and `meshswarm volume "+
		"move --cancel %s` ends it", c.Name(), name)
}
