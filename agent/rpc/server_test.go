package rpc

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
)

func TestAccess(t *testing.T) {
	h := newHarness(t, Limits{}, func(s *Server) {
		s.handle(post("/any", AccessAnyone), whoami)
		s.handle(post("/member", AccessMember), whoami)
		s.handle(post("/manager", AccessManager), whoami)
	})
	foreign := secretstest.Identity(t, secretstest.Authority(t), "manager1", secrets.RoleManager)
	h.removed["gone"] = true
	tests := []struct {
		name                 string
		id                   *secrets.Identity
		any, member, manager error
	}{
		{"manager", h.identity("m2", secrets.RoleManager), nil, nil, nil},
		{"worker", h.identity("w1", secrets.RoleWorker), nil, nil, ErrForbidden},
		{"removed", h.identity("gone", secrets.RoleManager), nil, ErrRemoved, ErrRemoved},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			c := h.client(tt.id)
			for path, want := range map[string]error{"/any": tt.any, "/member": tt.member, "/manager": tt.manager} {
				var got string
				err := c.Call(t.Context(), h.addr, path, nil, &got)
				if !errors.Is(err, want) || (want == nil && (err != nil || got != tt.id.NodeID())) {
					t.Errorf("%s: %q, %v; want %v", path, got, err, want)
				}
			}
		})
	}
	if err := h.client(foreign).Call(t.Context(), h.addr, "/any", nil, nil); !errors.Is(err, secrets.ErrForeign) {
		t.Errorf("manager of another swarm: %v", err)
	}
	if err := h.call("w1", "/nowhere", nil); err == nil || !strings.Contains(err.Error(), "404") {
		t.Errorf("no such route: %v", err)
	}
}

func TestNoCertificate(t *testing.T) {
	h := newHarness(t, Limits{}, func(s *Server) {
		s.handle(post("/any", AccessAnyone), whoami)
		s.handle(post("/member", AccessMember), whoami)
	})
	tr := newTransport(func(ctx context.Context, addr string) (net.Conn, error) {
		return dialTLS(ctx, (&net.Dialer{}).DialContext, addr, secrets.UnverifiedTLS(ProtoHTTP))
	})
	defer tr.CloseIdleConnections()
	if err := call(t.Context(), tr, h.addr, "/any", nil, nil); err != nil {
		t.Errorf("open route: %v", err)
	}
	if err := call(t.Context(), tr, h.addr, "/member", nil, nil); !errors.Is(err, ErrNoCertificate) {
		t.Errorf("members' route: %v", err)
	}
	c := rawTLS(t, h.addr, nil, ProtoRaft)
	ended(t, c)
}

func TestBodyLimit(t *testing.T) {
	h := newHarness(t, Limits{}, func(s *Server) {
		s.handle(post("/read", AccessMember), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var v any
			if err := ReadJSON(r, &v); err != nil {
				WriteError(w, err)
			}
		}))
	})
	c := h.client(h.identity("w1", secrets.RoleWorker))
	err := c.Call(t.Context(), h.addr, "/read", strings.Repeat("x", maxBody+1), nil)
	var refusal *Error
	if !errors.As(err, &refusal) || refusal.Status != http.StatusRequestEntityTooLarge {
		t.Errorf("large body: %v", err)
	}
	if err := c.Call(t.Context(), h.addr, "/read", "small", nil); err != nil {
		t.Errorf("small body: %v", err)
	}
}

func TestGarbage(t *testing.T) {
	h := newHarness(t, Limits{}, nil)
	for _, text := range []string{
		"GET / HTTP/1.1\r\nHost: x\r\n\r\n",
		"\x16\x03\x01\xff\xff",
		strings.Repeat("\x00", 1<<10),
		"SSH-2.0-x\r\n",
	} {
		c, err := net.Dial("tcp", h.addr)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(c, text)
		ended(t, c)
		_ = c.Close()
	}
	if err := h.call("w1", "/x", nil); err == nil {
		t.Error("server should still answer 404")
	}
}

func TestRaftStreams(t *testing.T) {
	h := newHarness(t, Limits{}, nil)
	manager := h.client(h.identity("m2", secrets.RoleManager))
	stream := h.server.RaftStream("10.1.2.3:2377", manager)
	if stream.Addr().String() != "10.1.2.3:2377" {
		t.Errorf("calls itself %s", stream.Addr())
	}
	type result struct {
		conn net.Conn
		err  error
	}
	accepted := make(chan result, 4)
	acceptOne := func(s *RaftStream) {
		go func() {
			c, err := s.Accept()
			accepted <- result{c, err}
		}()
	}
	acceptOne(stream)
	out, err := stream.Dial("", h.addr, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	in := <-accepted
	if in.err != nil {
		t.Fatal(in.err)
	}
	go func() { _, _ = io.WriteString(out, "ping") }()
	buf := make([]byte, 4)
	if _, err := io.ReadFull(in.conn, buf); err != nil || string(buf) != "ping" {
		t.Errorf("%q, %v", buf, err)
	}
	h.remove("m2")
	ended(t, out)
	if c, err := stream.Dial("", h.addr, time.Minute); err == nil { // refused after the handshake
		ended(t, c)
		_ = c.Close()
	}
	ended(t, rawTLS(t, h.addr, h.identity("w1", secrets.RoleWorker), ProtoRaft))

	acceptOne(stream)
	next := h.server.RaftStream("10.1.2.3:2377", manager)
	// A connection that its client has closed may still arrive first.
	for r := <-accepted; !errors.Is(r.err, net.ErrClosed); r = <-accepted {
		if r.err != nil {
			t.Fatalf("replaced stream: %v", r.err)
		}
		_ = r.conn.Close()
		acceptOne(stream)
	}
	_ = next.Close()
	ended(t, rawTLS(t, h.addr, h.identity("m3", secrets.RoleManager), ProtoRaft))
}

func TestCertificateEndsConnection(t *testing.T) {
	t.Parallel()
	h := newHarness(t, Limits{}, nil)
	h.server.RaftStream("x:1", nil)
	id := secretstest.IdentityAt(t, h.authority, "m2", secrets.RoleManager, time.Now(), 4*time.Second)
	ended(t, rawTLS(t, h.addr, id, ProtoHTTP))
}

func TestListenErrors(t *testing.T) {
	ln, err := Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	for addr, want := range map[string]string{
		ln.Addr().String(): "--listen-addr",
		"192.0.2.1:2377":   "does not have that address",
	} {
		if _, err := Listen(addr); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", addr, err)
		}
	}
}

// A connection whose peer acknowledges proves that its node answers, and no other node.
func TestAnswers(t *testing.T) {
	h := newHarness(t, Limits{}, func(s *Server) {
		s.handle(post("/answers", AccessMember), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			WriteJSON(w, []bool{
				s.Acknowledges("w1", r.RemoteAddr, time.Minute),
				s.Acknowledges("w2", r.RemoteAddr, time.Minute),
				s.Acknowledges("w1", "127.0.0.1:1", time.Minute),
			})
		}))
	})
	var got []bool
	if err := h.call("w1", "/answers", &got); err != nil {
		t.Fatal(err)
	}
	if len(got) != 3 || !got[0] || got[1] || got[2] {
		t.Errorf("answers: %v", got)
	}
}
