package parent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"slices"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/node/handover"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
)

// self is this process's program, also after its file was replaced.
const self = "/proc/self/exe"

// stopTime is how long old agents have to end after the current one.
const stopTime = 10 * time.Second

// Become turns this process into a parent by executing its own binary again. argv is its command line in the list of
// processes. Become returns only after an error.
func Become(c Config, argv []string) error { return state{Config: c}.exec(self, argv) }

// exec executes a program as the parent with this state.
func (s state) exec(program string, argv []string) error {
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	for _, fd := range s.fds() {
		if _, err := unix.FcntlInt(uintptr(fd), unix.F_SETFD, 0); err != nil {
			return fmt.Errorf("keep descriptor %d: %w", fd, err)
		}
		defer unix.CloseOnExec(fd)
	}
	err = syscall.Exec(program, argv, append(os.Environ(), parentEnv+"="+string(text)))
	return fmt.Errorf("execute %s: %w", program, err)
}

func (s state) fds() []int {
	fds := []int{s.LockFD}
	if s.ReadyFD != 0 {
		fds = append(fds, s.ReadyFD)
	}
	for _, a := range s.Agents {
		fds = append(fds, a.FD)
	}
	return fds
}

// Main runs the parent if this process was started as one, and does not return then. In an agent, it prepares for
// Connect. It must be called while packages are initialized, which happens on the main thread.
func Main() {
	if name, ok := os.LookupEnv(agentEnv); ok {
		_ = os.Unsetenv(agentEnv)
		unix.CloseOnExec(controlFD)
		unix.CloseOnExec(lockFD)
		setName(name)
		isAgent = true
		surviveHangup()
	}
	text, ok := os.LookupEnv(parentEnv)
	if !ok {
		return
	}
	_ = os.Unsetenv(parentEnv)
	surviveHangup()
	p := &parent{signals: make(chan os.Signal, 8), exits: make(chan os.Signal, 1), messages: make(chan received)}
	signal.Notify(p.signals, unix.SIGTERM, unix.SIGINT, unix.SIGQUIT, unix.SIGUSR2)
	signal.Notify(p.exits, unix.SIGCHLD)
	if err := p.begin(text); err != nil {
		fmt.Fprintln(os.Stderr, "meshswarm up:", err)
		os.Exit(1)
	}
	sandbox.TrimMemory()
	os.Exit(p.run())
}

// surviveHangup discards SIGHUP. systemd sends it right after SIGTERM when it ends a login, and the node still has to
// stop in order. The signal is caught rather than ignored, because containers would inherit that.
func surviveHangup() { signal.Notify(make(chan os.Signal, 1), unix.SIGHUP) }

// setName sets the name in the list of processes, which would be that of the file that was executed.
func setName(name string) {
	if text, err := unix.BytePtrFromString(name); err == nil {
		_, _, _ = unix.RawSyscall(unix.SYS_PRCTL, unix.PR_SET_NAME, uintptr(unsafe.Pointer(text)), 0)
	}
}

// parent is the state of the parent process. Only the main goroutine uses it.
type parent struct {
	Config
	signals, exits chan os.Signal
	messages       chan received

	// agents are the children that are running or have unread messages. When current ends, the node ends.
	agents  []*agent
	current *agent
	// stopping: a signal has told the node to end.
	stopping bool
}

// agent is a child.
type agent struct {
	pid  int
	conn *handover.Conn
	// last is the agent's latest message, and heard is when it arrived. tookOver is set once the agent has reported
	// that it serves the node.
	last     message
	heard    time.Time
	tookOver bool
	// exited is set together with status. closed is set when all its messages have been read.
	exited, closed bool
	status         unix.WaitStatus
}

func (a *agent) ended() bool { return a.exited && a.closed }

// wentDown reports whether an agent has exited with code 0, which it only does when it was told to stop or was
// replaced.
func (a *agent) wentDown() bool { return a.ended() && a.status == 0 }

// send ignores errors: the end of an agent is noticed by its exit.
func (a *agent) send(m message, fds ...int) { _ = a.conn.Send(m, fds...) }

// received is a message of an agent, or the end of them.
type received struct {
	from *agent
	message
	end bool
}

// begin starts the first agent. If this process was executed after an upgrade, it adopts the running agents instead.
// text is the state as JSON.
func (p *parent) begin(text string) (err error) {
	var s state
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		return fmt.Errorf("read %s: %w", parentEnv, err)
	}
	debug.SetGCPercent(10)
	setName(filepath.Base(s.Program))
	for _, fd := range s.fds() {
		unix.CloseOnExec(fd)
	}
	p.Config = s.Config
	for _, a := range s.Agents {
		if p.current, err = p.adopt(a.PID, a.FD); err != nil {
			return err
		}
	}
	if p.current != nil {
		p.reap() // one may have ended during the execution
		p.announce("")
		return nil
	}
	p.current, err = p.start(self, kindFirst)
	if p.ReadyFD != 0 {
		handover.Close(p.ReadyFD)
	}
	p.FirstArgs, p.ReadyFD = nil, 0
	return err
}

