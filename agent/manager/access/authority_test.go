package access

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api"
)

// newFile returns a new authority, and a user's file of it.
func newFile(t testing.TB) (*Authority, *File) {
	t.Helper()
	now := time.Now()
	ca, caKey, err := NewAuthority(now)
	if err != nil {
		t.Fatal(err)
	}
	a, err := ParseAuthority(ca, caKey)
	if err != nil {
		t.Fatal(err)
	}
	key, csr, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	cert, _, err := a.Sign(csr, "ada", now, now.Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	return a, &File{Name: "ada", CA: ca, Cert: cert, Key: key,
		Managers: []Manager{{Name: "one", Addr: "192.0.2.1:2378"}, {Name: "two", Addr: "[2001:db8::2]:2378"}}}
}

// TestCertificateUses: a user cannot pose as a manager, a manager's certificate is no user's, and it has its hosts.
func TestCertificateUses(t *testing.T) {
	a, f := newFile(t)
	user, err := tls.X509KeyPair(f.Cert, f.Key)
	if err != nil {
		t.Fatal(err)
	}
	secure, err := a.ServerTLS([]string{"192.0.2.1", "2001:db8::2", "swarm.example", "büro", ""}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	server, err := x509.ParseCertificate(secure.Certificates[0].Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	const asClient, asServer = x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth
	for name, c := range map[string]struct {
		cert  *x509.Certificate
		usage x509.ExtKeyUsage
		host  string
		valid bool
	}{
		"user as client":     {user.Leaf, asClient, "", true},
		"user as server":     {user.Leaf, asServer, "", false},
		"manager as client":  {server, asClient, "", false},
		"manager by address": {server, asServer, "2001:db8::2", true},
		"manager by name":    {server, asServer, "swarm.example", true},
		"another manager":    {server, asServer, "192.0.2.2", false},
	} {
		_, err := c.cert.Verify(x509.VerifyOptions{
			Roots: secure.ClientCAs, KeyUsages: []x509.ExtKeyUsage{c.usage}, DNSName: c.host,
		})
		if (err == nil) != c.valid {
			t.Errorf("%s: %v", name, err)
		}
	}
	for _, csr := range [][]byte{nil, f.Cert, encode(typeRequest, []byte("x"))} {
		if _, _, err := a.Sign(csr, "eve", time.Now(), time.Now()); !errors.Is(err, ErrRequest) {
			t.Errorf("request %q: %v", csr, err)
		}
	}
}

func TestRequestCheck(t *testing.T) {
	for want, change := range map[string]func(*Request){
		"":                func(r *Request) { r.Name, r.Hosts = "ada@example.org", []string{"::1", "a.example"} },
		"invalid name":    func(r *Request) { r.Name = "../ada" },
		"up to 64":        func(r *Request) { r.Name = strings.Repeat("a", 65) },
		"invalid role":    func(r *Request) { r.Role = "Admin" },
		"from a minute":   func(r *Request) { r.Validity = -time.Hour },
		"to ten years":    func(r *Request) { r.Validity = api.MaxValidity + 1 },
		"invalid address": func(r *Request) { r.Hosts = []string{"*.example"} },
		"at most 9":       func(r *Request) { r.Hosts = make([]string, api.MaxHosts+1) },
	} {
		r := Request{Name: "ada", Role: Viewer, Validity: time.Hour}
		change(&r)
		if err := r.Check(); (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestFile(t *testing.T) {
	_, f := newFile(t)
	text, err := f.Encode()
	if err != nil {
		t.Fatal(err)
	}
	got, err := ReadFile(bytes.NewReader(text))
	if diff := cmp.Diff(f, got); err != nil || diff != "" {
		t.Errorf("%v\n%s", err, diff)
	}
	_, other := newFile(t)
	other.Key = f.Key
	wrongKey, _ := other.Encode()
	for name, text := range map[string][]byte{
		"empty": nil, "text": f.Cert, "cut off": text[:len(text)/2], "another key": wrongKey,
	} {
		if _, err := ReadFile(bytes.NewReader(text)); !errors.Is(err, ErrFile) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzReadFile(f *testing.F) {
	_, file := newFile(f)
	text, _ := file.Encode()
	f.Add(text)
	f.Fuzz(func(t *testing.T, text []byte) {
		if got, err := ReadFile(bytes.NewReader(text)); err == nil && len(got.Managers) == 0 {
			t.Error("a file without managers")
		}
	})
}
