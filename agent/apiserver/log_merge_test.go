package apiserver

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/pkg/stdcopy"
)

// timedLog is a task's log with lines at the given seconds, as an engine sends it.
func timedLog(task string, o container.LogsOptions, seconds ...int) io.ReadCloser {
	var b bytes.Buffer
	w := stdcopy.NewStdWriter(&b, stdcopy.Stdout)
	if n := 0; o.Tail != "all" {
		_, _ = fmt.Sscan(o.Tail, &n)
		seconds = seconds[max(0, len(seconds)-n):]
	}
	for _, s := range seconds {
		at := time.Unix(int64(s), 0).UTC()
		if o.Since != "" && fmt.Sprintf("%d.%09d", s, 0) < o.Since {
			continue
		}
		fmt.Fprintf(w, "%s %s%d\n", at.Format(time.RFC3339Nano), task, s)
	}
	return io.NopCloser(&b)
}

// The lines of a service are ordered by time, and a tail counts the lines of the whole service, with and without
// Follow.
func TestServiceLogsAreInOrder(t *testing.T) {
	fc, c := startManager(t)
	id := create(t, c, spec("web"))
	written := map[string][]int{"a": {11, 14, 17}, "b": {12, 13, 18}, "c": {10, 15, 16}}
	for i, task := range slices.Sorted(maps.Keys(written)) {
		addTask(t, fc, id, task, i+1, swarm.TaskStateRunning, swarm.TaskStateRunning)
	}
	fc.onLogs(func(_ context.Context, _, task string, o container.LogsOptions) (io.ReadCloser, bool, error) {
		lines := written[task]
		if o.Follow { // written in the meantime
			lines = append(slices.Clone(lines), 20)
		}
		return timedLog(task, o, lines...), false, nil
	})
	read := func(o container.LogsOptions) string {
		t.Helper()
		o.ShowStdout = true
		rc, err := c.ServiceLogs(t.Context(), "web", o)
		if err != nil {
			t.Fatal(err)
		}
		out, _, err := readAll(t, rc)
		if err != nil {
			t.Error(err)
		}
		return strings.Join(strings.Fields(out), " ")
	}
	want := "c10 a11 b12 b13 a14 c15 c16 a17 b18"
	if got := read(container.LogsOptions{}); got != want {
		t.Errorf("%s, want %s", got, want)
	}
	want = "c15 c16 a17 b18"
	if got := read(container.LogsOptions{Tail: "4"}); got != want {
		t.Errorf("tail: %s, want %s", got, want)
	}
	if got := read(container.LogsOptions{Tail: "0"}); got != "" {
		t.Errorf("no tail: %s", got)
	}
	// The service finishes when its tasks end. Until then, its log is followed.
	s := fc.store.View().Service(id).Clone()
	one := uint64(3)
	s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &one}
	fc.change(t, s)
	for task := range written {
		now := fc.store.View().Task(task).Clone()
		now.Status.State, now.DesiredState = swarm.TaskStateComplete, swarm.TaskStateShutdown
		fc.change(t, now)
	}
	got := strings.Fields(read(container.LogsOptions{Tail: "2", Follow: true}))
	slices.Sort(got[min(2, len(got)):])
	if want := "a17 b18 a20 b20 c20"; strings.Join(got, " ") != want {
		t.Errorf("followed: %s, want %s", got, want)
	}
}
