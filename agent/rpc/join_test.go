package rpc

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
)

// joiner signs certificates for callers with the token, like a leader.
func (h *harness) joiner(token string, seen chan<- JoinRequest) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var req JoinRequest
		if err := ReadJSON(r, &req); err != nil {
			WriteError(w, err)
			return
		}
		seen <- req
		if !secrets.TokensEqual(req.Token, token) {
			WriteError(w, ErrBadToken)
			return
		}
		cert, err := h.authority.Sign(req.CSR, "new1", secretstest.SwarmID, secrets.RoleWorker, time.Hour, time.Now())
		if err != nil {
			WriteError(w, err)
			return
		}
		WriteJSON(w, JoinResponse{
			NodeID:      "new1",
			SwarmID:     secretstest.SwarmID,
			Role:        secrets.RoleWorker,
			Certificate: cert,
			Roots:       h.authority.CertPEM(),
			Managers:    []string{h.addr},
		})
	})
}

func mustToken(t *testing.T, a *secrets.Authority) string {
	t.Helper()
	token, err := secrets.NewToken(a.Digest())
	if err != nil {
		t.Fatal(err)
	}
	return token
}

// joinError joins, and returns the error.
func joinError(t *testing.T, addr, token string) error {
	t.Helper()
	_, _, err := Join(t.Context(), addr, token, JoinRequest{})
	return err
}

func TestJoin(t *testing.T) {
	seen := make(chan JoinRequest, 10)
	var token string
	var handler http.Handler
	h := newHarness(t, Limits{}, func(s *Server) {
		s.Handle(PathJoin, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			handler.ServeHTTP(w, r)
		}))
		s.handle(post("/who", AccessMember), whoami)
	})
	token = mustToken(t, h.authority)
	handler = h.joiner(token, seen)

	follower := newHarness(t, Limits{}, func(s *Server) {
		s.Handle(PathJoin, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			WriteError(w, NotLeader(h.addr))
		}))
	})
	// The follower belongs to the same swarm: give it an identity of the same CA.
	id := h.identity("manager2", secrets.RoleManager)
	follower.server.cfg.Identity = func() *secrets.Identity { return id }

	for name, addr := range map[string]string{"leader": h.addr, "follower": follower.addr} {
		t.Run(name, func(t *testing.T) {
			id, resp, err := Join(t.Context(), addr, token, JoinRequest{Hostname: "box"})
			if err != nil {
				t.Fatal(err)
			}
			if req := <-seen; req.Hostname != "box" || id.NodeID() != "new1" || resp.Managers[0] != h.addr {
				t.Errorf("%+v, %v, %+v", req.Hostname, id, resp.Managers)
			}
			var got string
			if err := h.client(id).Call(t.Context(), h.addr, "/who", nil, &got); err != nil || got != "new1" {
				t.Errorf("with the new identity: %q, %v", got, err)
			}
		})
	}

	t.Run("wrong token", func(t *testing.T) {
		if err := joinError(t, h.addr, mustToken(t, h.authority)); !errors.Is(err, ErrBadToken) {
			t.Error(err)
		}
		<-seen
	})
	t.Run("malformed token", func(t *testing.T) {
		if err := joinError(t, h.addr, "SWMTKN-1-x"); !errors.Is(err, secrets.ErrToken) {
			t.Error(err)
		}
	})
	t.Run("token of another swarm", func(t *testing.T) {
		if err := joinError(t, h.addr, mustToken(t, secretstest.Authority(t))); !errors.Is(err, secrets.ErrPin) {
			t.Error(err)
		}
	})
	t.Run("unreachable", func(t *testing.T) {
		err := joinError(t, "127.0.0.1:1", token)
		if !errors.Is(err, ErrUnreachable) || !strings.Contains(err.Error(), "is that node up") {
			t.Error(err)
		}
	})
	if len(seen) != 0 {
		t.Error("a token was sent where none should be")
	}
}

// A call goes on to the leader, but not forever from one manager to the next.
func TestFollowLeader(t *testing.T) {
	for _, tt := range []struct {
		answers map[string]error
		calls   string
		want    error
	}{
		{map[string]error{"a": nil}, "a", nil},
		{map[string]error{"a": NotLeader("b"), "b": nil}, "ab", nil},
		{map[string]error{"a": NotLeader("")}, "a", ErrNotLeader},
		{map[string]error{"a": NotLeader("a")}, "a", ErrNotLeader},
		{map[string]error{"a": NotLeader("b"), "b": NotLeader("a")}, "aba", ErrNotLeader},
		{map[string]error{"a": NotLeader("b"), "b": ErrRemoved}, "ab", ErrRemoved},
	} {
		calls := ""
		err := FollowLeader("a", func(addr string) error {
			calls += addr
			return tt.answers[addr]
		})
		if calls != tt.calls || !errors.Is(err, tt.want) {
			t.Errorf("%v: calls %s, %v", tt.answers, calls, err)
		}
	}
}

// A join that is interrupted while the swarm adds the node still returns the certificate, with which the node can
// withdraw. A manager that does not answer cannot delay the interruption for long.
func TestJoinInterrupted(t *testing.T) {
	usual := answerTime
	defer func() { answerTime = usual }()
	answerTime = time.Minute // for the manager that answers, also on a busy machine
	interrupts := make(chan func(), 1)
	var token string
	var h *harness
	silent := make(chan struct{})
	h = newHarness(t, Limits{}, func(s *Server) {
		s.Handle(PathJoin, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			(<-interrupts)()
			select {
			case <-silent:
				<-r.Context().Done()
			default:
				h.joiner(token, make(chan JoinRequest, 1)).ServeHTTP(w, r)
			}
		}))
	})
	token = mustToken(t, h.authority)
	ctx, interrupt := context.WithCancel(t.Context())
	interrupts <- interrupt
	if id, _, err := Join(ctx, h.addr, token, JoinRequest{}); err != nil || id.NodeID() != "new1" || ctx.Err() == nil {
		t.Errorf("%v, %v", id, err)
	}
	answerTime = usual
	close(silent)
	ctx, interrupt = context.WithCancel(t.Context())
	interrupts <- interrupt
	if _, _, err := Join(ctx, h.addr, token, JoinRequest{}); !errors.Is(err, context.Canceled) {
		t.Errorf("a silent manager: %v", err)
	}
}

// A machine in between gets no token: it can send the right CA's certificate, but cannot prove that it is a manager.
func TestJoinNeedsAVerifiedManager(t *testing.T) {
	seen := make(chan JoinRequest, 1)
	h := newHarness(t, Limits{}, func(s *Server) {
		s.Handle(PathJoin, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var req JoinRequest
			_ = ReadJSON(r, &req)
			seen <- req
		}))
	})
	worker := h.identity("w1", secrets.RoleWorker)
	h.server.cfg.Identity = func() *secrets.Identity { return worker }
	if err := joinError(t, h.addr, mustToken(t, h.authority)); !errors.Is(err, secrets.ErrRole) {
		t.Errorf("worker poses as manager: %v", err)
	}
	if len(seen) != 0 {
		t.Error("the token was sent")
	}
}

func TestJoinClock(t *testing.T) {
	h := newHarness(t, Limits{}, nil)
	issued := time.Now().Add(-30 * time.Minute)
	expired := secretstest.IdentityAt(t, h.authority, "m1", secrets.RoleManager, issued, time.Minute)
	h.server.cfg.Identity = func() *secrets.Identity { return expired }
	var clock *secrets.ClockError
	if err := joinError(t, h.addr, mustToken(t, h.authority)); !errors.As(err, &clock) {
		t.Errorf("expired manager: %v", err)
	}
}
