package deploy

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// specOf reads a service of the stack s, like "db pg:17 data:/db label=KEY=VALUE". A mount is SOURCE:TARGET, with the
// options ro, external, or seed=VERSION for a project's path. "keeps" gives it the default for unnamed volumes.
func specOf(text string) *swarm.ServiceSpec {
	words := strings.Fields(text)
	c := &swarm.ContainerSpec{Image: words[1]}
	spec := &swarm.ServiceSpec{Name: words[0], Labels: map[string]string{state.LabelStack: "s"}}
	spec.TaskTemplate.ContainerSpec = c

	for _, word := range words[2:] {
		switch key, value, _ := strings.Cut(word, "="); key {
		case "keeps":
			spec.Labels[state.LabelKeepUnnamed] = "true"
			spec.Labels[state.LabelUnnamedGeneration] = state.FirstGeneration
		case "label":
			name, text, _ := strings.Cut(value, "=")
			spec.Labels[name] = text
		case "host":
			c.Hosts = append(c.Hosts, strings.Replace(value, ",", " ", 1))
		case "port":
			spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{PublishedPort: 5432, TargetPort: 5432}}}
		case "job":
			spec.Mode.ReplicatedJob = &swarm.ReplicatedJob{}
		case "idle":
			spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(0))}
		case "sent":
			file := &swarm.SecretReferenceFileTarget{Name: value, Mode: state.ArchiveMode}
			c.Secrets = append(c.Secrets, &swarm.SecretReference{File: file})
		default:
			addMount(c, strings.Split(word, ":"))
		}
	}
	return spec
}

func addMount(c *swarm.ContainerSpec, parts []string) {
	m := mount.Mount{Type: mount.TypeVolume, Source: parts[0], Target: parts[1]}
	if strings.HasPrefix(m.Source, "/") {
		m.Type = mount.TypeBind
	}

	for _, option := range parts[2:] {
		switch key, value, _ := strings.Cut(option, "="); key {
		case "ro":
			m.ReadOnly = true
		case "external":
			m.VolumeOptions = &mount.VolumeOptions{}
		case "seed":
			labels := map[string]string{state.LabelProjectPath: m.Source, state.LabelSeeded: "true"}
			m.VolumeOptions = &mount.VolumeOptions{Labels: labels}
			file := &swarm.SecretReferenceFileTarget{Name: m.Target, Mode: state.SeedMode}
			c.Secrets = append(c.Secrets, &swarm.SecretReference{SecretName: value, File: file})
		}
	}
	c.Mounts = append(c.Mounts, m)
}

func TestAdmit(t *testing.T) {
	const givesUp, saves = " label=" + state.LabelReplaceVolume + "=/db", "meshswarm cp a:/db"
	kept := state.DataPath{Kind: state.PathKept, Path: "/db", Service: "a", Slot: 1, Volume: "kept"}
	dropped := state.DataPath{Kind: state.PathDropped, Path: "/db", Service: "a", Slot: 1}
	unused, cache, droppedCache := kept, kept, dropped
	unused.Unused, cache.Path, droppedCache.Path = true, "/var/cache/db", "/var/cache/db"
	missing, inactive := Proposal{Missing: []string{"a"}}, Proposal{Inactive: []string{"a"}}

	for name, c := range map[string]struct {
		have, next string
		path       state.DataPath
		p          Proposal
		want       string
	}{
		"a missing external volume": {have: "a db", next: "b db votez:/v:external", want: "(did you mean votes?)"},
		"one that a node has":       {have: "a db", next: "b db votes:/v:external"},
		"one that is about to come": {have: "a db fresh:/v", next: "b db fresh:/v:ro:external"},
		"a new volume":              {have: "a db", next: "b db fresh:/v"},

		"a new volume over files": {"a db keeps", "a db keeps fresh:/db", kept, Proposal{}, "volume create fresh"},
		"one that was created":    {have: "a db keeps", next: "a db keeps votes:/db", path: kept},
		"the unnamed one by name": {have: "a db keeps", next: "a db keeps kept:/db", path: kept},
		"no files yet":            {have: "a db keeps", next: "a db keeps fresh:/db", path: unused},
		"another target":          {have: "a db keeps", next: "a db keeps fresh:/data", path: kept},

		"new tasks without the files": {have: "a db:1", next: "a db:2 keeps", path: dropped, want: saves},
		"an empty volume there":       {have: "a db:1", next: "a db:1 fresh:/db", path: dropped, want: saves},
		"no new tasks":                {have: "a db:1", next: "a db:1 keeps", path: dropped},
		"a cache":                     {have: "a db:1", next: "a db:2", path: droppedCache},
		"a job":                       {have: "a db:1 job", next: "a db:2 job", path: dropped},
		"files that are given up":     {have: "a db:1", next: "a db:2" + givesUp, path: dropped},
		"no kept volumes": {
			"a db:1", "a db:2 label=" + state.LabelKeepUnnamed + "=false", dropped, Proposal{}, "",
		},
		"a renewal": {
			"a db:1", "a db:2 label=" + state.LabelUnnamedGeneration + "=7", dropped, Proposal{}, "",
		},

		"a renamed service":  {"a db:1 keeps", "b db:2", kept, missing, "`name: kept`"},
		"with another image": {"a db:1 keeps", "b web", kept, missing, ""},
		"with only a cache":  {"a db:1 keeps", "b db:2", cache, missing, ""},
		"on purpose":         {"a db:1 keeps", "b db:2" + givesUp, kept, missing, ""},
		"with its volume":    {"a db:1 keeps", "b db:2 kept:/db:ro", kept, missing, ""},
		"a second service":   {have: "a db:1 keeps", next: "b db:2", path: kept},

		"beside a leftover":  {have: "a db data:/d", next: "b other data:/d", p: missing, want: "--prune"},
		"as a reader":        {have: "a db data:/d", next: "b db data:/d:ro", p: missing},
		"without a replica":  {have: "a db data:/d", next: "b db data:/d idle", p: missing},
		"beside an inactive": {have: "a db data:/d", next: "b db:2 data:/d", p: inactive, want: "service rm a"},
		"as another program": {have: "a db data:/d", next: "b web data:/d", p: inactive},
		"which is pruned": {
			have: "a db data:/d", next: "b db data:/d", p: Proposal{Missing: []string{"a"}, Removed: []string{"a"}},
		},
		"which is meant": {
			have: "a db data:/d", next: "b db data:/d", p: Proposal{Missing: []string{"a"}, ShareData: true},
		},
	} {
		v := state.New().View().With([]state.Object{
			&state.Service{ID: "a", Spec: *specOf(c.have)}, &state.Node{ID: "n", Paths: []state.DataPath{c.path}},
		})
		c.p.Stack, c.p.Specs = "s", []*swarm.ServiceSpec{specOf(c.next)}
		c.p.Volumes = func() []string { return []string{"votes", "kept"} }

		switch got := Admit(v, c.p); {
		case c.want == "" && len(got) > 0:
			t.Errorf("%s: refused with %v", name, got)
		case c.want != "" && (len(got) != 1 || !strings.Contains(got[0].Err.Error(), c.want)):
			t.Errorf("%s: got %v, want one refusal with %q", name, got, c.want)
		}
	}
}
