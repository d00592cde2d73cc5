package rpc

import (
	"net/http"
	"strconv"

	"github.com/meshswarm/meshswarm/raft/state"
)

// levelHeader has the level that the caller's program supports (state.Level). Programs of 0.1 do not send it.
const levelHeader = "Meshswarm-Level"

func withLevel(h http.Header) http.Header {
	if h = h.Clone(); h == nil {
		h = http.Header{}
	}
	h.Set(levelHeader, strconv.Itoa(state.Level))
	return h
}

// LevelOf returns the level that the caller's program supports.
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
