package command

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/client"
	"github.com/libp2p/go-yamux/v5"
)

const (
	// remoteScript also looks where an account installs the binary: a shell without a login often does not.
	remoteScript = `PATH="$HOME/.local/bin:$PATH:$HOME/go/bin:/usr/local/bin" exec meshswarm "$@"`
	// loginPause is how long new connections reuse the error of a failed login. Servers ban clients that fail often.
	loginPause = 2 * time.Second
)

// machine is the node at ssh://[user@]machine[:port][/path/to/socket]. One ssh login carries all connections to it as
// yamux streams (host_stdio.go), and the first connection after a break logs in again.
type machine struct {
	host string
	// options returns additional arguments for ssh.
	options func() []string
	pace    *loginPace
	// life ends with the command, and ends all its logins: a client's connection may outlive its request.
	life    context.Context
	abort   context.CancelFunc
	running sync.WaitGroup

	// turn holds a value while one goroutine logs in, or uses the fields below.
	turn     chan struct{}
	login    *Login
	session  *yamux.Session
	failure  error
	failedAt time.Time
}

// machines are the machines that a command has named. The zero value is ready.
type machines struct {
	mu     sync.Mutex
	byHost map[string]*machine
}

// machineAt returns the machine with an ssh address.
func (p *Program) machineAt(host string, options func() []string) *machine {
	ms := &p.machines
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if ms.byHost == nil {
		ms.byHost = map[string]*machine{}
	}
	if ms.byHost[host] == nil {
		m := &machine{host: host, options: options, pace: &p.loginPace, turn: make(chan struct{}, 1)}
		m.life, m.abort = context.WithCancel(context.Background())
		ms.byHost[host] = m
	}
	return ms.byHost[host]
}

// close ends all logins, and waits for their processes.
func (ms *machines) close() {
	ms.mu.Lock()
	all := slices.Collect(maps.Values(ms.byHost))
	ms.mu.Unlock()
	for _, m := range all {
		m.abort()
		m.turn <- struct{}{}
		if m.session != nil {
			m.session.Close()
		}
		m.running.Wait()
		<-m.turn
	}
}

// sshEndpoint is the node at an ssh address.
func (p *Program) sshEndpoint(host string, options func() []string) (endpoint, error) {
	_, err := ParseSSH(host)
	dial := p.spares.dialer(host, probesOverSSH, p.machineAt(host, options).dial)
	return endpoint{host: sshHost, login: host, dial: dial}, err
}

// sshHost is the placeholder host in HTTP requests that go over ssh.
const sshHost = "tcp://meshswarm"

// ClientOver returns a client for the node behind a login whose command ends with `exec meshswarm` and FarEnd. The
// Program owns the login from now on, and uses it for all connections to that address.
func (p *Program) ClientOver(ctx context.Context, l *Login) (*client.Client, error) {
	m := p.machineAt(l.host, func() []string { return hostKeyOptions(l.host) })
	m.turn <- struct{}{}
	defer func() { <-m.turn }()
	if err := m.adopt(ctx, l); err != nil {
		return nil, err
	}
	return endpoint{host: sshHost, dial: m.dial}.client()
}

func (m *machine) dial(ctx context.Context) (net.Conn, error) {
	conn, err := m.open(ctx)
	if errors.Is(err, errBroken) { // the login may have ended unnoticed
		conn, err = m.open(ctx)
	}
	switch {
	case err == nil:
		return conn, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	}
	return nil, &unreachableError{fmt.Sprintf("reach the node at %s: %v", m.host, err)}
}

var (
	errBroken    = errors.New("the connection has broken")
	errOldFarEnd = errors.New("meshswarm on that machine is too old for ssh: upgrade it")
)

// open returns a new connection to the node, as a stream of the shared login.
func (m *machine) open(ctx context.Context) (net.Conn, error) {
	login, session, err := m.current(ctx)
	if err != nil {
		return nil, err
	}
	s, err := session.OpenStream(ctx)
	if err != nil {
		return nil, errBroken
	}
	conn := machineStream{stream{s}, login, session}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	var answer [1]byte
	_, err = io.ReadFull(s, answer[:])
	if answer[0] == nodeAccepts {
		return conn, nil
	}
	conn.Close()
	if err != nil {
		return nil, errBroken
	}
	return nil, errors.New("it no longer answers on its socket")
}

