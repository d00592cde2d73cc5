package imagecopy

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
)

// TestSecondNodes: two managers and two workers, of which one node has the image of a service.
func TestSecondNodes(t *testing.T) {
	t.Parallel()
	id, data := built(t, "layer", "shop:1")
	for name, tt := range map[string]struct {
		on                      int
		pulled, hides, pullable bool
		private, late           bool
		full                    []int // nodes that cannot load
		want                    string
	}{
		"on the first manager":                {on: 0, want: "[0 1]"},
		"on the other one":                    {on: 1, want: "[0 1]"},
		"on a worker":                         {on: 3, want: "[0 3]"},
		"a manager is full":                   {on: 0, full: []int{1}, want: "[0 2]"},
		"all are full":                        {on: 0, full: []int{1, 2, 3}, want: "[0]"},
		"from a registry":                     {pulled: true, want: "[0]"},
		"from a registry, with a login":       {pulled: true, private: true, pullable: true, want: "[0 1]"},
		"with a login, after a long pull":     {pulled: true, private: true, late: true, want: "[0 1]"},
		"of unknown origin":                   {pulled: true, hides: true, want: "[0 1]"},
		"of unknown origin, a registry knows": {pulled: true, hides: true, pullable: true, want: "[0]"},
	} {
		t.Run(name, func(t *testing.T) {
			_, n := newWorld(t, 2, 2)
			names := []string{"shop:1@" + id, "unknown:1"}
			for _, i := range tt.full {
				n[i].engine.load = errors.New("no space left")
			}
			s := &SecondNodes{
				Exchange: n[0].Exchange, Self: "n0",
				HidesOrigin: func(context.Context) bool { return tt.hides },
				Pullable:    func(context.Context, string) bool { return tt.pullable },
				NeedsLogin:  func(string) bool { return tt.private },
			}
			s.Check(t.Context(), names, time.Now())
			if tt.late {
				s.Check(t.Context(), names, time.Now())
			}
			n[tt.on].engine.add(id, data, "shop:1")
			if tt.pulled {
				n[tt.on].engine.digests[id] = []string{"shop@" + id}
			}
			s.Check(t.Context(), names, time.Now())
			var holders []int
			for i := range n {
				if n[i].engine.has(id) != "" {
					holders = append(holders, i)
				}
			}
			if got := fmt.Sprint(holders); got != tt.want {
				t.Errorf("nodes %s have it, want %s", got, tt.want)
			}
			if lone := s.Lone(time.Now()); len(tt.full) == 3 {
				if len(lone) != 1 || lone[0].NodeID != "n0" || !strings.Contains(lone[0].Err, "no space left") {
					t.Fatalf("reported: %+v", lone)
				}
				n[2].engine.load = nil
				s.Check(t.Context(), names, time.Now())
			}
			if lone := s.Lone(time.Now().Add(time.Hour)); len(lone) > 0 {
				t.Errorf("reported: %+v", lone)
			}
		})
	}
}

// TestLogins: the leader pulls a private image while its login works, and all managers notice when that has ended.
func TestLogins(t *testing.T) {
	t.Parallel()
	_, n := newWorld(t, 1, 1)
	private, public := Login{"private:1", "job"}, Login{"public:1", "job"}
	for _, leader := range []bool{true, false} {
		valid, asked, pulled, now := "job", 0, "", time.Now()
		l := &Logins{
			Exchange: n[0].Exchange,
			Ask: func(_ context.Context, name, auth string) error {
				asked++
				if auth == "" && name == private.Name {
					return cerrdefs.ErrPermissionDenied
				} else if auth != "" && auth != valid {
					return cerrdefs.ErrUnauthenticated.WithMessage("it has expired")
				}
				return nil
			},
			Pull: func(_ context.Context, name, auth string) error {
				pulled += name + " " + auth
				return nil
			},
		}
		after := func(d time.Duration) {
			var tries []func()
			now, asked = now.Add(d), 0
			for range 2 { // the second round finds the tries under way
				l.Check(t.Context(), map[Login]bool{private: true, public: true}, leader, now,
					func(try func()) { tries = append(tries, try) })
			}
			for _, try := range tries {
				try()
			}
		}
		after(0)
		if want := map[bool]string{true: "private:1 job"}[leader]; pulled != want || !l.Needed(private.Name) ||
			l.Needed(public.Name) || l.Refusal(private) != "" {
			t.Errorf("leader %v: pulled %q; %+v, %+v", leader, pulled, l.tried[private], l.tried[public])
		}
		valid = ""
		after(loginPauses[0])
		if l.Refusal(private) != "it has expired" || !l.Needed(private.Name) {
			t.Errorf("after its end: %+v", l.tried[private])
		}
		after(loginPauses[0])
		if asked > 0 {
			t.Error("a refused login is repeated soon")
		}
		valid = "job"
		after(loginPauses[1])
		if l.Refusal(private) != "" {
			t.Error("a login that works again is reported")
		}
		for range loginPauses[1:] {
			after(24 * time.Hour)
		}
		valid = ""
		after(loginRecheck)
		if l.Refusal(private) == "" || asked != 1 {
			t.Errorf("a login that expires late: %d requests, %+v", asked, l.tried[private])
		}
		after(loginRecheck)
		if asked > 0 {
			t.Error("the registry is still asked with a refused login")
		}
	}
}

func TestOnlyManagersAskToKeep(t *testing.T) {
	t.Parallel()
	w, n := newWorld(t, 1, 1)
	id, data := built(t, "layer")
	n[1].engine.add(id, data)
	err := n[1].askToCopy(t.Context(), w.peers[0], pathKeep, id, id)
	if err == nil || !strings.Contains(err.Error(), "only managers may ask") || n[0].engine.has(id) != "" {
		t.Errorf("a worker was not refused for its role: %v", err)
	}
	id, data = built(t, "another layer")
	n[0].engine.add(id, data)
	if err := n[0].askToCopy(t.Context(), w.peers[1], pathKeep, id, id); err != nil || n[1].engine.has(id) == "" {
		t.Errorf("the same request from a manager made no copy: %v", err)
	}
}