// start starts a program as an agent of a kind, kindFirst or kindNext.
func (p *parent) start(program, kind string) (*agent, error) {
	own, theirs, err := handover.Pair()
	if err != nil {
		return nil, err
	}
	defer handover.Close(theirs)
	const closed = ^uintptr(0)
	files := []uintptr{0, 1, 2, ReadyFD: closed, controlFD: uintptr(theirs), lockFD: uintptr(p.LockFD)}
	args := p.FirstArgs
	if kind == kindNext {
		args = p.NextArgs
		p.reopenLog()
	}
	if p.ReadyFD != 0 {
		files[ReadyFD] = uintptr(p.ReadyFD)
	}
	pid, err := syscall.ForkExec(program, append([]string{os.Args[0]}, args...), &syscall.ProcAttr{
		Env:   append(os.Environ(), agentEnv+"="+filepath.Base(p.Program)),
		Files: files,
		Sys:   &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL},
	})
	if err != nil {
		handover.Close(own)
		return nil, fmt.Errorf("start the agent: %w", err)
	}
	a, err := p.adopt(pid, own)
	if err == nil {
		a.send(message{Kind: kind, Program: p.Program, Log: p.Log})
	}
	return a, err
}

// reopenLog points the standard streams at the log's path again, because an agent may have rotated the file.
func (p *parent) reopenLog() {
	if p.Log == "" {
		return
	}
	fd, err := unix.Open(p.Log, unix.O_CREAT|unix.O_APPEND|unix.O_WRONLY|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return // the old file is better than none
	}
	defer handover.Close(fd)
	_ = errors.Join(unix.Dup3(fd, 1, 0), unix.Dup3(fd, 2, 0))
}

// log writes a line like those of agents.
func (p *parent) log(level slog.Level, text string, err error) {
	p.reopenLog()
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	log.Log(context.Background(), level, text, "component", "parent", "err", err)
}

// adopt reads the messages of a child from now on.
func (p *parent) adopt(pid, fd int) (*agent, error) {
	conn, err := handover.NewConn(fd)
	if err != nil {
		return nil, fmt.Errorf("connect to the agent: %w", err)
	}
	a := &agent{pid: pid, conn: conn}
	p.agents = append(p.agents, a)
	go func() {
		for {
			r := received{from: a}
			fds, err := conn.Receive(&r.message)
			handover.Close(fds...)
			r.end = err != nil
			p.messages <- r
			if r.end {
				return
			}
		}
	}()
	return a, nil
}

// run returns the exit code when the current agent and all others have ended.
func (p *parent) run() int {
	for !p.current.ended() {
		if r := p.next(nil); r.Upgrade != nil && r.from == p.current && !p.stopping {
			p.upgrade(*r.Upgrade)
			sandbox.TrimMemory()
		}
	}
	p.stop()
	for limit := time.Now().Add(stopTime); len(p.agents) > 0 && time.Now().Before(limit); {
		p.next(time.After(time.Until(limit)))
	}
	if status := p.current.status; status.Signaled() {
		p.log(slog.LevelError, "the node ends without its agent, and its tasks keep running: `meshswarm up` starts "+
			"it again", errors.New("the agent "+p.current.end()))
		return 128 + int(status.Signal())
	}
	return p.current.status.ExitStatus()
}

// next waits for one signal, exit or message, and handles it. It returns early when late fires. The result is zero
// unless the event came from an agent's connection.
func (p *parent) next(late <-chan time.Time) (r received) {
	select {
	case <-late:
	case s := <-p.signals:
		p.handleSignal(s)
	case <-p.exits:
		p.reap()
	case r = <-p.messages:
		r.from.closed = r.end
		if !r.end {
			r.from.last, r.from.heard = r.message, time.Now()
			r.from.tookOver = r.from.tookOver || r.Kind == kindTookOver || r.Kind == kindHealthy
		}
	}
	p.agents = slices.DeleteFunc(p.agents, func(a *agent) bool {
		if a.ended() {
			_ = a.conn.Close()
		}
		return a.ended()
	})
	return r
}

func (p *parent) handleSignal(s os.Signal) {
	switch {
	case s == unix.SIGUSR2:
		p.current.send(message{Kind: kindReload})
	case s == unix.SIGQUIT: // the agents print their goroutines
		p.stopping = true
		p.kill(unix.SIGQUIT, p.agents...)
	case p.stopping:
		p.kill(unix.SIGKILL, p.agents...)
	default:
		p.stop()
	}
}

func (p *parent) stop() {
	p.stopping = true
	for _, a := range p.agents {
		a.send(message{Kind: kindStop})
	}
}

func (p *parent) kill(s unix.Signal, agents ...*agent) {
	for _, a := range agents {
		if !a.exited { // its PID cannot be reused before it is reaped
			_ = unix.Kill(a.pid, s)
		}
	}
}

// reap collects the children that have ended. As PID 1 of a container, the parent also inherits orphans that are not
// agents.
func (p *parent) reap() {
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, unix.WNOHANG, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if pid <= 0 {
			return
		}
		if i := slices.IndexFunc(p.agents, func(a *agent) bool { return a.pid == pid && !a.exited }); i >= 0 {
			p.agents[i].exited, p.agents[i].status = true, status
		}
	}
}

// end says how an agent has ended.
func (a *agent) end() string {
	switch {
	case a.last.Kind == kindFailed:
		return "has failed: " + a.last.Text
	case a.status.Signaled():
		return "was ended by a signal: " + a.status.Signal().String()
	}
	return fmt.Sprintf("has ended with exit code %d", a.status.ExitStatus())
}
