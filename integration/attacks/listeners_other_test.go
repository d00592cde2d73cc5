package attacks

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// TestOtherListeners is like TestListeners, for the API over TCP and for the DNS server inside a task.
func TestOtherListeners(t *testing.T) {
	l := &lab.Lab{Binary: lab.Binary(t), Engine: lab.EngineHost(t)}
	n := lab.NewSoleNode(t, l)
	const addr, api = "127.0.0.71", "127.0.0.71:2476"
	certs := selfSigned(t, addr)
	n.Up(t, "--listen-addr", addr+":2477", "--advertise-addr", addr, "--data-path-port", "4879", "--publish-addr", addr,
		"--hostname", "attacked", "--docker-host", l.Engine, "--api-addr", api, "--api-certs", certs)
	n.Do(t, "network", "create", "app")
	n.Do(t, "service", "create", "--name", "web", "--update-monitor", "1ms", "--network", "app", images.Probe)
	task := n.Do(t, "service", "ps", "--no-trunc", "--filter", "desired-state=running", "--format", "{{.Name}}.{{.ID}}",
		"web")
	before := lab.ProcKiB(t, fmt.Sprintf("/proc/%d/status", lab.AgentOf(t, n.PID(t))), "VmRSS:")

	file := func(name string) string { return filepath.Join(certs, name) }
	pair, err := tls.LoadX509KeyPair(file("cert.pem"), file("key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	s := attack{t: t}
	defer s.end()
	s.garbage("tcp", api)
	const create = "https://" + api + "/v1.41/services/create"
	// The test's certificate, which the API accepts.
	known := &tls.Config{Certificates: []tls.Certificate{pair}, InsecureSkipVerify: true}
	s.bodies(s.anonymous(create), s.through(create, &http.Transport{TLSClientConfig: known}))
	s.hold("tcp", api, descriptors(t)/4, "")
	if os.Geteuid() == 0 { // otherwise the task's network cannot be entered from here
		inNetns(t, "/proc/"+strings.TrimSpace(l.OnEngine(t, "inspect", "--format", "{{.State.Pid}}", task))+"/ns/net",
			func() {
				const names = "127.0.0.11:53"
				s.garbage("tcp", names)
				s.garbage("udp", names)
				for range 500 {
					if c, err := (&net.Dialer{Timeout: time.Second}).Dial("tcp", names); err == nil {
						_, _ = c.Write([]byte{0xff, 0xff, 1})
						s.held = append(s.held, c)
					}
				}
			})
	}

	c, err := client.NewClientWithOpts(client.WithHost("tcp://"+api),
		client.WithTLSClientConfig(file("ca.pem"), file("cert.pem"), file("key.pem")),
		client.WithAPIVersionNegotiation())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if info, err := c.Info(t.Context()); err != nil || info.Swarm.NodeID == "" {
		t.Errorf("the API during the attack: %v", err)
	}
	l.OnEngine(t, "exec", task, "/probe", "get", "http://web:8080/") // by its name, through the DNS server
	if during := lab.ProcKiB(t, fmt.Sprintf("/proc/%d/status", lab.AgentOf(t, n.PID(t))),
		"VmRSS:"); during-before > maxGrowth {
		t.Errorf("the attack takes %d KiB, at most %d", during-before, maxGrowth)
	}
}

// inNetns runs fn in a network namespace.
func inNetns(t *testing.T, path string, fn func()) {
	t.Helper()
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // and never unlocked: the thread ends with this goroutine
		err := lab.Enter(path)
		if err == nil {
			fn()
		}
		done <- err
	}()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

// selfSigned returns a directory for --api-certs with a single certificate, which serves as CA, server and client
// certificate.
func selfSigned(t *testing.T, addr string) string {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.ParseIP(addr)},
		IsCA: true, BasicConstraintsValid: true,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	cert, err := x509.CreateCertificate(rand.Reader, c, c, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, block := range map[string]*pem.Block{
		"ca.pem": {Type: "CERTIFICATE", Bytes: cert}, "cert.pem": {Type: "CERTIFICATE", Bytes: cert},
		"key.pem": {Type: "EC PRIVATE KEY", Bytes: private},
	} {
		if err := os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}
