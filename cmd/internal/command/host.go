package command

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/state/egress"
	"github.com/meshswarm/meshswarm/state/reason"
)

// dialTimeout limits a TCP connection with its handshake.
const dialTimeout = 10 * time.Second

// maxKeptConns limits the idle connections to a node on another machine.
const maxKeptConns = 32

type dialFunc func(ctx context.Context) (net.Conn, error)

// endpoint is one node that --host or --context names.
type endpoint struct {
	// host is its address in the form that Docker's client expects.
	host string
	// login is its ssh address, if it has one.
	login string
	// dial returns a connection that is ready for HTTP. If it is nil, Docker's client dials by itself.
	dial dialFunc
	// mayBeEngine is set for a context that meshswarm has not made. Its version of the API has to be negotiated, which
	// takes a round trip. All supported nodes serve the version of this binary.
	mayBeEngine bool
}

// unreachableError says why a node on another machine cannot be used. It hides its cause, which Docker's client would
// replace by advice about Docker.
type unreachableError struct{ text string }

func (e *unreachableError) Error() string { return e.text }

// Client returns a client for the node. If there are several managers, it uses the first that answers. It does not
// connect yet, except to ask whether the user of an access file may run a command that changes something.
func (p *Program) Client() (*client.Client, error) {
	node, err := p.uncheckedClient()
	if err != nil {
		return nil, err
	}
	if err := p.checkRole(context.Background(), node); err != nil {
		return nil, err
	}
	return node, nil
}

func (p *Program) uncheckedClient() (*client.Client, error) {
	if p.Manager != nil {
		return p.Manager, nil
	}

	all, err := p.endpoints()
	switch {
	case err != nil:
		return nil, err
	case len(all) == 1:
		return all[0].client()
	}
	return endpoint{host: all[0].host, dial: func(ctx context.Context) (net.Conn, error) {
		return p.failover.dial(ctx, func() (*endpoint, error) { return firstAnswering(ctx, all) })
	}}.client()
}

// Managers returns a client for each manager that --host or --context names, in order of preference: all those of an
// access file, otherwise one. They do not connect yet. Their Dialer gives a connection that is ready for HTTP/1.1,
// with api.Client.Host as the host.
func (p *Program) Managers() ([]*client.Client, error) {
	all, err := p.endpoints()
	if err != nil {
		return nil, err
	}
	clients := make([]*client.Client, len(all))
	for i, e := range all {
		if clients[i], err = e.client(); err != nil {
			return nil, err
		}
	}
	return clients, nil
}

// dialNoSwarm fails with advice on selecting a swarm. It is the default in a binary without a node, which does not try
// Docker Desktop, because that is a different swarm.
func (p *Program) dialNoSwarm(context.Context) (net.Conn, error) {
	if p.current.ignored {
		return nil, &unreachableError{"this command is about one node: name it with --host ssh://user@machine"}
	}
	return nil, &unreachableError{"no swarm is selected: create one with `meshswarm node add ssh://user@machine`, or " +
		"name one with --host ssh://user@machine or `meshswarm context use`"}
}

// endpoints returns the nodes that the command line or the environment names; at least one.
func (p *Program) endpoints() ([]endpoint, error) {
	if p.Host != "" && p.Context != "" {
		return nil, UsageError("meshswarm", "--host and --context both name a node: use one of them")
	}
	var one endpoint
	var err error
	name := p.ContextName()
	host := p.Address()
	switch {
	case name != "":
		p.AnnounceSwarm()
		one, err = p.contextEndpoint(name)
	case p.Laptop && cmp.Or(p.Host, os.Getenv(HostEnv)) == "":
		one = endpoint{host: "tcp://no-swarm", dial: p.dialNoSwarm}
	case !strings.Contains(host, "://"):
		return p.fileEndpoints(host)
	default:
		one, err = p.hostEndpoint(host)
	}
	return []endpoint{one}, err
}

// Address is the node's address in the form that Docker's client expects, an ssh address, or the path of an access
// file.
func (p *Program) Address() string {
	if name := p.ContextName(); name != "" {
		if c, err := ReadContext(name); err == nil {
			return c.Endpoints[access.DockerEndpoint].Host
		}
		return "docker context " + name
	}
	host := cmp.Or(p.Host, os.Getenv(HostEnv))
	if host == "" {
		return "unix://" + AccountSocket()
	}
	if info, err := os.Stat(host); err == nil && info.Mode().IsRegular() {
		return host
	}
	isPath := strings.HasPrefix(host, "/") || strings.HasPrefix(host, ".")
	if isPath && !isMissingAccessFile(host) {
		return "unix://" + host
	}
	return host
}

// isMissingAccessFile reports whether a path is named as `access add` names its files, and does not exist.
func isMissingAccessFile(path string) bool {
	_, err := os.Stat(path)
	return strings.HasSuffix(path, ".access") && errors.Is(err, os.ErrNotExist)
}

// NamesNode reports whether the user has said which node to talk to.
func (p *Program) NamesNode() bool {
	return p.Host != "" || p.Context != "" || os.Getenv(HostEnv) != ""
}

