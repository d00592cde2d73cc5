package sandbox

import (
	"context"
	"encoding/json"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/fdpass"
)

// Server is a sandbox without a process of its own, for the built-in engine. Its host is a process that is in the
// task's network namespace anyway, and that the task cannot see. Its methods must not run concurrently.
type Server struct{ state serverState }

// SetUp sets up the caller's network namespace, as Main does for the shared directory dir.
func SetUp(dir string) (*Server, error) {
	state, err := build(dir, false)
	if err != nil {
		return nil, noteFailure(dir, err)
	}
	return &Server{state}, nil
}

// Serve answers the node's requests until ctx ends, and finishes the last one. Later clients wait for the next Serve.
func (s *Server) Serve(ctx context.Context) error { return s.state.serve(ctx, func() {}) }

// Export returns what Import needs to continue the sandbox in another process. The descriptors remain the Server's.
func (s *Server) Export() (state json.RawMessage, fds []int, err error) {
	for _, fd := range s.state.descriptors() {
		fds = append(fds, *fd)
	}
	state, err = json.Marshal(s.state)
	return state, fds, err
}

// Import continues a sandbox with the shared directory dir, given the results of Export. After a success, it owns the
// descriptors.
func Import(dir string, state json.RawMessage, fds []int) (*Server, error) {
	s := &Server{}
	if err := json.Unmarshal(state, &s.state); err != nil {
		return nil, fmt.Errorf("read the sandbox's state: %w", err)
	}
	places := s.state.descriptors()
	if len(fds) != len(places) {
		return nil, fmt.Errorf("%w: %d descriptors instead of %d", errProtocol, len(fds), len(places))
	}
	for i, place := range places {
		*place = fds[i]
	}
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return nil, fmt.Errorf("look at the shared directory: %w", err)
	}
	s.state.Owner = st.Uid // this process may be in another user namespace
	return s, nil
}

// Close ends the sandbox. Its devices are removed once the node has closed them, too.
func (s *Server) Close() {
	restoreResolvConf(s.state.ResolvConf)
	_, fds, _ := s.Export()
	fdpass.Close(fds...)
}

// descriptors returns the places of all descriptors in the state, always in the same order.
func (k *serverState) descriptors() []*int {
	all := []*int{&k.Listener}
	for _, list := range [][]int{k.Files, k.Ends} {
		for i := range list {
			all = append(all, &list[i])
		}
	}
	if k.ResolvConf != 0 {
		all = append(all, &k.ResolvConf)
	}
	return all
}
