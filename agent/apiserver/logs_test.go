package apiserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

// engineLog is a log as an engine sends it: frames that begin with a time.
func engineLog(lines ...string) []byte {
	var b bytes.Buffer
	for i, l := range lines {
		stream, text, _ := strings.Cut(l, ":")
		kind := stdcopy.Stdout
		if stream == "err" {
			kind = stdcopy.Stderr
		}
		fmt.Fprintf(stdcopy.NewStdWriter(&b, kind), "2026-01-02T03:04:0%d.000000001Z %s\n", i, text)
	}
	return b.Bytes()
}

func readAll(t *testing.T, rc io.ReadCloser) (stdout, stderr string, err error) {
	t.Helper()
	defer rc.Close()
	var o, e bytes.Buffer
	_, err = stdcopy.StdCopy(&o, &e, rc)
	return o.String(), e.String(), err
}

func TestServiceLogs(t *testing.T) {
	fc, c := startManager(t)
	id := create(t, c, spec("web"))
	addTask(t, fc, id, "task1", 1, swarm.TaskStateRunning, swarm.TaskStateRunning)
	addTask(t, fc, id, "task2", 2, swarm.TaskStatePending, swarm.TaskStateRunning)
	var asked container.LogsOptions
	fc.onLogs(func(_ context.Context, node, task string, o container.LogsOptions) (io.ReadCloser, bool, error) {
		asked = o
		if node != testWorker || task != "task1" {
			return nil, false, fmt.Errorf("asked for %s on %s", task, node)
		}
		return io.NopCloser(bytes.NewReader(engineLog("out:one", "err:two"))), false, nil
	})
	opts := container.LogsOptions{
		ShowStdout: true,
		ShowStderr: true,
		Details:    true,
		Timestamps: true,
		Tail:       "5",
		Since:      "2026-01-01T00:00:00Z",
	}
	rc, err := c.ServiceLogs(t.Context(), "web", opts)
	if err != nil {
		t.Fatal(err)
	}
	out, errs, err := readAll(t, rc)
	details := fmt.Sprintf("com.docker.swarm.node.id=%s,com.docker.swarm.service.id=%s,com.docker.swarm.task.id=task1",
		testWorker, id)
	if err != nil || out != "2026-01-02T03:04:00.000000001Z "+details+" one\n" ||
		errs != "2026-01-02T03:04:01.000000001Z "+details+" two\n" {
		t.Errorf("%q\n%q\n%v", out, errs, err)
	}
	if asked.Tail != "5" || !strings.HasPrefix(asked.Since, "1767225600.") || !asked.Timestamps || asked.Follow {
		t.Errorf("options: %+v", asked)
	}
	rc, err = c.TaskLogs(t.Context(), "task1", container.LogsOptions{ShowStderr: true})
	if err != nil {
		t.Fatal(err)
	}
	if out, errs, err := readAll(t, rc); err != nil || out != "" || errs != "two\n" {
		t.Errorf("%q %q %v", out, errs, err)
	}
	for until, want := range map[string]string{
		"2026-01-02T03:04:00.5Z": "one", "2026-01-02T03:04:09Z": "two", "x": "could not parse until",
	} {
		for _, follow := range []string{"", "&follow=1"} {
			_, _, text := raw(t, socketOf(c), "GET", "/services/web/logs?stdout=1&stderr=1&until="+until+follow, "")
			if !strings.Contains(text, want) || strings.Contains(text, "two") != (want == "two") {
				t.Errorf("until %s%s: %q", until, follow, text)
			}
		}
	}
	for tail, want := range map[string]string{"x": "positive integer", "-1": "negative tail"} {
		_, err := c.ServiceLogs(t.Context(), "web", container.LogsOptions{ShowStdout: true, Tail: tail})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("tail %s: %v", tail, err)
		}
	}
}

func TestServiceLogsOfLostNode(t *testing.T) {
	fc, c := startManager(t)
	id := create(t, c, spec("web"))
	addTask(t, fc, id, "task1", 1, swarm.TaskStateRunning, swarm.TaskStateRunning)
	addTask(t, fc, id, "task2", 2, swarm.TaskStateRunning, swarm.TaskStateRunning,
		func(t *state.Task) { t.NodeID = testNode })
	addTask(t, fc, id, "task3", 3, swarm.TaskStateRunning, swarm.TaskStateRunning)
	n := fc.store.View().Node(testWorker).Clone()
	n.Status.State = swarm.NodeStateDown
	fc.change(t, n)
	fc.onLogs(func(context.Context, string, string, container.LogsOptions) (io.ReadCloser, bool, error) {
		return io.NopCloser(bytes.NewReader(engineLog("out:one"))), false, nil
	})
	rc, err := c.ServiceLogs(t.Context(), "web", container.LogsOptions{ShowStdout: true})
	if err != nil {
		t.Fatal(err)
	}
	out, _, err := readAll(t, rc)
	if out != "one\n" || err == nil || !strings.Contains(err.Error(), "incomplete log stream") ||
		strings.Count(err.Error(), "node node2 is not available") != 1 {
		t.Errorf("%q, %v", out, err)
	}
}

