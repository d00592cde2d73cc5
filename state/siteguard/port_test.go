package siteguard

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/go-connections/nat"

	"github.com/meshswarm/meshswarm/state"
)

// specsOf reads services such as "web: a.test:80 @8002:80 @127.0.0.1:53:53/udp; api: a.test/api:80". A word with @ is a
// published port, and the word "host" is that network.
func specsOf(t *testing.T, text string) (specs []*swarm.ServiceSpec) {
	t.Helper()
	for line := range strings.SplitSeq(text, "; ") {
		name, words, _ := strings.Cut(line, ":")
		spec := &swarm.ServiceSpec{EndpointSpec: &swarm.EndpointSpec{}}
		spec.Name = name
		spec.Labels = map[string]string{state.LabelStack: "s"}

		for word := range strings.FieldsSeq(words) {
			switch port, isPort := strings.CutPrefix(word, "@"); {
			case isPort:
				publish(t, spec, port)
			case word == "host":
				spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: word}}
			default:
				spec.Labels[state.LabelWeb] += " " + word
			}
		}
		specs = append(specs, spec)
	}
	return specs
}

func publish(t *testing.T, spec *swarm.ServiceSpec, text string) {
	t.Helper()
	parsed, err := nat.ParsePortSpec(text)
	if err != nil {
		t.Fatal(err)
	}

	target, binding := parsed[0].Port, parsed[0].Binding
	published, _ := nat.ParsePort(binding.HostPort)
	p := swarm.PortConfig{
		Protocol: swarm.PortConfigProtocol(target.Proto()), TargetPort: uint32(target.Int()),
		PublishedPort: uint32(published),
	}
	spec.EndpointSpec.Ports = append(spec.EndpointSpec.Ports, p)
	if binding.HostIP != "" {
		spec.Labels[state.LabelPublish+state.PortName(p)] = binding.HostIP
	}
}

// afterDeploys returns a swarm after versions of its services, which " > " separates.
func afterDeploys(t *testing.T, versions string) (sw Swarm) {
	t.Helper()
	for version := range strings.SplitSeq(versions, " > ") {
		sw = sw.With(specsOf(t, version)...).Remembering(sw)
	}
	return sw
}

func TestGuardedPorts(t *testing.T) {
	const root, admin = "web: a.test:80,auth=u", "web: a.test:80 a.test/admin:80,auth=u"
	for name, c := range map[string]struct{ versions, want string }{
		"a published port": {root + " @8002:80", "service web has the published port 8002 as an unguarded way to " +
			"port 80, which is guarded at a.test: remove that port, or give it an address, as in `127.0.0.1:8002:80`"},
		"one without a number": {root + " @80", "`0.0.0.0:8080:80` for everybody"},
		"on loopback":          {root + " @127.0.0.1:8002:80", ""},
		"for everybody":        {root + " @0.0.0.0:8002:80", ""},
		"UDP":                  {root + " @8002:80/udp", ""},
		"another port":         {root + " @80:22 b.test:81", ""},
		"another service":      {root + "; api: b.test:80 @8002:80", ""},
		"the network host":     {root + " > web: host @80:80", ""},

		"a second domain": {root + " b.test:80,log", "site b.test is an unguarded way to port 80, which is " +
			"guarded at a.test: give it a guard, or open it with the option public, as in `b.test:80,log,public`"},
		"a wildcard":         {root + " *.a.test:80", "site *.a.test is"},
		"only a path of it":  {root + " b.test/x:80", "site b.test/x is"},
		"a private domain":   {root + " b.internal:80", "or admit all private clients, as in `b.internal:80,allow="},
		"another guard":      {root + " b.test:80,allow=::1", ""},
		"a public domain":    {root + " b.test:80,public b.test/x:80", ""},
		"a redirect":         {root + " www.a.test,redirect=a.test", ""},
		"a webhook":          {root + " a.test/hooks:80,public a.test/hooks/x:80", ""},
		"another's public":   {root + " b.test/x:80; blog: b.test:80,public", "site b.test/x is"},
		"an inherited guard": {root + "; api: a.test/api:90 @8002:90", "port 90, which is guarded at a.test/api"},
		"on standby":         {root + " b.test:80,standby; blog: b.test:80", "site b.test is"},
		"a guard on standby": {"a: a.test:80,auth=u; web: a.test:80,auth=u,standby @8002:80", "published port 8002"},

		"a guarded path":         {admin, ""},
		"its published port":     {admin + " @8002:80", "way to /admin on port 80"},
		"its second domain":      {admin + " b.test:80", "add a guarded site for b.test/admin"},
		"guarded there too":      {admin + " b.test:80 b.test/admin:80,allow=::1", ""},
		"blocked there":          {admin + " b.test:80 b.test/admin,status=404", ""},
		"another path there":     {admin + " b.test/api:80", ""},
		"a stripped path":        {admin + " a.test/app:80,strip", "add a guarded site for a.test/app/admin"},
		"less is guarded beside": {root + " b.test:80 b.test/admin:80,auth=u", "site b.test is"},

		"a replaced site":       {root + " > web: b.test:80", "way to port 80, which had a guard"},
		"in two steps":          {root + " > web: > web: a.test:80", "which had a guard"},
		"a port instead":        {root + " > web: > web: @8002:80", "which had a guard"},
		"a path in two steps":   {admin + " > web: > web: a.test:80", "add a guarded site for a.test/admin"},
		"a webhook is no proof": {root + " > web: a.test/hooks:80,public > web: a.test:80", "which had a guard"},
		"nor is an address":     {root + " > web: @0.0.0.0:8002:80 > web: b.test:80", "which had a guard"},
		"after public":          {root + " > web: b.test:80,public > web: b.test:80 c.test:80 @8002:80", ""},
		"after a public path":   {admin + " > web: a.test:80 a.test/admin:80,public > web: a.test:80", ""},
		"public at last":        {root + " b.test:80 > web: a.test:80,public b.test:80", ""},
		"public all along":      {root + " b.test:80,public > web: b.test:80", ""},
	} {
		var got string
		for _, o := range afterDeploys(t, c.versions).Openings() {
			got += o.Err().Error()
		}
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: the refusal is %q, want %q", name, got, c.want)
		}
	}
}

