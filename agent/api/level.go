package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// IndexHeader has the index of the leader's store, in the response for RouteIndex and in responses to other managers.
const IndexHeader = "X-Meshswarm-Index"

// LevelHeader has the swarm's level (state.View.Level) in the response for RouteIndex.
const LevelHeader = "X-Meshswarm-Level"

// OpenMachinesHeader is in that response if a deploy would close the machines of some service from before level 7.
const OpenMachinesHeader = "X-Meshswarm-Open-Machines"

// levelTimeout limits the wait for a leader when its level would only explain another error.
const levelTimeout = 2 * time.Second

// ErrOldSwarm is the error for a swarm below state.Oldest.
var ErrOldSwarm = reason.Errorf("this swarm has nodes older than meshswarm %[1]s, which this command no longer "+
	"supports: upgrade all nodes to %[1]s first, or use the command of the swarm's version", state.OldestRelease)

// errNoNode is the error for a server without RouteIndex, which all versions of meshswarm have.
var errNoNode = errors.New("this is not a meshswarm node: name one with --host, and not a container engine")

// Level asks the leader for the swarm's level, from which package feature tells what the swarm supports. It returns
// ErrOldSwarm instead of a level below state.Oldest.
//
// A command calls it before a request that an old swarm would accept and get wrong. A request for a route that such a
// swarm lacks needs no check, because it fails with ErrOldSwarm, too.
func (c Client) Level(ctx context.Context) (int, error) {
	level, _, err := c.LevelAndMachines(ctx)
	return level, err
}

// LevelAndMachines is Level, and also reports whether the response has OpenMachinesHeader.
func (c Client) LevelAndMachines(ctx context.Context) (_ int, hasOpenMachines bool, _ error) {
	response, err := c.do(ctx, RouteIndex.Request(), nil)
	if IsUnknownRoute(err) {
		return 0, false, errNoNode
	}
	if err != nil {
		return 0, false, err
	}
	response.Body.Close()

	text := response.Header.Get(LevelHeader)
	if text == "" {
		return 0, false, ErrOldSwarm
	}
	level, err := strconv.Atoi(text)
	if err != nil {
		return 0, false, fmt.Errorf("read the swarm's level: %w", err)
	}
	if level < state.Oldest {
		return 0, false, ErrOldSwarm
	}
	return level, response.Header.Get(OpenMachinesHeader) != "", nil
}

// IsUnknownRoute reports whether a node has answered that it lacks a route. A missing object has the same status, so
// only Docker's fixed text tells the two apart.
func IsUnknownRoute(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Code == http.StatusNotFound && e.Message == "page not found"
}

// isOldSwarm reports whether the swarm is known to be below state.Oldest.
func (c Client) isOldSwarm(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, levelTimeout)
	defer cancel()

	_, err := c.Level(ctx)
	return errors.Is(err, ErrOldSwarm)
}