func TestFollowServiceLogs(t *testing.T) {
	fc, c := startManager(t)
	id := create(t, c, spec("web"))
	addTask(t, fc, id, "task1", 1, swarm.TaskStateRunning, swarm.TaskStateRunning)
	var mu sync.Mutex
	writers := map[string]*io.PipeWriter{}
	fc.onLogs(func(_ context.Context, _, task string, o container.LogsOptions) (io.ReadCloser, bool, error) {
		if task == "lost" {
			return nil, false, errors.New("no session")
		}
		if !o.Follow { // nothing yet
			return io.NopCloser(strings.NewReader("")), false, nil
		}
		r, w := io.Pipe()
		mu.Lock()
		writers[task] = w
		mu.Unlock()
		return r, false, nil
	})
	writer := func(task string) *io.PipeWriter {
		var w *io.PipeWriter
		polltest.Until(t, "the log of "+task, func() bool {
			mu.Lock()
			defer mu.Unlock()
			w = writers[task]
			return w != nil
		})
		return w
	}
	ctx, cancel := context.WithCancel(t.Context())
	rc, err := c.ServiceLogs(ctx, "web", container.LogsOptions{ShowStdout: true, ShowStderr: true, Follow: true})
	if err != nil {
		t.Fatal(err)
	}
	defer rc.Close()
	lines := make(chan string, 10)
	go func() {
		defer close(lines)
		_, _ = stdcopy.StdCopy(chanWriter(lines), chanWriter(lines), rc)
	}()
	expect := func(want string) {
		t.Helper()
		select {
		case got := <-lines:
			if !strings.Contains(got, want) {
				t.Errorf("%q, want %q", got, want)
			}
		case <-time.After(time.Minute):
			t.Fatalf("no %q", want)
		}
	}
	if _, err := writer("task1").Write(engineLog("out:first")); err != nil {
		t.Fatal(err)
	}
	expect("first")
	addTask(t, fc, id, "task2", 2, swarm.TaskStateRunning, swarm.TaskStateRunning) // added to the stream
	if _, err := writer("task2").Write(engineLog("out:second")); err != nil {
		t.Fatal(err)
	}
	expect("second")
	addTask(t, fc, id, "lost", 3, swarm.TaskStateRunning, swarm.TaskStateRunning)
	expect("no log: task lost on node node2: no session")
	cancel()
	for range lines {
	}
	polltest.Until(t, "the node's side to end", func() bool {
		_, err := writer("task2").Write([]byte("x"))
		return errors.Is(err, io.ErrClosedPipe)
	})
}

// TestFollowRemovedService: the log has everything that the tasks write while they stop, and then ends.
func TestFollowRemovedService(t *testing.T) {
	fc, c := startManager(t)
	id := create(t, c, spec("web"))
	task := addTask(t, fc, id, "task1", 1, swarm.TaskStateRunning, swarm.TaskStateRunning)
	r, w := io.Pipe()
	fc.onLogs(func(_ context.Context, _, _ string, o container.LogsOptions) (io.ReadCloser, bool, error) {
		if !o.Follow {
			return io.NopCloser(strings.NewReader("")), false, nil
		}
		return r, false, nil
	})
	rc, err := c.ServiceLogs(t.Context(), "web", container.LogsOptions{ShowStdout: true, Follow: true})
	if err != nil {
		t.Fatal(err)
	}
	_, _ = w.Write(engineLog("out:works")) // returns when the server reads
	fc.apply(t, state.Op{Action: state.Delete, Object: fc.store.View().Service(id)})
	fc.apply(t, state.Op{Action: state.Delete, Object: task})
	_, _ = w.Write(engineLog("out:ends"))
	w.Close()
	if out, _, err := readAll(t, rc); err != nil || out != "works\nends\n" {
		t.Errorf("%q, %v", out, err)
	}
}

type chanWriter chan<- string

func (w chanWriter) Write(b []byte) (int, error) {
	w <- string(b)
	return len(b), nil
}
