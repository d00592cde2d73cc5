package local

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/account"
	"github.com/meshswarm/meshswarm/internal/descriptors"
)

// readyFD is the file descriptor on which a spawned node reports.
const readyFD = 3

// readyMessage is the only line that a spawned node writes to the command that has started it.
type readyMessage struct {
	Info  *NodeInfo `json:",omitempty"`
	Error string    `json:",omitempty"`
}

// report is the node's end of the pipe for the readyMessage. Without a file descriptor it does nothing.
type report struct{ f *os.File }

func newReport(fd int64) *report {
	if fd == 0 {
		return &report{}
	}
	syscall.CloseOnExec(int(fd))
	return &report{os.NewFile(uintptr(fd), "ready")}
}

// isAwaited reports whether a command waits for the message, and will greet the user itself.
func (r *report) isAwaited() bool { return r.f != nil }

func (r *report) ready(info NodeInfo) { r.send(readyMessage{Info: &info}) }
func (r *report) failed(err error)    { r.send(readyMessage{Error: err.Error()}) }

func (r *report) send(m readyMessage) {
	if r.f != nil {
		// The node continues if the command has exited.
		_ = json.NewEncoder(r.f).Encode(m)
	}
}

func (r *report) close() {
	if r.f != nil {
		r.f.Close()
	}
}

// upDetached starts the node as a process in its own session.
func upDetached(ctx context.Context, p *command.Program, o *UpOptions) error {
	if started, err := stopForRuntime(ctx, p, o); started || err != nil {
		return err
	}
	node, err := Spawn(ctx, o, filepath.Join(o.DataDir, logName))
	if err != nil {
		return err
	}
	greet(ctx, p, node.Info, o.DataDir, node.Info.Created || interactive(p))
	fmt.Fprintf(p.Out, "The node runs in the background as process %d and logs to %s.\n", node.PID,
		filepath.Join(o.DataDir, logName))
	if !node.Info.Resumed && o.DataDir == command.DefaultDataDir() {
		fmt.Fprintln(p.Out, "To start it at boot: meshswarm boot on")
	}
	noteUnit(ctx, p, o.DataDir)
	if text := logoutWarning(o.Socket); text != "" {
		fmt.Fprintln(p.Err, text)
	}
	return nil
}

// spawned is a node that runs as its own process.
type spawned struct {
	PID  int
	Info NodeInfo
}

// Spawn starts `meshswarm up` in its own session. It returns when the node is ready, or the reason why the start
// failed. If ctx ends, it stops the node again.
func Spawn(ctx context.Context, o *UpOptions, logPath string) (spawned, error) {
	self, err := os.Executable()
	if err != nil {
		return spawned{}, fmt.Errorf("find this binary: %w", err)
	}
	if err := os.MkdirAll(filepath.Dir(logPath), 0o700); err != nil {
		return spawned{}, fmt.Errorf("create data directory: %w: choose another with --data-dir", err)
	}
	log, err := os.OpenFile(logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return spawned{}, fmt.Errorf("open log: %w: make it writable or choose another --data-dir", err)
	}
	defer log.Close()
	start, err := log.Seek(0, io.SeekEnd)
	if err != nil {
		return spawned{}, fmt.Errorf("open log: %w", err)
	}
	r, w, err := os.Pipe()
	if err != nil {
		return spawned{}, fmt.Errorf("make pipe: %w", err)
	}
	defer r.Close()
	// The node outlives the caller, so it must not inherit the caller's locks or keep the caller's pipes open.
	if err := descriptors.CloseOnExec(); err != nil {
		return spawned{}, err
	}

	cmd := exec.Command(self, append([]string{"up", "--ready-fd", strconv.Itoa(readyFD)}, o.args()...)...)
	cmd.Dir = "/"
	cmd.Stdin = strings.NewReader(o.Token)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.ExtraFiles = []*os.File{w}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	err = cmd.Start()
	w.Close()
	if err != nil {
		return spawned{}, fmt.Errorf("start node: %w", err)
	}
	stop := context.AfterFunc(ctx, func() { _ = cmd.Process.Signal(syscall.SIGTERM) })
	defer stop()

	var message readyMessage
	err = json.NewDecoder(r).Decode(&message)
	if err == nil && message.Info != nil {
		pid := cmd.Process.Pid // Release clears it
		return spawned{PID: pid, Info: *message.Info}, cmd.Process.Release()
	}
	// The node is exiting, with or without a message.
	waitErr := cmd.Wait()
	switch {
	case ctx.Err() != nil:
		return spawned{}, fmt.Errorf("start of the node interrupted: %w; its log is %s", context.Cause(ctx), logPath)
	case message.Error != "":
		return spawned{}, errors.New(message.Error)
	}
	return spawned{}, fmt.Errorf("the node exited before it was ready (%v); the end of its log %s:\n%s", waitErr,
		logPath, Tail(logPath, start, 2048))
}

// logoutWarning says what happens to a node in the background when the account's last session ends: systemd removes the
// directory with its socket, and often kills its processes. It is empty if that does not apply.
func logoutWarning(socket string) string {
	me := account.Current()
	if !removedAtLogout(socket, fmt.Sprintf("/run/user/%s/", me.Uid),
		filepath.Join("/var/lib/systemd/linger", me.Username)) {
		return ""
	}
	return "Your last logout removes this node's socket, and may stop the node and its engine. To keep them: " +
		"loginctl enable-linger"
}

// removedAtLogout reports whether a socket is in the account's runtime directory, and systemd removes that directory at
// the last logout, because the account does not linger.
func removedAtLogout(socket, runtime, lingers string) bool {
	_, err := os.Stat(lingers)
	return strings.HasPrefix(socket, runtime) && errors.Is(err, fs.ErrNotExist)
}

// Tail returns the end of a file: what follows the offset after, limited to the last most bytes. If the file cannot be
// read, it returns the error's text.
func Tail(path string, after, most int64) string {
	f, err := os.Open(path)
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil {
		after = max(after, info.Size()-most)
	}
	text, err := io.ReadAll(io.NewSectionReader(f, after, most))
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(string(text))
}