// current returns the shared login, after logging in if there is none.
func (m *machine) current(ctx context.Context) (*Login, *yamux.Session, error) {
	select {
	case m.turn <- struct{}{}:
		defer func() { <-m.turn }()
	case <-ctx.Done():
	}
	switch {
	case ctx.Err() != nil || m.life.Err() != nil:
		return nil, nil, context.Canceled
	case m.session != nil && !m.session.IsClosed():
		return m.login, m.session, nil
	case time.Since(m.failedAt) < loginPause:
		return nil, nil, m.failure
	}

	err := m.logIn(ctx)
	if err != nil && ctx.Err() == nil {
		m.failure, m.failedAt = err, time.Now()
	}
	return m.login, m.session, err
}

// logIn starts the far end, if possible over the connection that an earlier command has kept.
func (m *machine) logIn(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(m.life, cancel)()
	if err := m.pace.await(ctx, m.host); err != nil {
		return err
	}

	options := m.options()
	socket := controlSocket(m.host, options)
	if socket == "" {
		return m.startFarEnd(ctx, options)
	}

	options = append(options, keepOptions(socket)...)
	if _, err := os.Stat(socket); err != nil {
		return m.startFarEnd(ctx, options)
	}

	try, endTry := context.WithTimeout(ctx, keptPatience)
	defer endTry()
	err := m.startFarEnd(try, options)
	if err == nil || try.Err() == nil || ctx.Err() != nil {
		return err
	}

	// The kept connection is dead, as after a change of network. No request has been sent over it.
	_ = os.Remove(socket) // otherwise ssh notices that by itself
	return m.startFarEnd(ctx, options)
}

func (m *machine) startFarEnd(ctx context.Context, options []string) error {
	words := []string{"sh", "-c", remoteScript, "sh"}
	if spec, _ := ParseSSH(m.host); strings.Trim(spec.Path, "/") != "" {
		words = append(words, "--host", "unix://"+spec.Path)
	}

	l, err := startSSH(m.host, options, append(words, strings.Fields(FarEnd)...))
	if err != nil {
		return err
	}
	return m.adopt(ctx, l)
}

// adopt waits for the greeting of the remote `dial-stdio`, and makes the login the shared one. It closes the login
// after an error.
func (m *machine) adopt(ctx context.Context, l *Login) error {
	if m.session != nil {
		m.session.Close()
		m.login, m.session = nil, nil
	}
	defer context.AfterFunc(ctx, func() { l.Close() })()
	m.running.Go(func() {
		defer context.AfterFunc(m.life, func() { l.Close() })()
		<-l.ended
	})
	err := awaitGreeting(l)
	if err == nil {
		m.login = l
		m.session, err = yamux.Client(l, streamsConfig(), nil)
	}
	if err == nil {
		return nil
	}
	defer l.Close()
	if !errors.Is(err, io.EOF) {
		return errors.Join(ctx.Err(), err)
	}
	err = l.Failure()
	switch l.code {
	case notFoundCode:
		err = errors.New("meshswarm is not in the PATH of that account")
	case UsageCode:
		err = errOldFarEnd
	}
	return err
}

// awaitGreeting reads up to the end of the greeting, and no further.
func awaitGreeting(r io.Reader) error {
	var seen []byte
	for one := make([]byte, 1); len(seen) <= maxLoginText; {
		if _, err := io.ReadFull(r, one); err != nil {
			return err
		}
		seen = append(seen, one[0])
		switch {
		case bytes.HasSuffix(seen, []byte(greeting)):
			return nil
		case bytes.HasSuffix(seen, []byte(greetingWithoutStreams)):
			return errOldFarEnd
		}
	}
	return errors.New("the account's login scripts do not stop printing")
}

// machineStream is a connection over a shared login. Its errors say what has happened to the login.
type machineStream struct {
	stream
	login   *Login
	session *yamux.Session
}

func (s machineStream) Read(b []byte) (int, error) {
	n, err := s.stream.Read(b)
	return n, s.explain(err)
}

func (s machineStream) Write(b []byte) (int, error) {
	n, err := s.stream.Write(b)
	return n, s.explain(err)
}

func (s machineStream) explain(err error) error {
	if err == nil || err == io.EOF || !s.session.IsClosed() {
		return err
	}
	return &unreachableError{fmt.Sprintf("the connection to %s has broken: %v", s.login.host, s.login.Failure())}
}
