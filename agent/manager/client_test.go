package manager

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/rpc"
)

// answers are the managers' answers to requests for the leader, in turn; the last one is repeated.
type answers struct {
	mu sync.Mutex
	of map[string][]error // nil: it leads
}

func (a *answers) Call(_ context.Context, addr, _ string, _, out any) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	list := a.of[addr]
	if len(list) == 0 {
		return rpc.ErrUnreachable
	}
	if len(list) > 1 {
		a.of[addr] = list[1:]
	}
	if list[0] == nil {
		out.(*leaderAnswer).Addr = addr
	}
	return list[0]
}

func TestAwaitLeader(t *testing.T) {
	const self, patience = "self", 30 * time.Second
	for name, c := range map[string]struct {
		of      map[string][]error
		leader  string
		refused bool
	}{
		"nobody":           {of: map[string][]error{self: {rpc.NotLeader("gone")}}},
		"named by another": {of: map[string][]error{"a": {rpc.NotLeader("b")}, "b": {nil}}, leader: "b"},
		"being elected": {
			of: map[string][]error{"a": {rpc.NotLeader("gone"), rpc.NotLeader(""), nil}}, leader: "a",
		},
		"without a majority": {of: map[string][]error{"a": {rpc.ErrUnavailable, nil}}, leader: "a"},
		"no manager there":   {of: map[string][]error{"a": {rpc.ErrForbidden}}, refused: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := Client{&answers{of: c.of}, []string{"a", self, ""}}.AwaitLeader(t.Context(), self, patience)
			if f.Leader != c.leader || (f.Rejected != nil) != c.refused {
				t.Errorf("%+v", f)
			}
		})
	}
	others := &answers{of: map[string][]error{"a": {rpc.NotLeader("")}}}
	if f := (Client{others, []string{"a"}}).AwaitLeader(t.Context(), self, time.Millisecond); f.Leader != "" ||
		!f.others {
		t.Errorf("too few for a leader: %+v", f)
	}
}
