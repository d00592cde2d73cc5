package swarmtest

import (
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// The node reports the first files in an unnamed volume late, and the rehearsal waits for that.
func TestRehearsalRightAfterDeploy(t *testing.T) {
	Run(t, oneManager, func(s *Swarm) {
		s.DeclareVolumes("app:1", "/uploads")
		s.KeepBackups()
		s.Pass(time.Minute)
		s.Deploy("shop", Compose(Service("app", 1)))
		volume := s.AwaitRunning("app", 1)[0].Mount("/uploads").Source

		report := s.Leader().Rehearse()

		hasIt := func(p api.Part) bool { return p.Name == volume }
		if !report.Passed || !slices.ContainsFunc(report.Parts, hasIt) {
			s.Errorf("the rehearsal has not checked %s: %+v", volume, report)
		}
	})
}

// A volume that the backup has left out holds its task back, although the task's other volume is restored.
func TestRecoveryWithoutOneVolume(t *testing.T) {
	Run(t, oneManager, func(s *Swarm) {
		spec := Compose(Service("app", 1))
		spec.Labels[state.LabelMountBackup+"/large"] = "false"
		spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{
			{Type: mount.TypeVolume, Source: "app", Target: "/data"},
			{Type: mount.TypeVolume, Source: "large", Target: "/large"},
		}
		s.KeepBackups()
		s.Deploy("shop", spec)
		s.Pass(2 * time.Minute)

		s.PowerOff()
		next := s.Recover(oneManager)
		next.RemoveLostNodes()
		s.Must(next.RestoreVolumes())
		next.Pass(2 * time.Minute)

		next.AwaitRunning("app", 0)
	})
}

// All machines are lost. A named and an unnamed volume come back from the off-site store, on the same new machine.
func TestRecoveryOnNewMachines(t *testing.T) {
	Run(t, oneManager, func(s *Swarm) {
		spec := Compose(Service("app", 1))
		spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "app", Target: "/data"}}
		s.DeclareVolumes("app:1", "/uploads")
		s.KeepBackups()
		s.Deploy("shop", spec)
		s.Pass(2 * time.Minute)
		if report := s.Leader().Rehearse(); !report.Passed {
			s.Fatalf("the rehearsal has failed: %+v", report)
		}

		before := s.AwaitRunning("app", 1)[0]
		s.PowerOff()
		next := s.Recover(oneManager)
		next.RemoveLostNodes()
		s.Must(next.RestoreVolumes())
		next.TakeOver()

		after := next.AwaitRunning("app", 1)[0]
		for _, target := range []string{"/data", "/uploads"} {
			want := before.Node.Read(before.Mount(target).Source).Origin
			if got := after.Mount(target).Found.Origin; got == "" || got != want {
				s.Errorf("the task starts with the files since %q in %s, want those since %q", got, target, want)
			}
		}
	})
}
