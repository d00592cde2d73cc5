package control

import (
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
	"github.com/meshswarm/meshswarm/state/label"
)

// stackService returns a stack's service with a named volume, port 8080 and labels, which are separated by spaces.
func stackService(labels string) *state.Service {
	volume := mount.Mount{Type: mount.TypeVolume, Source: "data", Target: "/data"}
	s := dataService(volume, append(strings.Fields(labels), state.LabelStack+"=shop")...)
	s.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{
		{Protocol: "tcp", TargetPort: 80, PublishedPort: 8080, PublishMode: swarm.PortConfigPublishModeHost},
	}}
	return s
}

// updateAs updates the service old in a new swarm, as the client with a User-Agent.
func updateAs(t *testing.T, userAgent string, old, next *state.Service) (_ *state.Service, warnings string, _ error) {
	t.Helper()
	store := state.New()
	if err := store.Apply(1, state.Batch{Ops: []state.Op{
		{Action: state.Create, Object: &state.Cluster{ID: "swarm", Level: state.Level}},
		{Action: state.Create, Object: old},
	}}); err != nil {
		t.Fatal(err)
	}

	request := httptest.NewRequest("POST", "/services/db/update", nil)
	request.Header.Set("User-Agent", userAgent)
	b := &Backend{Node: trialNode{cluster: &trialCluster{store: store}}, Now: time.Now}

	version := store.View().Service("db").Version.Index
	done, err := b.forClient(request).UpdateService("db", version, next.Spec, swarm.ServiceUpdateOptions{}, false)
	if err != nil {
		return nil, "", err
	}
	return store.View().Service("db"), strings.Join(done.Warnings, "\n"), nil
}

func TestProtectionOutlivesOtherClients(t *testing.T) {
	const (
		unnamed  = state.LabelKeepUnnamed + "=true " + state.LabelUnnamedGeneration + "=0 "
		volumes  = unnamed + state.LabelVolumePlacement + "=shared "
		backup   = state.LabelVolumeBackup + "=true " + state.LabelMountBackup + "/data=false "
		copies   = state.LabelVolumeCopies + "=1 "
		failover = state.LabelVolumeFailover + "=30s "
		options  = state.LabelVolumeBackup + "=true " + state.LabelVolumeOffSiteEvery + "=1h "
		site     = state.LabelWeb + "=a.test:81,allow=10.0.0.0/8 " + state.LabelProbe + "=true "
		address  = state.LabelPublish + "8080/tcp=127.0.0.1 "
		list     = egress.Label + "=none "
		all      = volumes + backup + copies + failover + site + address + list
		allow    = state.LabelAllowRemoval + "="
		allowAll = allow + "volumes,backup,replication,sites,addresses,egress"
	)
	for name, c := range map[string]struct {
		old, sent, want  string
		change           func(*swarm.ServiceSpec)
		userAgent        string
		warning, refusal string
	}{
		"all":          {old: all, want: all, warning: allow + "backup,replication,sites,addresses,egress "},
		"the defaults": {old: volumes, want: volumes},
		"sent back":    {old: all, sent: all, want: all},
		"our command":  {old: all, userAgent: "meshswarm/0.6.0 " + egress.UserAgentToken},
		"on purpose":   {old: all, sent: allowAll, want: allowAll},
		"one on purpose": {
			old: site + list, sent: allow + "sites", want: list + allow + "sites", warning: "keeps its egress list",
		},
		"an earlier consent":   {old: list + allow + "egress", want: list, warning: "keeps its egress list"},
		"a misspelt name":      {old: site, sent: allow + "site", refusal: "must list some of"},
		"copies as labels":     {old: copies + failover, sent: copies, want: copies},
		"options of snapshots": {old: copies + options, sent: allow + "replication", want: allow + "replication"},
		"a limited wait":       {old: state.LabelVolumeWait + "=0s"},
		"no volume is left": {
			old:    copies + failover,
			change: func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Mounts = nil },
		},
		"no port is left": {old: address, change: func(s *swarm.ServiceSpec) { s.EndpointSpec.Ports = nil }},
		"another number": {
			old: address, want: state.LabelPublish + "9090/tcp=127.0.0.1", warning: "keeps its bound addresses",
			change: func(s *swarm.ServiceSpec) { s.EndpointSpec.Ports[0].PublishedPort = 9090 },
		},
		"a contradiction": {old: copies, sent: state.LabelVolumeWait + "=1m", refusal: allow + "replication "},
	} {
		t.Run(name, func(t *testing.T) {
			next := stackService(c.sent)
			if c.change != nil {
				c.change(&next.Spec)
			}

			got, warnings, err := updateAs(t, c.userAgent, stackService(c.old), next)
			wantRefusal(t, "the update", err, c.refusal)
			if err != nil {
				return
			}

			if d := cmp.Diff(stackService(c.want).Spec.Labels, got.Spec.Labels); d != "" {
				t.Errorf("the labels (-want +got):\n%s", d)
			}
			if strings.Contains(warnings, "keeps its") != (c.warning != "") || !strings.Contains(warnings, c.warning) {
				t.Errorf("the warnings are %q, want %q", warnings, c.warning)
			}
		})
	}
}

