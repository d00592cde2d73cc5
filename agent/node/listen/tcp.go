package listen

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types"

	"github.com/meshswarm/meshswarm/agent/node/handover"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/textfile"
)

// TCP is an additional address for the API. It serves only clients with a certificate of the CA in Certs.
type TCP struct {
	// Addr is host:port. If it is empty, only the socket is served.
	Addr string
	// Certs is a directory with ca.pem, cert.pem and key.pem, the file names of Docker's clients. They are read again
	// for each connection.
	Certs string
	// WaitForAddr waits for the address if the machine does not have it yet.
	WaitForAddr bool
}

// addrPoll is how often the machine is checked for a missing address.
const addrPoll = 500 * time.Millisecond

// await is like listen, but waits until the machine has the address. It returns no listener if ctx ends first.
func (t TCP) await(ctx context.Context, s *handover.Sockets, log *slog.Logger) (net.Listener, *tls.Config, error) {
	for said := false; ; {
		ln, secure, err := t.listen(s)
		if !errors.Is(err, syscall.EADDRNOTAVAIL) {
			return ln, secure, err
		}
		if !said {
			log.Warn("waiting for the API's address", "err", err)
			said = true
		}
		if ctxtime.Sleep(ctx, addrPoll) != nil {
			return nil, nil, nil
		}
	}
}

// readPEM returns the text of a file in Certs.
func (t TCP) readPEM(name string) ([]byte, error) {
	path := filepath.Join(t.Certs, name)
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	text, err := textfile.DecodeJoined(content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

// tlsConfig reads the certificates. Without a CA for clients, nothing is served.
func (t TCP) tlsConfig() (*tls.Config, error) {
	if t.Certs == "" {
		return nil, errors.New("the API is served over TCP only to clients with certificates: name a directory with " +
			"ca.pem, cert.pem and key.pem with --api-certs")
	}
	chain, chainErr := t.readPEM("cert.pem")
	key, keyErr := t.readPEM("key.pem")
	cert, pairErr := tls.X509KeyPair(chain, key)
	err := cmp.Or(chainErr, keyErr, pairErr)
	if err != nil {
		return nil, fmt.Errorf("read the API's certificate: %w", err)
	}
	authority, err := t.readPEM("ca.pem")
	if err != nil {
		return nil, fmt.Errorf("read the authority of the API's clients: %w", err)
	}
	clients := x509.NewCertPool()
	if !clients.AppendCertsFromPEM(authority) {
		return nil, fmt.Errorf("read the authority of the API's clients: no certificate in %s",
			filepath.Join(t.Certs, "ca.pem"))
	}
	return &tls.Config{
		Certificates: []tls.Certificate{
			cert,
		},
		ClientCAs:  clients,
		ClientAuth: tls.RequireAndVerifyClientCert,
		MinVersion: tls.VersionTLS12,
		NextProtos: []string{"http/1.1"}, // attach and exec hijack the connection, which HTTP/2 cannot do
	}, nil
}

// Check returns an error if the certificates cannot be used.
func (t TCP) Check() error {
	_, err := t.tlsConfig()
	return err
}

// listen opens the address. It fails at once if the certificates are invalid.
func (t TCP) listen(s *handover.Sockets) (net.Listener, *tls.Config, error) {
	if err := t.Check(); err != nil {
		return nil, nil, err
	}
	ln, err := s.Listen("tcp", t.Addr, func() (net.Listener, error) { return net.Listen("tcp", t.Addr) })
	if err != nil {
		return nil, nil, fmt.Errorf("serve the API at %s: %w: choose another with --api-addr", t.Addr, err)
	}
	return ln, &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return t.tlsConfig() },
	}, nil
}

// noBrowsers rejects requests that a web page makes a browser send. Such a request has an Origin header, or uses a host
// name that is not in the server's certificate, as in DNS rebinding.
func (t TCP) noBrowsers(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		refuse := func(text string) {
			_ = httputils.WriteJSON(w, http.StatusForbidden, &types.ErrorResponse{Message: text})
		}
		if r.Header.Get("Origin") != "" {
			refuse("requests of web pages are not answered")
			return
		}
		host, _, err := net.SplitHostPort(r.Host)
		if err != nil {
			host = r.Host
		}
		cfg, err := t.tlsConfig()
		if err == nil {
			err = cfg.Certificates[0].Leaf.VerifyHostname(host)
		}
		if err != nil {
			refuse(fmt.Sprintf("this server is not called %q: %v", host, err))
			return
		}
		next.ServeHTTP(w, r)
	})
}
