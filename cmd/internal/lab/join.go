package lab

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// versionTimeout limits how long the lab waits for its nodes to report their versions.
const versionTimeout = 20 * time.Second

// errNoManager means that no running node of the lab can provide the join tokens.
var errNoManager = errors.New("no manager of the lab is running: start one with `meshswarm lab start`, or start over " +
	"with `meshswarm lab down`")

// awaitJoinInfo requests the join tokens from the running managers, until one of them has a leader that is ready. After
// a start that may take a while.
func (l *lab) awaitJoinInfo(ctx context.Context) (command.JoinInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, labReadyTimeout)
	defer cancel()
	for {
		from, err := l.findJoinInfo(ctx)
		if !errdefs.IsUnavailable(err) {
			return from, err
		}
		if ctxtime.Sleep(ctx, 200*time.Millisecond) != nil {
			return from, err
		}
	}
}

func (l *lab) findJoinInfo(ctx context.Context) (from command.JoinInfo, err error) {
	err = errNoManager
	for _, n := range l.Nodes {
		if !n.Joined || !n.Process.Alive() {
			continue
		}
		node, dialErr := command.DialHost(n.host())
		if dialErr != nil {
			return from, dialErr
		}
		defer node.Close()
		if ping, err := node.Ping(ctx); err == nil && isWorker(ping.SwarmStatus) {
			continue
		}
		if from, err = command.ReadJoinInfo(ctx, node); err == nil {
			return from, nil
		}
		err = fmt.Errorf("read join tokens of %s: %w", n.Name, err)
	}
	return from, err
}

// isWorker reports whether the status in a node's answer to a ping, which may be nil, is that of a worker.
func isWorker(s *swarm.Status) bool {
	return s != nil && s.NodeState == swarm.LocalNodeStateActive && !s.ControlAvailable
}

// otherVersions names the running nodes whose version is not that of this program, which starts the other nodes; "" if
// there are none.
func (l *lab) otherVersions(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, versionTimeout)
	defer cancel()
	var names, versions []string
	for _, n := range l.Nodes {
		if !n.Process.Alive() {
			continue
		}
		if v := versionAt(ctx, n.host()); v != "" && v != command.Version {
			names, versions = append(names, n.Name), append(versions, v)
		}
	}
	if len(names) == 0 {
		return ""
	}
	slices.Sort(versions)
	return fmt.Sprintf("%s still run meshswarm %s, and this is %s. To upgrade them one after another, while their "+
		"tasks keep running: meshswarm lab kill NODE, meshswarm lab start NODE",
		strings.Join(names, ", "), strings.Join(slices.Compact(versions), ", "), command.Version)
}

// versionAt is the version of meshswarm that a node runs; "" if it does not answer.
func versionAt(ctx context.Context, host string) string {
	node, err := command.DialHost(host)
	if err != nil {
		return ""
	}
	defer node.Close()
	version, err := node.ServerVersion(ctx)
	if err != nil {
		return ""
	}
	for _, c := range version.Components {
		if c.Name == "meshswarm" {
			return c.Version
		}
	}
	return ""
}
