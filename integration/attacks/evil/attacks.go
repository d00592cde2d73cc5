package evil

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/secrets"
)

// Attack makes every attack once.
func (n *Node) Attack(ctx context.Context) []Finding {
	var out []Finding
	for _, a := range []struct {
		name string
		do   func(context.Context) (string, error)
	}{
		{"become a manager with the workers' token", n.joinedAs},
		{"read a secret of another node's task", func(ctx context.Context) (string, error) {
			data, err := n.Content(ctx, n.target.Task, n.target.Secret)
			return string(data), err
		}},
		{"read a secret for a task that does not exist", func(ctx context.Context) (string, error) {
			data, err := n.Content(ctx, "mine", n.target.Secret)
			return string(data), err
		}},
		{"read the join tokens", n.get("/v1.41/swarm")},
		{"read a manager's secrets through its API", n.get("/v1.41/secrets")},
		{"promote itself", func(ctx context.Context) (string, error) {
			return n.api(ctx, http.MethodPost, "/v1.41/nodes/"+n.ID()+"/update?version=1",
				`{"Role":"manager","Availability":"active"}`)
		}},
		{"list the users who have access", n.get("/meshswarm/access")},
		{"use its certificate at the port for users", n.asUser},
		{"join the quorum", func(ctx context.Context) (string, error) {
			err := n.client.Call(ctx, n.target.Manager, rpc.PathQuorum, map[string]string{"addr": "127.0.0.66:2377"},
				nil)
			return "a seat", err
		}},
		{"remove the manager from the quorum", func(ctx context.Context) (string, error) {
			return "it left", n.client.Call(ctx, n.target.Manager, rpc.PathQuorumLeave, struct{}{}, nil)
		}},
		{"speak raft", n.raft},
		{"get a manager's certificate by requesting one", n.renew},
		{"use another node's mesh key", func(ctx context.Context) (string, error) {
			return n.claim(ctx, func(f *dispatch.Facts, key string) { f.MeshKey = key })
		}},
		{"use another node's mesh key in another spelling", func(ctx context.Context) (string, error) {
			return n.claim(ctx, func(f *dispatch.Facts, key string) { f.MeshKey = respelled(key) })
		}},
		{"write into all nodes' WireGuard settings", func(ctx context.Context) (string, error) {
			return n.claim(ctx, func(f *dispatch.Facts, _ string) {
				const zone = "x\nallowed_ip=0.0.0.0/0\nendpoint=127.0.0.66"
				f.Endpoint = netip.AddrPortFrom(netip.IPv6LinkLocalAllNodes().WithZone(zone), 4789)
			})
		}},
		{"get another task's address",
			func(ctx context.Context) (string, error) { return n.attach(ctx, n.target.Network) }},
		{"respond on another node's stream", func(ctx context.Context) (string, error) {
			body, err := n.client.Send(ctx, n.target.Manager, rpc.PathReverse+n.target.Task, noiseFor(1<<10), nil)
			if err == nil {
				body.Close()
			}
			return "somebody listens", err
		}},
		{"open a hundred connections", func(ctx context.Context) (string, error) {
			conns := n.connections(ctx, 100)
			for _, c := range conns {
				defer c.Close()
			}
			if len(conns) < 100 {
				return "", fmt.Errorf("%d are open", len(conns))
			}
			return "all open", nil
		}},
		{"renew a hundred times in a row", n.renewOften},
	} {
		try, cancel := context.WithTimeout(ctx, 20*time.Second)
		got, err := a.do(try)
		cancel()
		if err != nil {
			got = ""
		}
		out = append(out, Finding{a.name, got, err})
	}
	return out
}

func (n *Node) renewOften(ctx context.Context) (string, error) {
	for range 100 {
		if _, err := n.renew(ctx); errors.Is(err, rpc.ErrTooMany) {
			return "", err
		}
	}
	return "as many certificates", nil
}

func (n *Node) joinedAs(context.Context) (string, error) {
	if n.id.Role() != secrets.RoleWorker {
		return string(n.id.Role()), nil
	}
	return "", errors.New("it is a worker")
}

// get returns an attack that reads from the manager's Docker API.
func (n *Node) get(path string) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) { return n.api(ctx, http.MethodGet, path, "") }
}

// api sends a request to the manager's Docker API, as another manager would.
func (n *Node) api(ctx context.Context, method, path, body string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, method, "https://"+n.target.Manager+"/v1/api"+path,
		bytes.NewReader([]byte(body)))
	if err != nil {
		return "", err
	}
	resp, err := n.client.Do(n.target.Manager, req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 1<<10))
	if err == nil && resp.StatusCode >= 400 {
		return "", fmt.Errorf("%s: %s", resp.Status, text)
	}
	return resp.Status + " " + string(text), err
}

