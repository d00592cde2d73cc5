package command

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/docker/cli/cli/connhelper/ssh"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

// Each connection to ssh://user@machine is one ssh process, which runs `meshswarm dial-stdio` on that machine.

const (
	// stdioGreeting is what dial-stdio writes when it has reached its node. What a login script prints comes before it.
	stdioGreeting = "\x00meshswarm\n"
	maxLoginText  = 64 << 10
	// remoteScript also looks where an account installs the program: a shell without a login often does not.
	remoteScript = `PATH="$PATH:$HOME/.local/bin:$HOME/go/bin:/usr/local/bin" exec meshswarm "$@"`
	// notFoundCode is a shell's exit code for a program that it does not find.
	notFoundCode = 127
)

// sshEndpoint is the node at ssh://[user@]machine[:port][/path/to/socket].
func sshEndpoint(host string) (endpoint, error) {
	spec, err := ssh.ParseURL(host)
	var args []string
	if err == nil {
		command := []string{"sh", "-c", remoteScript, "sh"}
		if strings.Trim(spec.Path, "/") != "" {
			command = append(command, "--host", "unix://"+spec.Path)
		}
		args, err = spec.Command([]string{"-T", "-o", "ConnectTimeout=30"}, append(command, "dial-stdio")...)
	}
	if err != nil {
		return endpoint{}, fmt.Errorf("%w: write the host as ssh://user@machine[:port][/path/to/socket]", err)
	}
	return endpoint{host: "tcp://meshswarm", dial: func(ctx context.Context) (net.Conn, error) {
		conn, err := dialSSH(ctx, args)
		if err != nil && ctx.Err() == nil {
			err = &unreachableError{fmt.Sprintf("reach the node at %s: %v", host, err)}
		}
		return conn, err
	}}, nil
}

// sshConn is the standard input and output of an ssh process.
type sshConn struct {
	*net.UnixConn
	process *os.Process
}

// Close ends the process, too.
func (c *sshConn) Close() error {
	_ = c.process.Kill()
	return c.UnixConn.Close()
}

// dialSSH starts ssh, and returns when the other side has reached its node.
func dialSSH(ctx context.Context, args []string) (net.Conn, error) {
	// macOS has no SOCK_CLOEXEC. The lock keeps another ssh from inheriting the sockets meanwhile.
	syscall.ForkLock.RLock()
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(pair[0])
		syscall.CloseOnExec(pair[1])
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, err
	}
	near, far := os.NewFile(uintptr(pair[0]), "ssh"), os.NewFile(uintptr(pair[1]), "ssh")
	socket, err := net.FileConn(near)
	near.Close()
	if err != nil {
		far.Close()
		return nil, err
	}
	var said bytes.Buffer
	cmd := exec.Command("ssh", args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = far, far, &said
	cmd.WaitDelay = time.Second // a master for later connections may keep the standard error open
	err = cmd.Start()
	far.Close()
	if err != nil {
		socket.Close()
		return nil, err
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	conn := &sshConn{UnixConn: socket.(*net.UnixConn), process: cmd.Process}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	if err = awaitGreeting(conn); err == nil {
		return conn, nil
	}
	defer conn.Close()
	if !errors.Is(err, io.EOF) {
		return nil, errors.Join(ctx.Err(), err)
	}
	var exit *exec.ExitError
	switch err := <-ended; {
	case errors.As(err, &exit) && exit.ExitCode() == notFoundCode:
		return nil, errors.New("meshswarm is not in the PATH of that account")
	case errors.As(err, &exit) && exit.ExitCode() == UsageCode:
		return nil, errors.New("the meshswarm of that machine is too old for ssh: upgrade it")
	case said.Len() == 0:
		return nil, errors.New("ssh has ended without an answer")
	}
	return nil, errors.New(strings.TrimSpace(said.String()))
}

// awaitGreeting reads up to the end of the greeting, and no further.
func awaitGreeting(r io.Reader) error {
	var seen []byte
	for one := make([]byte, 1); !bytes.HasSuffix(seen, []byte(stdioGreeting)); seen = append(seen, one[0]) {
		if len(seen) > maxLoginText {
			return errors.New("the account's login scripts do not stop printing")
		}
		if _, err := io.ReadFull(r, one); err != nil {
			return err
		}
	}
	return nil
}

// DialStdioCommand is the far end of a connection over ssh.
func (p *Program) DialStdioCommand() *cli.Command {
	return &cli.Command{
		Name: "dial-stdio", Hidden: true, Usage: "Connect standard input and output to the node",
		Action: func(c *cli.Context) error {
			node, err := p.Client()
			if err != nil {
				return err
			}
			conn, err := node.Dialer()(c.Context)
			if err != nil {
				return fmt.Errorf("no meshswarm node answers at %s there: add the path of its socket to the "+
					"address, and log in as the account that runs it", p.Address())
			}
			defer conn.Close()
			defer context.AfterFunc(c.Context, func() { conn.Close() })()
			if _, err := io.WriteString(output.Unfiltered(p.Out), stdioGreeting); err != nil {
				return err
			}
			go func() { // ends with the process
				_, _ = io.Copy(conn, p.In)
				CloseWrite(conn)
			}()
			_, err = io.Copy(output.Unfiltered(p.Out), conn)
			return err
		},
	}
}
