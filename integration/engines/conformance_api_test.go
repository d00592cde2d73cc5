package engines

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/state"
)

// attachable lets containers of `docker run` join the network of a case.
const attachable = "networks: {default: {attachable: true}}"

// apiCases are the cases of TestConformance about what Docker's tools ask an engine.
var apiCases = []conformanceCase{
	{
		name: "volumes/tmpfs with a size",
		service: `
			volumes: ["memory:/v"]`,
		rest: `volumes: {memory: {driver_opts: {type: tmpfs, device: tmpfs, o: "size=3m,uid=5,mode=700"}}}`,
		check: prints("dd if=/dev/zero of=/v/a bs=1M count=10 2>/dev/null; stat -c %s /v/a; "+owners+"/v",
			"3145728 5:0:700"),
	}, {
		name: "volumes/tmpfs with an owner",
		service: `
			volumes: ["memory:/v"]`,
		rest:  `volumes: {memory: {driver_opts: {type: tmpfs, device: tmpfs, o: "uid=5,gid=6,mode=770,noexec"}}}`,
		check: prints(owners+"/v; cp /bin/sh /v; /v/sh -c 'echo runs' 2>/dev/null; true", "5:6:770"),
	}, {
		name: "volumes/tmpfs with a size is shared",
		service: `
			volumes: ["memory:/v"]`,
		rest:  `volumes: {memory: {driver_opts: {type: tmpfs, device: tmpfs, o: "size=3m"}}}`,
		check: checkSharedTmpfs,
	}, {
		name: "volumes/unnamed tmpfs",
		check: func(t *testing.T, p *project) {
			p.lab.On(t, 1, "service", "update", "--mount-add", "type=volume,target=/v,volume-driver=local,"+
				"volume-opt=type=tmpfs,volume-opt=device=tmpfs,volume-opt=o=size=3m", p.app)
			p.expect(t, "dd if=/dev/zero of=/v/a bs=1M count=10 2>/dev/null; stat -c %s /v/a", "3145728")
		},
	}, {
		name: "networks/a server at port 53",
		service: `
			user: "1000:1001"
			command: [httpd, -f, -p, "0.0.0.0:53", -h, /www]`,
		check: prints("until wget -qO- http://127.0.0.1:53/index 2>/dev/null; do sleep 0.1; done; "+
			"busybox nslookup -type=A app. 127.0.0.11 | grep ^Name", "Name: app"),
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
	{name: "inspect/creates the same container", rest: attachable, check: checkRecreation},
	{name: "networks/events and missing ones", rest: attachable, check: checkNetworkEvents},
	{name: "networks/a container reaches a service", rest: attachable, check: checkAttachedRun},
	{name: "networks/a container restarts in its network", rest: attachable, check: checkAttachedRestarts},
	{
		name: "logs/details",
		service: `
			labels: {team: shop}
			logging: {driver: json-file, options: {tag: "{{.ImageName}}", labels: team}}
			command: [sh, -c, "echo logged; exec sleep 1000000"]`,
		lacking: state.MissingLogDetails.Entry(), warnedAt: "logging",
		check: func(t *testing.T, p *project) {
			p.await(t, "logged", "service", "logs", "--details", p.app)
			got := p.docker(t, "service", "logs", "--details", p.app)
			if !strings.Contains(got, "team=shop") || !strings.Contains(got, "tag=meshswarm-test") {
				t.Errorf("the line lacks its label or its tag: %s", got)
			}
		},
	},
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
		"--dns-search", "shop.example", "--env", "A=b", "--label", "team=shop", "--user", "33",
		"--volume", p.stack+"_data:/data", "--restart", "on-failure:3", conformanceImageName("plain"), "sleep", "999")

	var seen [2]container.InspectResponse
	for i := range seen {
		lab.Eventually(t, time.Minute, "the address to be free", func() error {
			return api.ContainerStart(t.Context(), id, container.StartOptions{})
		})
		was, err := api.ContainerInspect(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		seen[i] = was
		p.docker(t, "rm", "--force", id)

		networks := &network.NetworkingConfig{EndpointsConfig: was.NetworkSettings.Networks}
		made, err := api.ContainerCreate(t.Context(), was.Config, was.HostConfig, networks, nil, "")
		if err != nil {
			t.Fatal(err)
		}
		id = made.ID
	}
	p.docker(t, "rm", id)

	first, second := seen[0], seen[1]
	if got := second.NetworkSettings.Networks[name].IPAddress; got != addr {
		t.Errorf("the second container has the address %s, want %s", got, addr)
	}
	if got := fmt.Sprint(second.Config.Hostname, second.HostConfig.ExtraHosts); got != "fixed[a:192.0.2.7]" {
		t.Errorf("the second container has the names %s", got)
	}

	// The node's label names the sandbox, and Podman shuffles its lists.
	isOwnLabel := func(key, _ string) bool { return key == state.LabelAttached }
	alike := cmp.Options{
		cmpopts.IgnoreMapEntries(isOwnLabel),
		cmpopts.SortSlices(strings.Compare),
		cmpopts.EquateEmpty(),
	}
	diff := cmp.Diff([]any{first.Config, first.HostConfig}, []any{second.Config, second.HostConfig}, alike)
	if diff != "" {
		t.Errorf("the two containers differ (-first +second):\n%s", diff)
	}
}

// checkSharedTmpfs runs a second container beside the task. Both have the same files, and one limit.
func checkSharedTmpfs(t *testing.T, p *project) {
	p.run(t, "dd if=/dev/zero of=/v/first bs=1M count=1 2>/dev/null")
	p.docker(t, "run", "--rm", "--network", "none", "--volume", p.stack+"_memory:/v", conformanceImageName("plain"),
		"sh", "-c", "dd if=/dev/zero of=/v/second bs=1M count=10 2>/dev/null; true")
	p.expect(t, "stat -c %s /v/first /v/second", "1048576 2097152")
}

// serve starts a web server in the task, and returns a command that prints its page.
func (p *project) serve(t *testing.T) string {
	p.run(t, "echo served >/www/page; httpd -h /www")
	return "wget -qO- http://app/page"
}

// checkAttachedRun runs a container in the foreground, which has its network and its own name from the start.
func checkAttachedRun(t *testing.T, p *project) {
	got := p.docker(t, "run", "--rm", "--network", p.stack+"_default", "--hostname", "fixed",
		conformanceImageName("plain"), "sh", "-c", p.serve(t)+"; hostname; grep -c fixed /etc/hosts")
	if want := "served\nfixed\n1"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// checkAttachedRestarts lets the engine start a container again. Each run has the network.
func checkAttachedRestarts(t *testing.T, p *project) {
	id := p.docker(t, "run", "--detach", "--restart", "on-failure:2", "--network", p.stack+"_default",
		conformanceImageName("plain"), "sh", "-c", p.serve(t)+"; exit 1")
	defer p.docker(t, "rm", "--force", id)

	lab.Eventually(t, 2*time.Minute, "three runs", func() error {
		if out := p.docker(t, "logs", id); strings.Count(out, "served") != 3 {
			return fmt.Errorf("it has printed %q", out)
		}
		return nil
	})
}

// checkNetworkEvents starts a container in one network, moves it to another, and removes it.
func checkNetworkEvents(t *testing.T, p *project) {
	first, second := p.stack+"_default", p.stack+"-second"
	p.docker(t, "network", "create", "--driver", "overlay", "--attachable", second)
	began := fmt.Sprint(time.Now().Unix())

	id := p.docker(t, "run", "--detach", "--network", first, conformanceImageName("plain"), "sleep", "999")
	p.docker(t, "network", "connect", second, id)
	p.docker(t, "network", "disconnect", first, id)
	p.docker(t, "rm", "--force", id)

	lab.Eventually(t, 2*time.Minute, "the events", func() error {
		until := fmt.Sprint(time.Now().Unix() + 2) // Podman 4 stops reading old events at this time
		got := p.docker(t, "events", "--since", began, "--until", until, "--filter", "type=network",
			"--format", "{{.Actor.Attributes.container}} {{.Action}} {{.Actor.Attributes.name}}")

		for _, want := range []string{
			"connect " + first, "connect " + second, "disconnect " + first, "disconnect " + second,
		} {
			if strings.Count(got, id+" "+want) != 1 || strings.Contains(got, " none") {
				return fmt.Errorf("want one %s of %s, and nothing of the network none:\n%s", want, id, got)
			}
		}
		return nil
	})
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
