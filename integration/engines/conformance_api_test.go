package engines

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// attachable lets containers of `docker run` join the network of a case.
const attachable = "networks: {default: {attachable: true}}"

// apiCases are the cases of TestConformance about what Docker's tools ask an engine.
var apiCases = []conformanceCase{
	{
		name:        "volumes/tmpfs with a size",
		notOnPodman: true,
		service: `
			volumes: ["memory:/v"]`,
		rest: `volumes: {memory: {driver_opts: {type: tmpfs, device: tmpfs, o: "size=3m,uid=5,mode=700"}}}`,
		check: prints("dd if=/dev/zero of=/v/a bs=1M count=10 2>/dev/null; stat -c %s /v/a; "+owners+"/v",
			"3145728 5:0:700"),
	}, {
		name:        "volumes/tmpfs with an owner",
		notOnPodman: true,
		service: `
			volumes: ["memory:/v"]`,
		rest:  `volumes: {memory: {driver_opts: {type: tmpfs, device: tmpfs, o: "uid=5,gid=6,mode=770,noexec"}}}`,
		check: prints(owners+"/v; cp /bin/sh /v; /v/sh -c 'echo runs' 2>/dev/null; true", "5:6:770"),
	}, {
		name: "inspect/names of a task",
		service: `
			hostname: "h{{.Task.Slot}}"
			dns: [192.0.2.53]
			extra_hosts: ["files:192.0.2.7"]`,
		check: func(t *testing.T, p *project) {
			const format = "{{.Config.Hostname}} {{.HostConfig.Dns}} {{.HostConfig.ExtraHosts}}"
			got := p.docker(t, "inspect", "--format", format, p.container(t))
			if want := "h1 [192.0.2.53] [files:192.0.2.7]"; got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		},
	}, {
		name: "inspect/health after the end",
		service: `
			healthcheck: {test: [CMD-SHELL, "echo checked; test ! -e /tmp/ill"], interval: 1s, retries: 1}`,
		check: func(t *testing.T, p *project) {
			id := p.container(t)
			p.run(t, "touch /tmp/ill")
			const format = "{{.State.Running}} {{.State.Health.Status}} {{(index .State.Health.Log 0).Output}}"
			lab.Eventually(t, 4*time.Minute, "the end", func() error {
				if got := p.docker(t, "inspect", "--format", format, id); got != "false unhealthy checked" {
					return fmt.Errorf("it is %s", got)
				}
				return nil
			})
		},
	},
	{name: "inspect/creates the same container", rest: attachable, notOnPodman: true, check: checkRecreation},
	{name: "networks/events and missing ones", rest: attachable, notOnPodman: true, check: checkNetworkEvents},
	{name: "jobs/earlier runs", check: checkEarlierRuns},
	{
		name: "exec/without input",
		check: func(t *testing.T, p *project) {
			if got := p.docker(t, "exec", p.container(t), "sh", "-c", "cat; echo ended"); got != "ended" {
				t.Errorf("got %q", got)
			}
		},
	},
}

func (p *project) docker(t *testing.T, args ...string) string {
	t.Helper()
	return strings.TrimSpace(p.lab.Docker(t, 1, args...))
}

// container returns the ID of the task's container.
func (p *project) container(t *testing.T) string {
	t.Helper()
	return p.docker(t, "ps", "--quiet", "--no-trunc", "--filter", "label=com.docker.swarm.service.name="+p.app)
}

// checkRecreation replaces a container with a fixed address as update tools do.
func checkRecreation(t *testing.T, p *project) {
	api, name := lab.Connect(t, p.lab.Socket(1)), p.stack+"_default"
	subnet := p.docker(t, "network", "inspect", "--format", "{{(index .IPAM.Config 0).Subnet}}", name)
	addr := subnet[:strings.LastIndex(subnet, ".")] + ".77"
	id := p.docker(t, "create", "--network", name, "--ip", addr, "--hostname", "fixed", "--add-host", "a:192.0.2.7",
		conformanceImageName("plain"), "sleep", "999")

	var descriptions []string
	for range 2 {
		was, err := api.ContainerInspect(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		text, _ := json.Marshal([]any{
			was.Config.Hostname, was.HostConfig.ExtraHosts, was.NetworkSettings.Networks[name].IPAMConfig,
		})
		descriptions = append(descriptions, string(text))
		p.docker(t, "rm", "--force", id)

		networks := &network.NetworkingConfig{EndpointsConfig: was.NetworkSettings.Networks}
		var made container.CreateResponse
		if made, err = api.ContainerCreate(t.Context(), was.Config, was.HostConfig, networks, nil, ""); err != nil {
			t.Fatal(err)
		}
		id = made.ID
		lab.Eventually(t, time.Minute, "the address to be free", func() error {
			return api.ContainerStart(t.Context(), id, container.StartOptions{})
		})
	}
	defer p.docker(t, "rm", "--force", id)

	now := p.docker(t, "inspect", "--format", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", id)
	if descriptions[0] != descriptions[1] || now != addr {
		t.Errorf("it has %s instead of %s, and was described as %q", now, addr, descriptions)
	}
}

func checkNetworkEvents(t *testing.T, p *project) {
	name, began := p.stack+"_default", fmt.Sprint(time.Now().Unix())
	id := p.docker(t, "run", "--detach", "--network", name, conformanceImageName("plain"), "true")
	p.docker(t, "wait", id)
	p.docker(t, "rm", id)

	got := p.docker(t, "events", "--since", began, "--until", fmt.Sprint(time.Now().Unix()+1),
		"--filter", "type=network",
		"--format", "{{.Actor.Attributes.container}} {{.Action}} {{.Actor.Attributes.name}}")
	for _, action := range []string{"connect", "disconnect"} {
		if strings.Count(got, id+" "+action+" "+name) != 1 || strings.Contains(got, " none") {
			t.Errorf("want one %s of %s, and nothing of the network none:\n%s", action, id, got)
		}
	}
	p.docker(t, "network", "rm", "--force", "gone")
}

func checkEarlierRuns(t *testing.T, p *project) {
	job := p.stack + "-job"
	p.lab.On(t, 1, "service", "create", "--detach", "--name", job, "--mode", "replicated-job", "--restart-condition",
		"none", "--constraint", "node.hostname==node1", "--no-resolve-image", "--env", "S=3",
		conformanceImageName("plain"), "sh", "-c", "echo step-$S; exit $S")
	defer p.lab.On(t, 1, "service", "rm", job)
	p.await(t, "non-zero exit (3)", "service", "ps", "--no-trunc", job)

	p.lab.On(t, 1, "service", "update", "--env-add", "S=0", job)
	p.await(t, "step-0", "service", "logs", job)
	out := p.docker(t, "service", "ps", "--no-trunc", job) + p.docker(t, "service", "logs", job)
	if !strings.Contains(out, "non-zero exit (3)") || !strings.Contains(out, "step-3") {
		t.Errorf("the first run is gone:\n%s", out)
	}
}
