package image

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"io"
	"log"
	"net"
	"net/http"

	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/client"
	"google.golang.org/protobuf/encoding/protowire"
)

// The gRPC methods of a session.
const (
	healthMethod = "/grpc.health.v1.Health/Check"
	secretMethod = "/moby.buildkit.secrets.v1.Secrets/GetSecret"
	loginMethod  = "/moby.filesync.v1.Auth/Credentials"
)

// session answers Docker's BuildKit, which calls its client back for secrets and logins. BuildKit's own package for
// this would link its tracing; the three messages have only strings.
type session struct {
	secrets map[string][]byte
	logins  map[string]registry.AuthConfig
}

// openSession serves a session on a connection to the node, until end is called.
func openSession(
	ctx context.Context, node *client.Client, secrets map[string][]byte, logins map[string]registry.AuthConfig,
) (id string, end func(), err error) {
	id = rand.Text()
	conn, err := node.DialHijack(ctx, "/session", "h2c", map[string][]string{
		"X-Docker-Expose-Session-Uuid":        {id},
		"X-Docker-Expose-Session-Grpc-Method": {healthMethod, secretMethod, loginMethod},
	})
	if err != nil {
		return "", nil, err
	}
	session{secrets, logins}.serve(conn)
	return id, func() { conn.Close() }, nil
}

// serve begins to answer HTTP/2 on a connection, until that is closed.
func (s session) serve(conn net.Conn) {
	server := http.Server{Handler: s, Protocols: new(http.Protocols), ErrorLog: log.New(io.Discard, "", 0)}
	server.Protocols.SetUnencryptedHTTP2(true)
	_ = server.Serve(&oneConn{Conn: conn}) // it returns at the second Accept
}

// oneConn is a listener with one connection. It hides that connection's TLS, which the server has no part in.
type oneConn struct {
	net.Conn
	taken bool
}

func (l *oneConn) Accept() (net.Conn, error) {
	if l.taken {
		return nil, net.ErrClosed
	}
	l.taken = true
	return struct{ net.Conn }{l.Conn}, nil
}

func (l *oneConn) Addr() net.Addr { return l.LocalAddr() }
func (l *oneConn) Close() error   { return nil }

// ServeHTTP answers one call. A message follows a byte for its compression, and four for its length.
func (s session) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	const ok, notFound, unimplemented = "0", "5", "12"
	request, _ := io.ReadAll(io.LimitReader(r.Body, 64<<10)) // a truncated request names nothing
	name, status := "", ok
	eachField(request[min(5, len(request)):], func(field protowire.Number, value []byte) {
		if field == 1 {
			name = string(value)
		}
	})
	var answer []byte
	add := func(field protowire.Number, value string) {
		answer = protowire.AppendString(protowire.AppendTag(answer, field, protowire.BytesType), value)
	}
	switch r.URL.Path {
	case healthMethod:
		answer = []byte{1 << 3, 1} // status: SERVING
	case secretMethod:
		value, found := s.secrets[name]
		add(1, string(value))
		if !found {
			status = notFound
		}
	case loginMethod:
		if login := s.logins[registryKey(name)]; login.IdentityToken != "" {
			add(2, login.IdentityToken)
		} else {
			add(1, login.Username)
			add(2, login.Password)
		}
	default:
		status = unimplemented
	}
	w.Header().Set("Content-Type", "application/grpc")
	w.Header().Set(http.TrailerPrefix+"Grpc-Status", status)
	if status == ok {
		_, _ = w.Write(append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(answer))), answer...))
	}
}
