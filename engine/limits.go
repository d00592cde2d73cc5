package engine

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/errdefs"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/cgroup"
	"github.com/meshswarm/meshswarm/engine/native"
	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/internal/oomscore"
	"github.com/meshswarm/meshswarm/internal/usage"
)

// minMemory is the lowest limit of memory, as in Docker.
const minMemory = 6 << 20

// checkLimits rejects limits that this machine cannot enforce.
func checkLimits(r container.Resources) error {
	switch {
	case r.Memory > 0 && r.Memory < minMemory:
		//lint:ignore ST1005 Docker's text
		return errdefs.InvalidParameter(errors.New("Minimum memory limit allowed is 6MB"))
	case (r.NanoCPUs > 0 || r.CPUQuota > 0) && !cgroup.Find().Has("cpu"):
		return errdefs.NotImplemented(errors.New("the built-in container engine cannot limit processors on this " +
			"machine: that takes systemd and control groups of version 2 (`meshswarm doctor` says what is missing)"))
	}
	return nil
}

// initThreads is how many threads our init process may need, as a Go program. Docker's init has a single thread.
const initThreads = 10

// limits returns a container's resource limits, with the limit on processes raised for the threads of its init process.
func (c *ctr) limits() container.Resources {
	r := c.HostConfig.Resources
	hasInit := c.HostConfig.Init != nil && *c.HostConfig.Init
	limitsPids := r.PidsLimit != nil && *r.PidsLimit > 0
	if hasInit && limitsPids {
		r.PidsLimit = new(*r.PidsLimit + initThreads)
	}
	return r
}

// oomScore returns a container's oom_score_adj. Only root may choose one that is not above the node's.
func (c *ctr) oomScore(node oomscore.Node) int {
	const leastLead = 100

	switch wanted := c.HostConfig.OomScoreAdj; {
	case wanted == 0:
		return node.Container()
	case os.Getuid() == 0:
		return wanted
	default:
		return min(oomscore.First, max(wanted, int(node)+leastLead))
	}
}

// scoreShim sets the oom_score_adj of a container's shim. Only root can lower it, and only from outside of the user
// namespace.
func scoreShim(c *ctr, spec *shim.Spec, pid int) error {
	node := oomscore.Own()
	score := c.oomScore(node)
	if spec.Plain == nil { // without namespaces, no runtime sets the container's score, so it inherits the shim's
		score = node.Helper(score)
	}
	return os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", pid), []byte(strconv.Itoa(score)), 0)
}

// lowerUlimits lowers a new container's ulimits to the most that the node can grant, and returns a warning for each one
// lowered. It skips containers in gVisor, whose ulimits do not depend on the machine's.
func (rt *runtimes) lowerUlimits(c *ctr) (warnings []string) {
	if rt.of(c) == nil {
		return nil
	}
	bounds := usage.MaxUlimits(machineRoot)
	c.HostConfig.Ulimits = slices.Clone(c.HostConfig.Ulimits) // the steps of a build share theirs
	for i, u := range c.HostConfig.Ulimits {
		if most, bounded := bounds[strings.ToLower(u.Name)]; bounded && uint64(u.Hard) > most {
			c.HostConfig.Ulimits[i] = &container.Ulimit{
				Name: u.Name, Soft: int64(min(uint64(u.Soft), most)), Hard: int64(most),
			}
			warnings = append(warnings, fmt.Sprintf("the ulimit %s is lowered to the node's own, %d: for more, raise "+
				"that (limits.conf, or Limit%s in the node's unit)", u, most, strings.ToUpper(u.Name)))
		}
	}
	return warnings
}

// raiseLimits gives a container's shim the limits above the node's own that the container asks for. Only root can, and
// only from outside of the user namespace.
func raiseLimits(c *ctr, shim int) error {
	for _, u := range c.HostConfig.Ulimits {
		var limit unix.Rlimit
		resource := native.Resource(strings.ToUpper(u.Name))
		if err := unix.Prlimit(shim, resource, nil, &limit); err != nil || uint64(u.Hard) <= limit.Max {
			continue
		}
		if unix.Prlimit(shim, resource, &unix.Rlimit{Cur: limit.Cur, Max: uint64(u.Hard)}, nil) != nil {
			return errdefs.InvalidParameter(fmt.Errorf("the ulimit %s is above the node's own, %d: ask for less, "+
				"or raise that (limits.conf, or Limit%s in the node's unit)", u, limit.Max, strings.ToUpper(u.Name)))
		}
	}
	return nil
}
