package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/libp2p/go-yamux/v5"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/state"
)

// `meshswarm dial-stdio` is the far end of a login. When it has reached its node it writes a greeting, which separates
// what login scripts print from what follows. Then it speaks yamux: each stream is a connection, and begins with a byte
// from the far end that says whether the node has accepted it.
const (
	greeting = "\x00meshswarm streams\n"
	// greetingWithoutStreams is only recognized to refuse it. Both ends would otherwise wait for each other.
	greetingWithoutStreams = "\x00meshswarm\n"
	// FarEnd is the arguments of meshswarm at the other end of a login.
	FarEnd = "dial-stdio streams"

	nodeAccepts, nodeRefuses = '+', '-'
)

func streamsConfig() *yamux.Config {
	c := yamux.DefaultConfig()
	c.LogOutput = io.Discard
	// A ping may wait behind the megabytes that ssh has buffered for a slow link. The client's ssh notices a dead link
	// sooner, so this timeout serves to end the far end.
	c.ConnectionWriteTimeout = 2 * time.Minute
	c.MaxStreamWindowSize = 4 << 20
	c.InitialStreamWindowSize = c.MaxStreamWindowSize // or a long list would take several round trips
	return c
}

// DialStdioCommand is the far end of a login.
func (p *Program) DialStdioCommand() *cli.Command {
	return &cli.Command{
		Name: "dial-stdio", Hidden: true, Usage: "Connect standard input and output to the node",
		Action: func(c *cli.Context) error {
			if c.Args().First() != "streams" {
				return fmt.Errorf("the command that logs in is too old: install meshswarm %s or later, which runs "+
					"`meshswarm %s` here", state.OldestRelease, FarEnd)
			}

			dial := func(ctx context.Context) (net.Conn, error) {
				node, err := p.Client() // each time: a node that starts again may have another socket
				if err != nil {
					return nil, err
				}
				return node.Dialer()(ctx)
			}
			conn, err := dial(c.Context)
			if err != nil && p.meansStoppedNode() {
				return errors.New("the node is not running: run `meshswarm node add` with this address again")
			}
			if err != nil && p.NamesNode() {
				return fmt.Errorf("no meshswarm node answers at %s there: start it, or correct the path of its "+
					"socket, and log in as the account that runs it", p.Address())
			}
			if err != nil {
				return fmt.Errorf("no meshswarm node answers at %s there: add the path of its socket to the "+
					"address, and log in as the account that runs it", p.Address())
			}
			conn.Close()
			return serveStreams(c.Context, p.In, output.Unfiltered(p.Out), dial)
		},
	}
}

// meansStoppedNode reports whether the command is for the default data directory's node, and that node has stopped.
func (p *Program) meansStoppedNode() bool {
	last, err := nodelock.LastOwner(DefaultDataDir())
	if err != nil || last.Locked {
		return false
	}
	return !p.NamesNode() || p.Address() == "unix://"+last.Socket
}

// stdio is the standard streams as a connection. Closing it cannot interrupt a read, so it only reports the end.
type stdio struct {
	pipeEnd
	io.Reader
	io.Writer
	closed context.CancelFunc
}

func (s stdio) Close() error { s.closed(); return nil }

// serveStreams connects each stream to the node, until the login ends. Its goroutines end with the process.
func serveStreams(ctx context.Context, in io.Reader, out io.Writer, dial dialFunc) error {
	if _, err := io.WriteString(out, greeting); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	session, err := yamux.Server(stdio{Reader: in, Writer: out, closed: cancel}, streamsConfig(), nil)
	if err != nil {
		return err
	}
	go func() {
		for s, err := session.AcceptStream(); err == nil; s, err = session.AcceptStream() {
			go serveStream(ctx, stream{s}, dial)
		}
	}()
	<-ctx.Done()
	return nil
}

func serveStream(ctx context.Context, s net.Conn, dial dialFunc) {
	defer s.Close()
	conn, err := dial(ctx)
	if err != nil {
		_, _ = s.Write([]byte{nodeRefuses}) // the other side sees the end either way
		return
	}
	defer conn.Close()
	if _, err := s.Write([]byte{nodeAccepts}); err == nil {
		Splice(s, s, conn, conn)
	}
}

// stream closes like a TCP connection: the other side reads what was sent, and its writes fail.
type stream struct{ *yamux.Stream }

func (s stream) Close() error {
	_ = s.CloseWrite() // fails if the other side has closed
	return s.Reset()
}

// Splice copies between two connections until both directions have ended. fromA and fromB read from them, including
// what is buffered. The end of one direction is passed on, and leaves the other open.
func Splice(a net.Conn, fromA io.Reader, b net.Conn, fromB io.Reader) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = io.Copy(b, fromA)
		CloseWrite(b)
	}()
	if _, err := io.Copy(a, fromB); err != nil { // nobody is left to answer, or to read the answer
		a.Close()
		b.Close()
	}
	CloseWrite(a)
	<-done
}
