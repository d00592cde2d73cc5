package swarmtest

import (
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
)

// The only machine is lost. A database's directory and a global service's volume come back, and no task starts before,
// not even after an early take-over.
func TestRecoveryOfDataInPlace(t *testing.T) {
	alone := Size{Managers: 1}

	Run(t, alone, func(s *Swarm) {
		db := Compose(Service("db", 1))
		db.TaskTemplate.ContainerSpec.Image = "mariadb:11"
		db.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{
			Type: mount.TypeBind, Source: "/srv/shop/data", Target: "/var/lib/mysql",
			BindOptions: &mount.BindOptions{CreateMountpoint: true},
		}}

		agent := Compose(Service("agent", 1))
		agent.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}}
		agent.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{
			{Type: mount.TypeVolume, Source: "spool", Target: "/spool"},
		}

		s.KeepBackups()
		s.Deploy("shop", db, agent)
		s.Pass(3 * time.Minute)
		if report := s.Leader().Rehearse(); !report.Passed {
			s.Fatalf("the rehearsal has failed: %+v", report)
		}

		targets := map[string]string{"db": "/var/lib/mysql", "agent": "/spool"}
		want := map[string]string{}
		for service, target := range targets {
			task := s.AwaitRunning(service, 1)[0]
			want[service] = task.Node.Read(task.Mount(target).Source).Origin
		}

		s.PowerOff()
		next := s.Recover(alone)
		next.RemoveLostNodes()
		next.Pass(time.Minute)
		next.TakeOver()
		next.Pass(5 * time.Minute)
		s.Must(next.RestoreVolumes())

		for service, target := range targets {
			if got := next.AwaitRunning(service, 1)[0].Mount(target).Found.Origin; got == "" || got != want[service] {
				s.Errorf("%s starts with the files since %q, want those since %q", service, got, want[service])
			}
		}
	})
}