func TestRememberedPaths(t *testing.T) {
	sw := afterDeploys(t, "web: a.test/x:90,auth=u a.test/x/y:90 a.test/xy:90,auth=u > web: b.test:80,auth=u")

	want := []state.GuardedPort{{Port: 80}, {Port: 90, Path: "/x"}, {Port: 90, Path: "/xy"}}
	if got := sw.GuardedPorts()["web"]; !slices.Equal(got, want) {
		t.Errorf("the service remembers %v, want %v", got, want)
	}
}

func TestKeepClosed(t *testing.T) {
	const root = "a.test:80,auth=u"
	for name, c := range map[string]struct {
		now, earlier, want string
		isRefused          bool
	}{
		"a port returns": {now: root, earlier: "a.test:80 @8002:80", want: root + " @127.0.0.1:8002"},
		"it has an address": {
			now: root + " @10.0.0.5:8002:80", earlier: root + " @8002:80", want: root + " @10.0.0.5:8002",
		},
		"it is for everybody": {
			now: root + " @0.0.0.0:8002:80", earlier: root + " @8002:80", want: root + " @0.0.0.0:8002",
		},
		"it is still open": {now: root + " @8002:80", earlier: root + " @8002:80", want: root + " @:8002"},
		"it has no number": {now: root, earlier: root + " @80 @8022:22", want: root + " @:8022"},

		"a domain returns": {now: root, earlier: "a.test:80 b.test:80", want: root + " b.test:80,auth=u"},
		"it is public now": {
			now: root + " b.test:80,public", earlier: root + " b.test:80", want: root + " b.test:80",
		},
		"it was public before": {now: root, earlier: root + " b.test:80,public", want: root + " b.test:80,public"},
		"it has a guarded path": {
			now: "a.test/x:80,auth=u b.test,redirect=a.test", earlier: "a.test/x:80,auth=u b.test:80",
			want: "a.test/x:80,auth=u b.test:80 b.test/x:80,auth=u",
		},

		"no guard stays": {now: root, earlier: "b.test:80 @8002:80", want: "b.test:80 @:8002", isRefused: true},
	} {
		now, previous := afterDeploys(t, "web: "+c.now), specsOf(t, "web: "+c.earlier)[0]
		KeepInRollback(now, previous)

		got := strings.TrimSpace(previous.Labels[state.LabelWeb])
		for _, p := range previous.EndpointSpec.Ports {
			got += fmt.Sprintf(" @%s:%d", previous.Labels[state.LabelPublish+state.PortName(p)], p.PublishedPort)
		}
		isRefused := len(NewOpenings(now, now.With(previous).Remembering(now), Rollback)) > 0
		if got != c.want || isRefused != c.isRefused {
			t.Errorf("%s: got %q, refused: %t; want %q, refused: %t", name, got, isRefused, c.want, c.isRefused)
		}
	}
}
