package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/ownport"
)

// maxAttempts is how many tasks a connection tries.
const maxAttempts = 3

// Command is `proxy`.
func Command(p *command.Program) *cli.Command {
	port := uint64(1080)
	return &cli.Command{
		Name: "proxy", Usage: "Reach the services of a network by name, through a local SOCKS5 and HTTP proxy",
		ArgsUsage: "NETWORK",
		Description: "It listens on 127.0.0.1 until you interrupt it, and reaches only the tasks of that network. " +
			"On Linux, it serves\nonly your own account.",
		Flags: []cli.Flag{flags.Uint(&port, "port", "Port on 127.0.0.1; 0 chooses a free one")},
		Action: p.OnNodeExactly(1, func(c *cli.Context, node *client.Client) error {
			n := network{api.New(node), c.Args().First(), p.DescribeError}
			if _, err := n.client.Resolve(c.Context, n.name, ""); err != nil {
				return err
			}
			dial := node.Dialer()
			kept := &http.Transport{
				DialContext:     func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
				IdleConnTimeout: idleTimeout,
			}
			defer kept.CloseIdleConnections()
			n.client.Send = kept.RoundTrip
			ln, err := ownport.Listen("tcp4", fmt.Sprint("127.0.0.1:", port), p.Err)
			if err != nil {
				return fmt.Errorf("%w: choose another --port", err)
			}
			fmt.Fprintf(p.Out, "socks5h://%[1]s and http://%[1]s -> network %[2]s\n", ln.Addr(), n.name)
			return newServer(n.dial, p.Err).run(c.Context, ln)
		}),
	}
}

// network connects to the tasks in a network.
type network struct {
	client   api.Client
	name     string
	describe func(error) string
}

// dialError says why a connection has failed, with the reply code for SOCKS.
type dialError struct {
	reply byte
	text  string
}

func (e *dialError) Error() string { return e.text }

// dial connects to host:port.
func (n network) dial(ctx context.Context, addr string) (net.Conn, error) {
	host, portText, err := net.SplitHostPort(addr)
	port, _ := strconv.ParseUint(portText, 10, 32)
	validPort := port >= 1 && port <= 65535
	if err != nil || host == "" || !validPort {
		return nil, &dialError{replyFailure, "write a name and a port from 1 to 65535"}
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	targets, err := n.client.Resolve(ctx, n.name, host)
	switch {
	case api.StatusOf(err) == http.StatusNotFound:
		return nil, n.failure(replyNoHost, err)
	case err != nil:
		return nil, n.failure(replyNoNetwork, err)
	case len(targets) == 0:
		return nil, &dialError{replyNoHost, "it has no running task: see `meshswarm ps`"}
	}
	rand.Shuffle(len(targets), func(i, j int) { targets[i], targets[j] = targets[j], targets[i] })
	for _, t := range targets[:min(len(targets), maxAttempts)] {
		var c conn
		if c.Conn, c.reader, err = n.client.DialTarget(ctx, t, uint16(port)); err == nil {
			return &c, nil
		}
	}
	return nil, n.failure(replyRefused, err)
}

func (n network) failure(reply byte, err error) error {
	if refusal, ok := errors.AsType[*api.Error](err); ok {
		return &dialError{reply, cmp.Or(refusal.Message, "the node answers "+refusal.Status)}
	}
	return &dialError{replyNoNetwork, n.describe(err)}
}

// conn is a connection that is read through reader, which has buffered its first bytes. Close calls closed, if set.
type conn struct {
	net.Conn
	reader io.Reader
	closed func()
}

func (c *conn) Read(b []byte) (int, error) { return c.reader.Read(b) }

func (c *conn) CloseWrite() error { command.CloseWrite(c.Conn); return nil }

func (c *conn) Close() error {
	if c.closed != nil {
		defer c.closed()
	}
	return c.Conn.Close()
}
