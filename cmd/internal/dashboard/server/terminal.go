package server

import (
	"context"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/google/shlex"
	"golang.org/x/net/websocket"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

const (
	terminalProtocol = "meshswarm.terminal"
	// maxInput limits one message of the page, which splits what is pasted.
	maxInput = 64 << 10
	// maxPendingInput is how many messages may wait for a command that does not read. Then its terminal is closed.
	maxPendingInput = 256
	// hangUpTimeout is how long a command gets to end after its page has gone.
	hangUpTimeout = time.Second
)

// Terminal is a command in a task.
type Terminal struct {
	Task    string
	Command []string
	// Started is called once the command has a terminal. resize sets its size, and can be used until stop is called.
	Started func(resize func(ctx context.Context, rows, columns uint) error) (stop func())
}

// terminalInput is a message of the page: keys, or the size of its terminal.
type terminalInput struct {
	Keys          string
	Rows, Columns uint
}

// terminal connects a WebSocket to a command in a task. It sends the page frames with the screen's changes, and finally
// an output message with the result.
func (s *Server) terminal(w http.ResponseWriter, r *http.Request) {
	task := r.URL.Query().Get("task")
	command, err := shlex.Split(r.URL.Query().Get("command"))
	websocket.Server{
		Handshake: func(c *websocket.Config, _ *http.Request) error { // guard has checked the origin
			c.Protocol = []string{terminalProtocol}
			return nil
		},
		Handler: func(conn *websocket.Conn) {
			conn.MaxPayloadBytes = maxInput
			ctx, cancel := context.WithCancel(r.Context())
			var running sync.WaitGroup
			defer running.Wait()
			defer cancel()
			context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })
			end := output{Done: true}
			if err != nil || len(command) == 0 || !isID(task) {
				end.Error = "name a task and a command, and close all of the command's quotes"
			} else if err := s.exec(ctx, cancel, &running, conn, Terminal{Task: task, Command: command}); err != nil {
				end.Error = err.Error()
			}
			_ = websocket.JSON.Send(conn, end)
			_ = conn.Close()
		},
	}.ServeHTTP(w, r)
}

// exec runs the command. It calls cancel when the page disconnects. Its goroutines end with ctx, and are counted in
// running.
func (s *Server) exec(ctx context.Context, cancel func(), running *sync.WaitGroup, conn *websocket.Conn,
	t Terminal) error {
	in, typed := io.Pipe()
	defer in.Close()
	out := newScreen(func(f frame) error { return websocket.JSON.Send(conn, f) })
	defer out.close()
	keys := make(chan string, maxPendingInput)
	answers := make(chan string, maxPendingInput)
	sizes := make(chan terminalInput, 1)
	running.Go(func() { out.answer(answers) })
	running.Go(func() {
		defer cancel()
		defer close(keys)
		receive(conn, keys, sizes)
	})
	running.Go(func() {
		for text, more := "", true; more; {
			select {
			case text, more = <-keys:
			case text = <-answers:
			}
			if text != "" {
				_, _ = io.WriteString(typed, text) // fails when the command has ended
			}
		}
	})
	t.Started = func(resize func(context.Context, uint, uint) error) func() {
		ctx, stop := context.WithCancel(ctx)
		running.Go(func() { keepSize(ctx, sizes, out, resize) })
		return stop
	}
	// Engines let a command run on when its client leaves. Ctrl-C and Ctrl-D end a shell and what it runs.
	command, leave := context.WithCancel(context.WithoutCancel(ctx))
	defer leave()
	running.Go(func() {
		<-ctx.Done()
		defer time.AfterFunc(hangUpTimeout, leave).Stop()
		for _, key := range []string{"\x03", "\x04"} {
			_, _ = io.WriteString(typed, key)
			sleep(command, hangUpTimeout/4, nil)
		}
		<-command.Done()
	})
	return s.cfg.Commands.Exec(command, s.watcher.manager(), t, Streams{In: in, Out: out, Err: out})
}

// receive passes the page's messages to keys or sizes, until the page disconnects or keys is full. sizes keeps only the
// latest size.
func receive(conn *websocket.Conn, keys chan<- string, sizes chan terminalInput) {
	for {
		var m terminalInput
		if websocket.JSON.Receive(conn, &m) != nil {
			return
		}
		if m.Rows > 0 {
			select {
			case <-sizes:
			default:
			}
			sizes <- m
			continue
		}
		select {
		case keys <- m.Keys:
		default:
			return
		}
	}
}

// keepSize applies each new size to the emulated screen and to the command's terminal, until ctx ends.
func keepSize(ctx context.Context, sizes <-chan terminalInput, out *screen,
	resize func(context.Context, uint, uint) error) {
	for {
		select {
		case <-ctx.Done():
			return
		case m := <-sizes:
			m.Rows = min(m.Rows, maxRows)
			m.Columns = min(max(m.Columns, 2), maxColumns)
			out.resize(m.Rows, m.Columns)
			// A command that does not run yet has no terminal to resize.
			backoff := ctxtime.Backoff{First: 10 * time.Millisecond, Max: time.Second}
			for n := 0; resize(ctx, m.Rows, m.Columns) != nil && backoff.Pause(n) < backoff.Max; n++ {
				sleep(ctx, backoff.Pause(n), nil)
			}
		}
	}
}
