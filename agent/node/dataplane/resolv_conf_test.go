package dataplane

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

func TestTasksFollowTheMachinesSearchDomains(t *testing.T) {
	const servers = "nameserver 127.0.0.11\noptions ndots:0\n"
	for name, tc := range map[string]struct {
		before, after string // the machine's
		own           []string
		task, want    string
	}{
		"they arrive":         {after: "search lan\n", want: "search lan\n"},
		"they change":         {before: "domain ab\n", after: "search c\n", task: "search ab\n", want: "search c\n"},
		"they go":             {before: "search lan\n", task: "search lan\n"},
		"the service has own": {after: "search lan\n", own: []string{"."}},
		"the task wrote own":  {after: "search lan\n", task: "search own\n", want: "search own\n"},
		"the task is newer":   {before: "search a\n", after: "search b\n", task: "search b\n", want: "search b\n"},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				e := newTestLists(t)
				ofMachine, ofTask := filepath.Join(e.dir("t"), "machine"), filepath.Join(e.dir("t"), "resolv.conf")
				write := func(path, text string) {
					if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
						t.Fatal(err)
					}
				}
				write(ofMachine, tc.before)
				write(ofTask, tc.task+servers)

				task := listedTask("", swarm.TaskStateRunning)
				task.Spec.ContainerSpec = &swarm.ContainerSpec{DNSConfig: &swarm.DNSConfig{Search: tc.own}}
				e.open(task)
				ctx, cancel := context.WithTimeout(t.Context(), searchInterval+time.Second)
				defer cancel()
				go e.followSearch(ctx, ofMachine, func() state.Assignments { return withTask(task) })
				synctest.Wait()

				write(ofMachine, tc.after)
				<-ctx.Done()
				if got, err := os.ReadFile(ofTask); string(got) != tc.want+servers {
					t.Errorf("the task has %q, %v, want %q", got, err, tc.want+servers)
				}
			})
		})
	}
}