func TestOtherClientKeepsRenewedVolumes(t *testing.T) {
	old := stackService(state.LabelKeepUnnamed + "=true " + state.LabelUnnamedGeneration + "=17")
	old.Spec.TaskTemplate.ContainerSpec.Labels = map[string]string{state.LabelUnnamedGeneration: "17"}

	got, _, err := updateAs(t, "Docker-Client", old, stackService(""))
	if err != nil {
		t.Fatal(err)
	}

	ofContainers := got.Spec.TaskTemplate.ContainerSpec.Labels
	if state.Renewal(got.Spec.Labels) != "17" || state.Renewal(ofContainers) != "17" {
		t.Errorf("the service has %v, and its containers %v, want generation 17", got.Spec.Labels, ofContainers)
	}
}

func TestOtherClientKeepsSecretVariables(t *testing.T) {
	withSecrets := func(label string, env []string, targets ...string) *swarm.ServiceSpec {
		spec := &stackService("").Spec
		c := spec.TaskTemplate.ContainerSpec
		c.Env = env
		if label != "" {
			c.Labels = map[string]string{state.LabelSecretEnv: label}
		}
		for _, target := range targets {
			c.Secrets = append(c.Secrets, &swarm.SecretReference{
				SecretID: target, SecretName: "shop_" + target,
				File: &swarm.SecretReferenceFileTarget{Name: target, UID: "0", GID: "0", Mode: 0o444},
			})
		}
		return spec
	}

	for name, c := range map[string]struct {
		sent *swarm.ServiceSpec
		want string
	}{
		"the same file":       {withSecrets("", nil, "a", "b"), "A=a,B=b"},
		"a secret is gone":    {withSecrets("", nil, "b"), "B=b"},
		"all secrets are":     {withSecrets("", nil), ""},
		"a value of its own":  {withSecrets("", []string{"A=plain"}, "a", "b"), "B=b"},
		"the client knows it": {withSecrets("C=a", nil, "a", "b"), "C=a"},
	} {
		b := &Backend{isOtherClient: true}
		if _, err := b.keepProtection(c.sent, withSecrets("A=a,B=b", nil, "a", "b")); err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		if got := state.TaskSpecOf(c.sent).ContainerSpec.Labels[state.LabelSecretEnv]; got != c.want {
			t.Errorf("%s: the tasks get %q, want %q", name, got, c.want)
		}
	}
}

// A label in a protection that nobody keeps would be lost in the next update by one of Docker's clients.
func TestEachProtectionIsKept(t *testing.T) {
	for _, row := range state.Labels {
		hasName := func(p protection) bool { return p.name == row.Protection }
		switch {
		case !row.IsOn(label.Service), row.Protection == label.Unprotected:
		case row.Protection == label.Always && row.Key == state.LabelProjectBinds:
		case !slices.ContainsFunc(protections, hasName):
			t.Errorf("label %s has the protection %q, which is not among protections", row.Name(), row.Protection)
		}
	}
}
