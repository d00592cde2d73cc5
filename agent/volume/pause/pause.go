// Package pause stops the containers that write to volumes for a moment, in a way that ends by itself.
//
// The node does not pause them. It starts a guard: this binary, in a session of its own, which pauses them, and resumes
// them when its input ends or its budget is spent. So they go on if the node is killed or hangs, at any moment. The
// guard needs no node for that: it calls Docker or Podman, or goes to a container of the built-in engine directly,
// which therefore never stores such a pause.
package pause

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"
)

// guardName is argv[0] of the guard.
const guardName = "meshswarm-pause"

// Plan says what to pause.
type Plan struct {
	// Engine is the engine's address.
	Engine     string      `json:"engine"`
	Containers []Container `json:"containers"`
	// Budget is how long the pause may last; 0: any time.
	Budget time.Duration `json:"budget"`
}

// Container is a running container.
type Container struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	Pid  int    `json:"pid"`
	// Dir is its directory, if it is one of the built-in engine.
	Dir string `json:"dir,omitempty"`
}

// report is what the guard writes when the containers are paused, and again when they run.
type report struct {
	Error string `json:"error,omitempty"`
	// Stopped are the processes that were stopped before the pause.
	Stopped []int `json:"stopped,omitempty"`
	Outcome
}

// Outcome is how a pause has ended.
type Outcome struct {
	// Held reports whether it lasted until the caller ended it.
	Held bool `json:"held"`
	// Took is the time from before the first container was paused until the last one ran again.
	Took time.Duration `json:"took"`
}

// The guard begins here, before most other packages are initialized, so that it starts quickly.
func init() {
	if len(os.Args) == 1 && os.Args[0] == guardName {
		guard()
		os.Exit(0)
	}
}

// guard is the guard's main function. It reads a Plan from its input, pauses the containers, and resumes them when the
// input ends, the budget is spent or a signal arrives. It writes a report after both steps.
func guard() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	defer stop()
	signal.Ignore(syscall.SIGPIPE)
	var p Plan
	if json.NewDecoder(os.Stdin).Decode(&p) != nil {
		return
	}
	released := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(released)
	}()
	out := json.NewEncoder(os.Stdout)
	begun := time.Now()
	budget := context.Background()
	if p.Budget > 0 {
		var cancel context.CancelFunc
		budget, cancel = context.WithTimeout(budget, p.Budget/2)
		defer cancel()
	}
	stopped, err := p.pause(budget)
	complete := err == nil && budget.Err() == nil
	r := report{Stopped: stopped}
	if err != nil {
		r.Error = err.Error()
	}
	_ = out.Encode(r)
	var spent <-chan time.Time
	if p.Budget > 0 {
		spent = time.After(p.Budget - 2*time.Since(begun)) // resuming takes as long as pausing
	}
	if complete {
		select {
		case <-released:
			r.Held = true
		case <-spent:
		case <-ctx.Done():
		}
	}
	r.Error = ""
	if err := p.resume(stopped); err != nil {
		r.Error = err.Error()
	}
	r.Took = time.Since(begun)
	_ = out.Encode(r)
}

// Pause is a pause under way.
type Pause struct {
	input io.Closer
	over  chan struct{}
	// outcome and err are valid once over is closed.
	outcome Outcome
	err     error
}

// Start returns when the containers are paused, or the budget is spent. The caller calls End also after an error,
// unless Pause is nil.
func Start(plan Plan) (*Pause, error) {
	data, err := json.Marshal(plan)
	if err != nil {
		return nil, err
	}
	cmd := &exec.Cmd{
		Path: "/proc/self/exe", Args: []string{guardName}, Dir: "/", SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("start the process that pauses tasks: %w", err)
	}
	_, _ = input.Write(data) // a guard that has died does not answer either
	answers := json.NewDecoder(output)
	var first report
	if err := answers.Decode(&first); err != nil {
		first.Error = "the process that pauses tasks has ended"
	}
	p := &Pause{input: input, over: make(chan struct{})}
	go func() {
		defer close(p.over)
		var last report
		if answers.Decode(&last) != nil { // it was killed
			p.err = plan.resume(first.Stopped)
		} else {
			p.outcome = last.Outcome
			if last.Error != "" {
				p.err = errors.New(last.Error)
			}
		}
		_ = cmd.Wait()
	}()
	if first.Error != "" {
		return p, errors.New(first.Error)
	}
	return p, nil
}

// Over is closed when the pause has ended.
func (p *Pause) Over() <-chan struct{} { return p.over }

// End returns when the containers run again. After an error some may not: Plan.Resume tries again.
func (p *Pause) End() (Outcome, error) {
	_ = p.input.Close()
	<-p.over
	return p.outcome, p.err
}
