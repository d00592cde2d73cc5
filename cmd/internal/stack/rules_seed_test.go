package stack

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
)

func TestSeedAddsNoErrorOfItsOwn(t *testing.T) {
	const file = `services:
  ldap:
    image: ldap
    volumes: [conf:/conf]
    secrets: [{source: key, uid: ldap}]
volumes: {conf: {}}
secrets: {key: {environment: KEY}}
`
	addSeed := func(p *compose.Project) {
		c := p.Services[0].Spec.TaskTemplate.ContainerSpec
		c.Mounts[0].VolumeOptions = &mount.VolumeOptions{
			Labels: map[string]string{state.LabelProjectPath: "./conf", state.LabelSeeded: "true"},
		}
		c.Secrets = append(c.Secrets, &swarm.SecretReference{
			SecretName: "seed", File: &swarm.SecretReferenceFileTarget{Name: "/conf", Mode: state.SeedMode},
		})
	}

	_, err := compose.Load(t.Context(), compose.Source{
		Files: []string{"-"}, Stdin: strings.NewReader(file), Stack: "shop", Env: []string{"KEY=x"},
		Rules: validate.Rules{}, Adapt: addSeed,
	})

	const want = `standard input:5: service ldap: secret shop_key: invalid uid or gid "ldap": it must be a number`
	if err == nil || err.Error() != want {
		t.Errorf("got %v, want only %s", err, want)
	}
}
