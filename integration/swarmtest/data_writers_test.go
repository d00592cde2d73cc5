package swarmtest

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

const (
	stagingStack = "staging"
	// restoredVolume stands for a volume of `volume restore --as`.
	restoredVolume = "before"
)

// deployStaging deploys a second stack from the same project, with a directory or a volume's fixed name in common. The
// swarm has to refuse that, even while the first stack is stopped. The user gives up, or confirms it once.
func (s *dataStory) deployStaging() {
	d := pick(s.story, s.ledger.datasets(func(d *dataset) bool {
		return isInUse(d) && d.app.spread == once && !d.app.isLoose && !state.IsKept(d.source) && !d.app.hasCopies()
	})...)

	start := func() {}
	if s.chance(3) {
		start = s.stopStack()
	}

	s.Notef("the user deploys %s with %s", stagingStack, &d)
	request := deployRequest(stagingStack, stagingSpec(d, 1))
	_, err := s.Leader().API().SubmitDeploy(s.Context(), stagingStack, request)
	s.Notef("error %v", err)
	s.Pass(reportTime)
	s.endIfFailed()
	if err == nil || !strings.Contains(err.Error(), "--share-data") {
		s.Must(fmt.Errorf("the second stack's deploy has the error %v, want one that names --share-data", err))
	}

	start()
	if s.chance(2) {
		s.shareWithStaging(d)
	}
}

// stagingSpec returns the service of a dataset in a release of the second stack, with that mount alone.
func stagingSpec(d dataset, version int) swarm.ServiceSpec {
	spec := Compose(Service(stagingStack+"_app", 1))
	container := spec.TaskTemplate.ContainerSpec
	container.Image = d.app.container().Image
	container.Env = []string{fmt.Sprint("RELEASE=", version)}

	container.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: d.source, Target: d.target}}
	if isPath(d.source) {
		container.Mounts = []mount.Mount{bind(d.source, d.target)}
	}
	return spec
}

// shareWithStaging confirms the second writer. It gets the same files, and neither stack has to confirm that again.
func (s *dataStory) shareWithStaging(d dataset) {
	defer s.ledger.allowSharing()()

	s.Notef("the user deploys %s with --share-data", stagingStack)
	spec := stagingSpec(d, 1)
	request := deployRequest(stagingStack, spec)
	request.ShareData = true
	progress, err := s.Leader().API().SubmitDeploy(s.Context(), stagingStack, request)
	s.Must(err)
	if end := s.AwaitDeploy(stagingStack, progress.Number); end.Outcome != state.DeploySucceeded {
		s.Must(fmt.Errorf("the confirmed deploy: %s: %s", end.Outcome, end.Error))
	}

	found := s.AwaitRunning(spec.Name, 1)[0].Mount(d.target).Found
	isShared := func(other *dataset) bool { return other.source == d.source && other.origin == found.Origin }
	if len(s.ledger.datasets(isShared)) == 0 {
		s.Errorf("%s has started with the files since %q instead of %s", spec.Name, found.Origin, &d)
	}

	s.Deploy(stagingStack, stagingSpec(d, 2))
	s.deployApps()

	s.Notef("the user removes %s", stagingStack)
	s.Must(s.Leader().Docker().ServiceRemove(s.Context(), spec.Name))
	s.AwaitRunning(spec.Name, 0)
}

// runWithRestored is `meshswarm run -v` with a restored volume at, below or above a mount with data. A server that the
// command starts there must not write to the live files.
func (s *dataStory) runWithRestored() {
	d := pick(s.story, s.ledger.datasets(func(d *dataset) bool { return isInUse(d) && d.app.spread == once })...)
	targets := []string{d.target, d.target + s.names.path("/data"), path.Dir(d.target)}
	target := pick(s.story, slices.DeleteFunc(targets, func(at string) bool { return at == "/" })...)

	restored := Write{Time: d.writes[0], Origin: d.origin}
	d.node.FillVolume(restoredVolume, restored)
	s.Pass(time.Second)

	s.Notef("the user runs a command in %s with -v %s:%s", d.app.name(), restoredVolume, target)
	command := s.RunCommand(d.app.name(), api.OneOffSpec{
		Command: []string{"sleep", "2s"},
		Volumes: []api.OneOffVolume{{Name: restoredVolume, Target: target}},
		Node:    d.node.ID,
	})

	if found := command.Mount(target).Found; !found.Time.Equal(restored.Time) {
		s.Errorf("the command has found %v in %s, want the restored %v", found, target, restored)
	}
	for _, m := range command.Mounts {
		if m.Source != restoredVolume && m.isWritten && state.Overlap(m.Target, target) {
			s.Errorf("the command with %s at %s has written to the live %s at %s", restoredVolume, target, m.Source,
				m.Target)
		}
	}

	s.Eventually(time.Minute, "the removal of the restored volume", func() error {
		const force = false
		return s.Leader().API().RemoveVolume(s.Context(), restoredVolume, d.node.Name, force)
	})
}
