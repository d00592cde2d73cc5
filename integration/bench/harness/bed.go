package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Bed has network namespaces and processes.
type Bed struct {
	// Dir is a directory for files and sockets; its path is short.
	Dir string
	// Self is the path of the benchmark's program.
	Self string
	undo []func() error
}

// Space is the path of a network namespace. The empty one is the caller's.
type Space string

// NewBed returns an empty bed.
func NewBed() (*Bed, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "msb")
	if err != nil {
		return nil, err
	}
	b := &Bed{Dir: dir, Self: self}
	b.Defer(func() error { return os.RemoveAll(dir) })
	return b, nil
}

// Defer makes Close call f, before the functions that were deferred earlier.
func (b *Bed) Defer(f func() error) { b.undo = append(b.undo, f) }

// Close undoes everything in reverse order.
func (b *Bed) Close() error {
	var errs []error
	for _, f := range slices.Backward(b.undo) {
		errs = append(errs, f())
	}
	b.undo = nil
	return errors.Join(errs...)
}

// Space creates a namespace with an active loopback.
func (b *Bed) Space(ctx context.Context, name string) (Space, error) {
	name = filepath.Base(b.Dir) + "-" + name
	if err := b.Sh(ctx, "", "ip netns add "+name); err != nil {
		return "", err
	}
	b.Defer(func() error { return b.Sh(context.Background(), "", "ip netns del "+name) })
	s := Space("/run/netns/" + name)
	return s, b.Sh(ctx, s, "ip link set lo up")
}

// Name returns the namespace's name for the ip command.
func (s Space) Name() string { return filepath.Base(string(s)) }

// Command returns a command that runs in a namespace. Its process is that of the program, without a wrapper.
func (b *Bed) Command(ctx context.Context, in Space, name string, args ...string) *exec.Cmd {
	if in != "" {
		args = append([]string{"--net=" + string(in), "--", name}, args...)
		name = "nsenter"
	}
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 10 * time.Second
	return cmd
}

// Sh runs a shell script in a namespace. Its error contains the output.
func (b *Bed) Sh(ctx context.Context, in Space, script string) error {
	_, err := b.Output(b.Command(ctx, in, "sh", "-ec", script))
	return err
}

// Output runs a command, and returns its standard output. Its error contains all output.
func (b *Bed) Output(cmd *exec.Cmd) ([]byte, error) {
	var out, complaint bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &complaint
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("%s: %w: %s", strings.Join(cmd.Args, " "), err,
			strings.TrimSpace(complaint.String()+out.String()))
	}
	return out.Bytes(), nil
}

// Reason returns the text of an error for the report. If a command has failed, the text begins with its exit status,
// because the command line before it has this machine's paths.
func Reason(err error) string {
	text := err.Error()
	var exit *exec.ExitError
	if !errors.As(err, &exit) {
		return text
	}
	_, output, _ := strings.Cut(text, exit.Error())
	return exit.Error() + output
}

// Process runs in the background until the bed is closed.
type Process struct {
	Pid int
	// Log is the file with its output.
	Log   string
	ended chan struct{}
}

// Start starts a program in a namespace, which runs until Close.
func (b *Bed) Start(in Space, label, name string, args ...string) (*Process, error) {
	return b.StartWith(b.Command(context.Background(), in, name, args...), label)
}

// StartWith is like Start, for a command that Command has returned.
func (b *Bed) StartWith(cmd *exec.Cmd, label string) (*Process, error) {
	p := &Process{Log: filepath.Join(b.Dir, label+".log"), ended: make(chan struct{})}
	log, err := os.Create(p.Log)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	// The process has its own group, so that ^C reaches only the benchmark, which then ends its processes in order.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p.Pid = cmd.Process.Pid
	go func() {
		_ = cmd.Wait() // its log says how it ended
		close(p.ended)
	}()
	b.Defer(p.Stop)
	return p, nil
}

// Stop ends the process and its children before the bed is closed.
func (p *Process) Stop() error {
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		if err := syscall.Kill(-p.Pid, sig); errors.Is(err, syscall.ESRCH) {
			return nil
		}
		select {
		case <-p.ended:
			return nil
		case <-time.After(15 * time.Second):
		}
	}
	return fmt.Errorf("process %d does not end", p.Pid)
}

// Await polls until ready returns nil. It returns an error with the end of the log if the process ends, or after limit.
func (p *Process) Await(ctx context.Context, limit time.Duration, ready func() error) error {
	deadline := time.Now().Add(limit)
	for {
		err := ready()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-p.ended:
			return fmt.Errorf("it ended: %s", p.tail())
		case <-time.After(20 * time.Millisecond):
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("not ready within %v: %w: %s", limit, err, p.tail())
		}
	}
}

func (p *Process) tail() string {
	text, err := os.ReadFile(p.Log)
	if err != nil {
		return err.Error()
	}
	const last = 600
	return strings.TrimSpace(string(text[max(0, len(text)-last):]))
}
