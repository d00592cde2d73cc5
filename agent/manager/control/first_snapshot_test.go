package control

import (
	"context"
	"errors"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

// comparingCluster answers the requests to compare a volume.
type comparingCluster struct {
	worldCluster
	compare func() (state.VolumeAnswer, error)
}

func (c comparingCluster) Volumes(context.Context, string, state.VolumeRequest) (state.VolumeAnswer, error) {
	return c.compare()
}

// reportVolume has the node report the world's volume.
func (w *world) reportVolume(v state.Volume) {
	v.Name, v.Service, v.Slot = filesVolume, "s_web", 1
	n := w.store.View().Node("n1").Clone()
	n.Volumes = []state.Volume{v}
	w.must(w.propose(updateOp(n)))
}

// runWithStartingFiles starts a service whose volume is reported as unchanged.
func (w *world) runWithStartingFiles(backups *state.Backups) {
	cluster := w.store.View().Cluster().Clone()
	cluster.Backups = backups
	w.must(w.propose(updateOp(cluster)))

	var spec swarm.ServiceSpec
	spec.Name, spec.Labels = "s_web", map[string]string{state.LabelStack: testStack}
	spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "web"}
	mountFiles(spec.TaskTemplate.ContainerSpec, "v1")
	w.files.releases = map[string]release{"s_web": {version: "v1"}} // so the world's node does not report the volume
	_, err := w.backend.CreateService(spec, "", false)
	w.must(err)

	w.pass(time.Minute)
	w.reportVolume(state.Volume{Unchanged: true})
	w.pass(time.Minute)
}

func TestSnapshotJustAfterFirstWrite(t *testing.T) {
	const nextReport = 20 * time.Second
	for name, c := range map[string]struct {
		isWritten, isSilent, lacksBackup bool
		refusal                          string
		within                           time.Duration
	}{
		"the node compares at once": {isWritten: true, within: time.Second},
		"the node cannot be asked":  {isWritten: true, isSilent: true, within: nextReport + time.Second},
		"no task has written":       {refusal: "only once a task has changed"},
		"the backup is off":         {isWritten: true, lacksBackup: true, refusal: "x-copies"},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.runWithStartingFiles(&state.Backups{Volumes: !c.lacksBackup, Store: []byte("store")})

				compare := func() (answer state.VolumeAnswer, _ error) {
					if c.isSilent {
						time.AfterFunc(nextReport, func() { w.reportVolume(state.Volume{}) })
						return answer, errors.New("the stream has ended")
					}
					if c.isWritten {
						time.AfterFunc(time.Millisecond, func() { w.reportVolume(state.Volume{}) })
						answer.Volumes = []state.EngineVolume{{Name: filesVolume}}
					}
					return answer, nil
				}
				cluster := comparingCluster{worldCluster{w: w}, compare}
				r := request{w.backend, httptest.NewRequest("POST", "/", nil), cluster, w.store.View(), filesVolume}

				began := time.Now()
				_, err := r.takeSnapshot()
				if (err == nil) != (c.refusal == "") || (err != nil && !strings.Contains(err.Error(), c.refusal)) {
					t.Errorf("got %v, want the refusal %q", err, c.refusal)
				}
				if took := time.Since(began); took > c.within {
					t.Errorf("the request took %s", took)
				}
			})
		})
	}
}