func (p *Program) hostEndpoint(host string) (endpoint, error) {
	if strings.HasPrefix(host, "ssh://") {
		return p.sshEndpoint(host, func() []string { return nil })
	}
	return endpoint{host: host}, nil
}

// fileEndpoints returns the managers in an access file.
func (p *Program) fileEndpoints(path string) ([]endpoint, error) {
	f, err := ReadAccessFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("use host %q: there is no such file: name a socket (unix:///run/meshswarm/"+
			"meshswarm.sock), a machine (ssh://user@machine) or an access file", path)
	}
	if err != nil {
		return nil, err
	}
	return p.ManagerEndpoints(f)
}

// ManagerEndpoints returns the managers of an access file.
func (p *Program) ManagerEndpoints(f *access.File) ([]endpoint, error) {
	secure, err := access.ClientTLS(f.CA, f.Cert, f.Key)
	if err != nil {
		return nil, err
	}
	var all []endpoint
	for _, m := range f.Managers {
		all = append(all, p.tlsEndpoint(m.Addr, secure))
	}
	return all, nil
}

// ReadAccessFile reads a file that `access add` has written.
func ReadAccessFile(path string) (*access.File, error) {
	in, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	f, err := access.ReadFile(in)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return f, nil
}

// tlsEndpoint is the node at host:port.
func (p *Program) tlsEndpoint(addr string, secure *tls.Config) endpoint {
	if secure.ServerName == "" {
		secure = secure.Clone()
		secure.ServerName, _, _ = net.SplitHostPort(addr) // a bad address fails the dial
	}

	dial := func(ctx context.Context) (net.Conn, error) {
		conn, err := p.dialTLS(ctx, addr, secure)
		var foreign *tls.CertificateVerificationError
		switch {
		case err == nil:
			return explainExpiry(conn, secure), nil
		case ctx.Err() != nil:
			return nil, err
		case errors.Is(err, syscall.ECONNREFUSED):
			return nil, &unreachableError{"nothing listens at " + addr +
				": the manager is down, or nobody has access any more"}
		case errors.As(err, &foreign):
			return nil, &unreachableError{fmt.Sprintf("%s is not a manager of the swarm that gave this access, or "+
				"all access was removed since: %v", addr, foreign.Err)}
		}
		return nil, &unreachableError{fmt.Sprintf("no manager answers at %s: %v", addr, err)}
	}
	return endpoint{host: "tcp://" + addr, dial: p.spares.dialer(addr, probesOverTLS, dial)}
}

func (e endpoint) client() (*client.Client, error) {
	if e.dial == nil {
		return DialHost(e.host)
	}

	transport := &http.Transport{
		DialContext:         func(ctx context.Context, _, _ string) (net.Conn, error) { return e.dial(ctx) },
		IdleConnTimeout:     30 * time.Second,
		MaxIdleConnsPerHost: maxKeptConns,
	}
	options := []client.Opt{
		client.WithHost(e.host), client.WithUserAgent(userAgent()),
		client.WithHTTPClient(&http.Client{Transport: transport, CheckRedirect: client.CheckRedirect}),
	}
	if e.mayBeEngine {
		options = append(options, client.WithAPIVersionNegotiation())
	}

	node, err := newClient(options...)
	if err != nil {
		return nil, err
	}
	return node, api.MarkRemote(node)
}

// newClient returns a client of Docker's that keeps the marks of a node's errors (api.CollectErrors).
func newClient(options ...client.Opt) (*client.Client, error) {
	c, err := client.NewClientWithOpts(options...)
	if err != nil {
		return nil, err
	}
	return c, api.KeepErrorMarks(c)
}

// userAgent includes the token that asks managers to add reason codes to services. Commands use those codes to tell why
// an update has failed.
func userAgent() string { return baseUserAgent() + " " + reason.UserAgentToken }

func baseUserAgent() string { return "meshswarm/" + Version + " " + egress.UserAgentToken }

// OmitReasons makes a client receive services without reason.Label, so that their specs are as users wrote them.
func OmitReasons(node *client.Client) error {
	return client.WithUserAgent(baseUserAgent())(node)
}

// DialHost returns a client for a socket or a tcp:// address. It does not connect yet.
func DialHost(host string) (*client.Client, error) {
	options := []client.Opt{client.WithHost(host), client.WithAPIVersionNegotiation(),
		client.WithUserAgent(userAgent())}
	if strings.HasPrefix(host, "tcp://") { // DOCKER_CERT_PATH, as for the docker command
		options = append([]client.Opt{client.WithTLSClientConfigFromEnv()}, options...)
		options = append(options, client.WithDialContext(func(ctx context.Context, _, addr string) (net.Conn, error) {
			return dialWatched(ctx, addr, maxSilence)
		}))
	}
	c, err := newClient(options...)
	if err != nil {
		return nil, fmt.Errorf("use host %q: %w: write it as unix:///run/meshswarm/meshswarm.sock", host, err)
	}
	return c, nil
}

// AskTimeout limits one request to a node, which may not answer while its agent is being replaced.
const AskTimeout = 5 * time.Second

// CloseWrite closes the sending side of a connection, if the connection supports that.
func CloseWrite(c net.Conn) {
	if half, ok := c.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
	}
}
