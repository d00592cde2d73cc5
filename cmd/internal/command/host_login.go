package command

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/docker/cli/cli/connhelper/ssh"
)

const (
	// notFoundCode is a shell's exit code for a program that it does not find. sshFailedCode is the exit code of ssh
	// for its own errors.
	notFoundCode  = 127
	sshFailedCode = 255
	// maxLoginText limits what is kept of the output of login scripts and ssh, in bytes.
	maxLoginText = 64 << 10
)

// Login is a process of the system's ssh. As a net.Conn it is the standard output and input of the remote command,
// without deadlines.
type Login struct {
	pipeEnd
	host    string
	in, out *os.File
	stop    context.CancelFunc
	// ended is closed when the process has ended. Only then may code and said be read.
	ended chan struct{}
	code  int
	said  lastBytes
}

// StartSSH runs a command at ssh://[user@]machine[:port]. Each word reaches the command as it is. The user's settings
// for ssh apply, except those that switch off the check of the host key. key is the path of a private key to try
// first, or "". The caller closes the Login.
func StartSSH(host, key string, words ...string) (*Login, error) {
	return startSSH(host, append(keyOption(key), hostKeyOptions(host)...), words)
}

func keyOption(path string) []string {
	if path == "" {
		return nil
	}
	return []string{"-i", path}
}

// ResolveSSH returns the address that ssh connects to for a host, according to the user's settings. The result is
// invalid if this machine cannot resolve the name, such as one that only a jump host knows.
func ResolveSSH(ctx context.Context, host string) netip.AddrPort {
	settings, _ := sshSettings(host) // the login has failed for the same reason
	return resolveSettings(ctx, settings)
}

// DirectSSHAddr returns the address of a machine to which ssh connects directly. It is zero if ssh goes through a jump
// host, a proxy or a tunnel, because this computer then need not have a route to the machine.
func DirectSSHAddr(ctx context.Context, host string) netip.Addr {
	settings, _ := sshSettings(host) // the login has failed for the same reason
	for line := range strings.Lines(settings) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		if (key == "proxyjump" || key == "proxycommand") && value != "none" {
			return netip.Addr{}
		}
	}
	addr := resolveSettings(ctx, settings).Addr()
	if addr.IsLoopback() {
		return netip.Addr{}
	}
	return addr
}