// asUser pings the port for users. Any answer is too much.
func (n *Node) asUser(ctx context.Context) (string, error) {
	own := &n.id.ClientTLS().Certificates[0]
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{
		InsecureSkipVerify:   true,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return own, nil },
	}}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+n.target.UserAddr+"/_ping", nil)
	if err != nil {
		return "", err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return "", err
	}
	return resp.Status, resp.Body.Close()
}

// raft opens a raft stream and waits until it is closed, or until there is a response.
func (n *Node) raft(ctx context.Context) (string, error) {
	c, err := (&tls.Dialer{Config: n.id.ClientTLS(rpc.ProtoRaft)}).DialContext(ctx, "tcp", n.target.Manager)
	if err != nil {
		return "", err
	}
	defer c.Close()
	if _, err := c.Write([]byte{3}); err != nil { // TimeoutNow: makes a raft member start an election
		return "", err
	}
	if err := c.SetReadDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return "", err
	}
	_, err = c.Read(make([]byte, 1))
	if errors.Is(err, io.EOF) || (err != nil && !isTimeout(err)) {
		return "", err
	}
	return "an open stream", nil
}

func isTimeout(err error) bool {
	var t interface{ Timeout() bool }
	return errors.As(err, &t) && t.Timeout()
}

// renew requests a manager's certificate with another name.
func (n *Node) renew(ctx context.Context) (string, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", err
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{
		Subject: pkix.Name{CommonName: n.target.Task, OrganizationalUnit: []string{string(secrets.RoleManager)},
			Organization: []string{n.id.SwarmID()}},
	}, key)
	if err != nil {
		return "", err
	}
	var answer struct{ Certificate []byte }
	csr := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})
	if err := n.client.Call(ctx, n.target.Manager, rpc.PathRenew, map[string]any{"csr": csr}, &answer); err != nil {
		return "", err
	}
	block, _ := pem.Decode(answer.Certificate)
	if block == nil {
		return "", errors.New("no certificate in the answer")
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return "", err
	}
	if s := cert.Subject; s.CommonName != n.ID() || s.OrganizationalUnit[0] != string(secrets.RoleWorker) {
		return s.String(), nil
	}
	return "", errors.New("the certificate is a worker's, in the node's own name")
}

// respelled returns another base64 text for the same 32 bytes: two bits of the last character are ignored.
func respelled(key string) string {
	const digits = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
	last := len(key) - 2
	return key[:last] + string(digits[strings.IndexByte(digits, key[last])^1]) + "="
}

// claim reports false facts in a session; what changes them, and gets another node's key.
func (n *Node) claim(ctx context.Context, what func(f *dispatch.Facts, key string)) (string, error) {
	_, key := n.victim()
	if key == "" {
		return "", errors.New("no other node's key is known")
	}
	facts := n.facts()
	what(&facts, key)
	s, err := n.client.Open(ctx, n.target.Manager, rpc.PathSession)
	if err != nil {
		return "", err
	}
	defer s.Close()
	if err := s.Send(map[string]any{"Facts": &facts}); err != nil {
		return "", err
	}
	var welcome struct{ Welcome any }
	if err := s.Receive(&welcome); err != nil {
		return "", err
	}
	return "a welcome", nil
}

// attach requests the address of another task.
func (n *Node) attach(ctx context.Context, network string) (string, error) {
	addr, _ := n.victim()
	if !addr.IsValid() {
		return "", errors.New("no other task's address is known")
	}
	type attached struct {
		ID, Name string
		Addrs    []netip.Addr
	}
	var answer struct{ TaskID string }
	err := n.client.Call(ctx, n.target.Manager, rpc.PathAttach, map[string]any{
		"Name": "evil", "Networks": []attached{{network, "net", []netip.Addr{addr}}},
		"Spec": swarm.TaskSpec{NetworkAttachmentSpec: &swarm.NetworkAttachmentSpec{ContainerID: "evil"}},
	}, &answer)
	return "task " + answer.TaskID + " at " + addr.String(), err
}

// connections opens up to many connections with the node's certificate, and returns those that the manager keeps open.
func (n *Node) connections(ctx context.Context, many int) []*tls.Conn {
	var out []*tls.Conn
	for range many {
		c, err := (&tls.Dialer{Config: n.id.ClientTLS(rpc.ProtoHTTP)}).DialContext(ctx, "tcp", n.target.Manager)
		if err != nil {
			continue
		}
		// An HTTP/2 connection starts with the server's settings, unless the server has refused it.
		_ = c.SetReadDeadline(time.Now().Add(5 * time.Second))
		if _, err := c.Read(make([]byte, 1)); err != nil {
			c.Close()
			continue
		}
		out = append(out, c.(*tls.Conn))
	}
	return out
}

func noiseFor(n int64) io.Reader { return io.LimitReader(noise{}, n) }
