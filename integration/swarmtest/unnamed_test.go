package swarmtest

import (
	"fmt"
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

const unnamedData = "/var/lib/mysql/data"

// deployUnnamed deploys a service on a worker whose image declares a VOLUME, and lets it write there.
func deployUnnamed(s *Swarm, change func(*swarm.ServiceSpec)) (task Container, origin string) {
	spec := Compose(Service("app", 1))
	spec.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.role==worker"}}
	change(&spec)

	s.DeclareVolumes("app:1", unnamedData)
	s.Deploy("shop", spec)
	s.Pass(2 * time.Minute)

	task = s.AwaitRunning("app", 1)[0]
	return task, task.Node.Read(task.Mount(unnamedData).Source).Origin
}

// awaitSuccessor waits for the next task, and checks that it has started with the files of the first.
func awaitSuccessor(s *Swarm, first Container, origin string) {
	s.Eventually(3*time.Minute, "a new task", func() error {
		if n := len(s.Containers("app")); n < 2 {
			return fmt.Errorf("%d tasks have started", n)
		}
		return nil
	})

	next := s.AwaitRunning("app", 1)[0]
	if got := next.Mount(unnamedData).Found.Origin; got == "" || got != origin {
		s.Errorf("the task after that on %s starts on %s with the files since %q, want those since %q", first.Node,
			next.Node, got, origin)
	}
}

func TestUnnamedVolumeOutlastsSlowReboot(t *testing.T) {
	Run(t, Size{Managers: 1, Workers: 2}, func(s *Swarm) {
		first, origin := deployUnnamed(s, func(*swarm.ServiceSpec) {})

		first.Node.PowerOff()
		s.Pass(10 * time.Minute)
		first.Node.Start()
		awaitSuccessor(s, first, origin)
	})
}

func TestUnnamedVolumeFailsOver(t *testing.T) {
	for name, mounts := range map[string][]mount.Mount{
		"alone":                nil,
		"below a named volume": {{Type: mount.TypeVolume, Source: "db", Target: "/var/lib/mysql"}},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, Size{Managers: 1, Workers: 2}, func(s *Swarm) {
				first, origin := deployUnnamed(s, func(spec *swarm.ServiceSpec) {
					spec.TaskTemplate.ContainerSpec.Mounts = mounts
					spec.Labels[state.LabelVolumeCopies] = "1"
					spec.Labels[state.LabelVolumeFailover] = "15s"
				})

				first.Node.PowerOff()
				awaitSuccessor(s, first, origin)
			})
		})
	}
}

// A task whose directory is back still waits for its unnamed volume.
func TestRestoredDirectoryWaitsForUnnamedVolume(t *testing.T) {
	Run(t, oneManager, func(s *Swarm) {
		s.KeepBackups()
		first, origin := deployUnnamed(s, func(spec *swarm.ServiceSpec) {
			spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{
				Type: mount.TypeBind, Source: "/srv/shop/data", Target: "/data/db",
				BindOptions: &mount.BindOptions{CreateMountpoint: true},
			}}
		})
		s.Pass(2 * time.Minute)

		s.PowerOff()
		next := s.Recover(oneManager)
		next.RemoveLostNodes()
		for _, set := range next.View().VolumeSets() {
			if set.InPlace {
				to := api.Failover{Node: next.Workers[0].ID}
				_, err := next.Leader().API().FailOver(next.Context(), api.ExactRef(set), to)
				s.Must(err)
			}
		}

		next.Pass(5 * time.Minute)
		if started := next.Containers("app"); len(started) > 0 {
			s.Fatalf("a task has started without volume %s", first.Mount(unnamedData).Source)
		}

		s.Must(next.RestoreVolumes())
		if got := next.AwaitRunning("app", 1)[0].Mount(unnamedData).Found.Origin; got != origin {
			s.Errorf("the task starts with the files since %q, want those since %q", got, origin)
		}
	})
}