// resolveSettings returns the address and port in the result of sshSettings.
func resolveSettings(ctx context.Context, settings string) netip.AddrPort {
	name, port := "", uint64(0)
	for line := range strings.Lines(settings) {
		switch key, value, _ := strings.Cut(strings.TrimSpace(line), " "); key {
		case "hostname":
			name = value
		case "port":
			port, _ = strconv.ParseUint(value, 10, 16)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, AskTimeout)
	defer cancel()
	addrs, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", name)
	if len(addrs) == 0 {
		return netip.AddrPort{}
	}
	i := max(0, slices.IndexFunc(addrs, func(a netip.Addr) bool { return a.Unmap().Is4() })) // as nodes prefer it
	return netip.AddrPortFrom(addrs[i].Unmap(), uint16(port))
}

// sshSettings returns the settings that ssh would use for a host, in lower case.
func sshSettings(host string) (string, error) {
	settings, err := askSSH(host, nil, "")
	return strings.ToLower(settings), err
}

// ParseSSH checks an address of the form ssh://[user@]machine[:port][/path/to/socket].
func ParseSSH(host string) (*ssh.Spec, error) {
	spec, err := ssh.ParseURL(host)
	if err == nil && (isUnsafeName(spec.Host) || isUnsafeName(spec.User)) {
		err = fmt.Errorf("%q does not name a user and a machine", host)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: write the host as ssh://user@machine[:port][/path/to/socket]", err)
	}
	return spec, nil
}

// isUnsafeName reports whether ssh could take the name of a user or a machine for an option, or a shell for code. ssh
// puts both names into the shell commands of ProxyCommand and ProxyJump.
func isUnsafeName(name string) bool {
	isSpecial := func(r rune) bool { return r <= ' ' || strings.ContainsRune("'\"`$;&|<>(){}", r) }
	return strings.HasPrefix(name, "-") || strings.ContainsFunc(name, isSpecial)
}

func sshArgs(host string, options, words []string) ([]string, error) {
	spec, err := ParseSSH(host)
	if err != nil {
		return nil, err
	}
	// Of two values for an option, ssh uses the first. It notices a dead connection after 45 seconds.
	return spec.Command(slices.Concat(options, keyOption(readTable(keysFile())[SSHAccount(host)]), []string{
		"-T", "-o", "RemoteCommand=none",
		"-o", "ConnectTimeout=30", "-o", "ServerAliveInterval=15", "-o", "ServerAliveCountMax=2",
	}), words...)
}

// hostKeyOptions returns the options that override the settings with which ssh would accept a changed host key.
func hostKeyOptions(host string) (options []string) {
	settings, err := sshSettings(host)
	if err != nil {
		return []string{"-o", "StrictHostKeyChecking=ask"}
	}
	for line := range strings.Lines(settings) {
		switch strings.TrimSpace(line) {
		case "stricthostkeychecking false", "stricthostkeychecking no":
			options = append(options, "-o", "StrictHostKeyChecking=accept-new")
		case "userknownhostsfile /dev/null", "userknownhostsfile none", "userknownhostsfile nul":
			options = append(options, "-o", "UserKnownHostsFile=~/.ssh/known_hosts")
		case "nohostauthenticationforlocalhost yes":
			options = append(options, "-o", "NoHostAuthenticationForLocalhost=no")
		}
	}
	return options
}

func startSSH(host string, options, words []string) (*Login, error) {
	args, err := sshArgs(host, options, words)
	if err != nil {
		return nil, err
	}
	stdin, in, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdin.Close()
	out, stdout, err := os.Pipe()
	if err != nil {
		in.Close()
		return nil, err
	}
	defer stdout.Close()
	said, stderr, err := os.Pipe()
	if err != nil {
		in.Close()
		out.Close()
		return nil, err
	}
	defer stderr.Close()

	ctx, stop := context.WithCancel(context.Background())
	l := &Login{host: host, in: in, out: out, stop: stop, ended: make(chan struct{})}
	cmd := exec.CommandContext(ctx, "ssh", args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, stdout, stderr
	cmd.Cancel = func() error {
		// At a prompt for a password, ssh has to restore the terminal. Windows has no such signal.
		if cmd.Process.Signal(syscall.SIGTERM) != nil {
			return cmd.Process.Kill()
		}
		return nil
	}
	cmd.WaitDelay = time.Second
	if err := cmd.Start(); err != nil {
		said.Close()
		close(l.ended)
		l.Close()
		return nil, fmt.Errorf("start ssh: %w: install the OpenSSH client", err)
	}
	go l.wait(ctx, cmd, said)
	return l, nil
}

// wait collects the standard error and the exit code of ssh. ctx ends with Close.
func (l *Login) wait(ctx context.Context, cmd *exec.Cmd, stderr *os.File) {
	defer close(l.ended)
	collected := make(chan struct{})
	go func() {
		defer close(collected)
		_, _ = io.Copy(&l.said, stderr)
	}()

	_ = cmd.Wait() // the code says it all
	l.code = cmd.ProcessState.ExitCode()

	// A ControlMaster keeps the standard error open, at least until the server has confirmed the session's end.
	select {
	case <-collected:
	case <-ctx.Done():
	case <-time.After(time.Second):
	}
	stderr.Close()
	<-collected
}

// Failure says in one sentence why the login has ended. Call it after a read has failed.
func (l *Login) Failure() error {
	select {
	case <-l.ended:
	case <-time.After(10 * time.Second):
		l.Close()
	}
	said := strings.TrimSpace(string(l.said))
	last := strings.TrimSpace(said[strings.LastIndexByte(said, '\n')+1:])
	if l.code == sshFailedCode {
		if advice := adviseOnSSHError(l.host, said, last); advice != nil {
			return advice
		}
	}
	if last == "" || l.code < 0 { // after a signal, the text comes from login scripts
		return errors.New("ssh exited without a response")
	}
	return errors.New(last)
}

// adviseOnSSHError recognizes the common errors of ssh by their text, because it has one exit code for all of them.
// said is its standard error, and last the last line of that. It returns nil for other errors.
func adviseOnSSHError(host, said, last string) error {
	switch {
	case strings.Contains(said, "IDENTIFICATION HAS CHANGED"):
		spec, _ := ParseSSH(host)
		name := spec.Host
		if spec.Port != "" && spec.Port != "22" {
			name = "'[" + name + "]:" + spec.Port + "'"
		}
		return fmt.Errorf("the machine's host key has changed: if you know why, remove the old one with "+
			"`ssh-keygen -R %s`", name)
	case strings.Contains(last, "Host key verification failed"):
		return errors.New("the machine's host key is not known: log in once with ssh and compare it, or add it to " +
			"~/.ssh/known_hosts")
	case strings.Contains(last, "Permission denied ("):
		return fmt.Errorf("the login was refused (%s): check the user's name, and add your key with ssh-copy-id, "+
			"or name it with `node add -i`",
			strings.TrimSuffix(last, "."))
	}
	return nil
}

// Close ends the process, and waits for it.
func (l *Login) Close() error {
	l.stop()
	l.in.Close()
	<-l.ended
	l.out.Close()
	return nil
}

// CloseWrite ends the standard input of the remote command.
func (l *Login) CloseWrite() error { return l.in.Close() }

// Read reads the standard output of the remote command.
func (l *Login) Read(b []byte) (int, error) { return l.out.Read(b) }

// Write writes to the standard input of the remote command.
func (l *Login) Write(b []byte) (int, error) { return l.in.Write(b) }

// lastBytes keeps the end of what is written to it.
type lastBytes []byte

func (w *lastBytes) Write(b []byte) (int, error) {
	*w = append(*w, b...)
	if len(*w) > 2*maxLoginText {
		*w = bytes.Clone((*w)[len(*w)-maxLoginText:])
	}
	return len(b), nil
}

// pipeEnd has the methods of a net.Conn that mean nothing for the streams of a process.
type pipeEnd struct{}

func (pipeEnd) LocalAddr() net.Addr              { return &net.UnixAddr{Net: "ssh"} }
func (pipeEnd) RemoteAddr() net.Addr             { return &net.UnixAddr{Net: "ssh"} }
func (pipeEnd) SetDeadline(time.Time) error      { return nil }
func (pipeEnd) SetReadDeadline(time.Time) error  { return nil }
func (pipeEnd) SetWriteDeadline(time.Time) error { return nil }
