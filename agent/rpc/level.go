package rpc

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"sync"

	"github.com/meshswarm/meshswarm/state"
)

// levelHeader has the level that the caller's program supports (state.Level).
const levelHeader = "Meshswarm-Level"

func withLevel(h http.Header) http.Header {
	h = h.Clone()
	if h == nil {
		h = http.Header{}
	}
	h.Set(levelHeader, strconv.Itoa(state.Level))
	return h
}

// LevelOf returns the level that the caller's program supports. It is the first one if the caller names none.
func LevelOf(r *http.Request) int {
	level, err := strconv.Atoi(r.Header.Get(levelHeader))
	if err != nil {
		return 1
	}
	return level
}

// CheckLevel refuses callers whose program is too old for a swarm at this level: they would misunderstand the answers.
func CheckLevel(r *http.Request, swarm int) error {
	if level := LevelOf(r); level < swarm {
		return ErrOutdated.With("the swarm is at level %d, the program knows %d", swarm, level)
	}
	return nil
}

// checkLevel is CheckLevel for all but two routes: a joining node must be able to verify the manager, and for sessions
// package dispatch checks the level itself, to store why the node is down.
func (s *Server) checkLevel(r *http.Request) error {
	if s.cfg.Level == nil || r.URL.Path == PathCA || r.URL.Path == PathSession {
		return nil
	}
	return CheckLevel(r, s.cfg.Level())
}

// FindOldLeader returns the address of a leader whose swarm is below state.Oldest. It asks all managers at once, and
// returns "" as soon as one has a newer swarm, or if no leader answers before ctx ends. It changes nothing.
func (c *Client) FindOldLeader(ctx context.Context, managers []string) (leader string) {
	ctx, decide := context.WithCancel(ctx)
	defer decide()

	var asking sync.WaitGroup
	var first sync.Once
	for _, manager := range managers {
		asking.Go(func() {
			asked := ""
			err := FollowLeader(manager, func(addr string) error {
				asked = addr
				return c.askAsOutdated(ctx, addr)
			})

			switch {
			case err == nil:
				first.Do(func() { leader = asked })
				decide()
			case errors.Is(err, ErrOutdated):
				decide()
			}
		})
	}
	asking.Wait()
	return leader
}

// askAsOutdated reads from the leader in the name of a program below state.Oldest. Old leaders name their level only in
// a session, which would change the swarm. But only they admit such a program, and all releases have this route.
func (c *Client) askAsOutdated(ctx context.Context, addr string) error {
	asOutdated := roundTripFunc(func(r *http.Request) (*http.Response, error) {
		r.Header.Set(levelHeader, strconv.Itoa(state.Oldest-1))
		return c.current().RoundTrip(r)
	})
	return call(ctx, asOutdated, addr, PathAttachable, struct{}{}, nil)
}
