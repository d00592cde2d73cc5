package clients

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/shlex"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// serviceFlag is a flag of `service create`, the corresponding one of `service update`, and their effects.
type serviceFlag struct {
	create, update string // as in a shell
	at             string // a template for `docker inspect`
	created        string // the result of create
	updated        string // the result of update; "" if it is the same
}

// containerFlags have effects in the task's container, as the engine shows it.
var containerFlags = []serviceFlag{
	{`--entrypoint "/bin/sh -c"`, `--entrypoint /bin/sh`, `{{json .Config.Entrypoint}}`, `["/bin/sh","-c"]`,
		`["/bin/sh"]`},
	{``, `--args "-c 'sleep 3601'"`, `{{json .Config.Cmd}}`, `["sleep 3600"]`, `["-c","sleep 3601"]`},
	{`--env A=1 --env AT={{.Node.Hostname}} --env-file FILE`, `--env-add B=2 --env-rm A`, `{{json .Config.Env}}`,
		`["DOCKER_RESOURCE_GPU=1","F=file","A=1","AT=node1"]`, `["DOCKER_RESOURCE_LAMP=2","F=file","AT=node1","B=2"]`},
	{`--container-label one=1`, `--container-label-add two=2 --container-label-rm one`,
		`{{index .Config.Labels "one"}},{{index .Config.Labels "two"}}`, `1,`, `,2`},
	{`--user 1000:1001`, `--user 1002`, `{{.Config.User}}`, `1000:1001`, `1002`},
	{`--workdir /tmp`, `--workdir /www`, `{{.Config.WorkingDir}}`, `/tmp`, `/www`},
	{`--tty`, `--tty=false`, `{{.Config.Tty}}`, `true`, `false`},
	{`--read-only`, `--read-only=false`, `{{.HostConfig.ReadonlyRootfs}}`, `true`, `false`},
	{`--init`, `--init=false`, `{{.HostConfig.Init}}`, `true`, `false`},
	{`--stop-signal SIGKILL`, `--stop-signal KILL`, `{{.Config.StopSignal}}`, `SIGKILL`, `KILL`},
	{`--stop-grace-period 3s`, `--stop-grace-period 2s`, `{{.Config.StopTimeout}}`, `3`, `2`},
	{`--health-cmd true --health-interval 1s --health-timeout 20s --health-retries 4 --health-start-period 3s`,
		`--no-healthcheck`, `{{json .Config.Healthcheck}}`,
		`{"Test":["CMD-SHELL","true"],"Interval":1000000000,"Timeout":20000000000,"StartPeriod":3000000000,` +
			`"Retries":4}`, `{"Test":["NONE"]}`},
	{`--group 2000`, `--group-add 2001 --group-rm 2000`, `{{json .HostConfig.GroupAdd}}`, `["2000"]`, `["2001"]`},
	{`--cap-add net_raw --cap-drop CHOWN`, `--cap-add SYS_NICE`,
		`{{json .HostConfig.CapAdd}}{{json .HostConfig.CapDrop}}`, `["CAP_NET_RAW"]["CAP_CHOWN"]`,
		`["CAP_NET_RAW","CAP_SYS_NICE"]["CAP_CHOWN"]`},
	// On Docker, a task without a limit of open files gets a high one from its node.
	{`--ulimit nofile=100:200`, `--ulimit-add nproc=300 --ulimit-rm nofile`,
		`{{range .HostConfig.Ulimits}}{{if lt .Hard 1024}}{{.Name}}={{.Soft}}:{{.Hard}} {{end}}{{end}}`,
		`nofile=100:200 `, `nproc=300:300 `},
	{`--sysctl kernel.msgmax=9000 --sysctl net.ipv4.ip_default_ttl=61`, `--sysctl-add kernel.msgmax=9001`,
		`{{json .HostConfig.Sysctls}}`, `{"kernel.msgmax":"9000"}`, `{"kernel.msgmax":"9001"}`},
	{`--oom-score-adj 500`, `--oom-score-adj 501`, `{{.HostConfig.OomScoreAdj}}`, `500`, `501`},
	{`--limit-cpu 0.5 --limit-memory 64m --limit-pids 50`, `--limit-cpu 0.6 --limit-memory 65m --limit-pids 51`,
		`{{.HostConfig.NanoCPUs}} {{.HostConfig.Memory}} {{.HostConfig.PidsLimit}}`,
		`500000000 67108864 50`, `600000000 68157440 51`},
	{`--log-driver json-file --log-opt max-size=1m`, `--log-driver local --log-opt max-size=2m`,
		`{{.HostConfig.LogConfig.Type}} {{index .HostConfig.LogConfig.Config "max-size"}}`, `json-file 1m`, `local 2m`},
	{`--mount type=tmpfs,target=/scratch,tmpfs-size=1m,tmpfs-mode=1770 --mount type=bind,source=DIR,` +
		`target=/{{.Service.Name}},readonly --mount type=volume,target=/data,volume-nocopy`,
		`--mount-add type=tmpfs,target=/more,tmpfs-size=2m --mount-rm /data`,
		`{{range .HostConfig.Mounts}}{{if or (eq .Type "tmpfs") (eq .Type "volume") (eq .Source "DIR")}}{{.Type}} ` +
			`{{.Target}} {{.ReadOnly}}{{with .TmpfsOptions}} {{.SizeBytes}}{{end}}{{with .VolumeOptions}} ` +
			`{{.NoCopy}}{{end}};{{end}}{{end}}`,
		`tmpfs /scratch false 1048576;bind /NAME true;volume /data false true;`,
		`tmpfs /scratch false 1048576;bind /NAME true;tmpfs /more false 2097152;`},
}

// fileFlags have effects in the container's files, because it joins its sandbox's network and names. Instead of a
// template, they have a shell command with the expected output.
var fileFlags = []serviceFlag{
	{`--hostname {{.Service.Name}}-{{.Task.Slot}}`, `--hostname other`, `hostname; cat /etc/hostname`, "NAME-1\nNAME-1",
		"other\nother"},
	{`--host db:192.0.2.9`, `--host-add web:192.0.2.8 --host-rm db`, `busybox grep 192.0.2 /etc/hosts`, "192.0.2.9\tdb",
		"192.0.2.8\tweb"},
	{`--dns-search a.example --dns-option timeout:3`,
		`--dns-search-add b.example --dns-search-rm a.example --dns-option-add attempts:4 --dns-option-rm timeout:3`,
		`busybox grep -v nameserver /etc/resolv.conf`, "search a.example\noptions ndots:0 timeout:3",
		"search b.example\noptions ndots:0 attempts:4"},
	{`--secret source=key,target=k,uid=1000,gid=1001,mode=0400`,
		`--secret-rm key --secret-add source=key,target=/etc/key,mode=0444`,
		`cat /run/secrets/k /etc/key 2>/dev/null`, "sesame", "sesame"},
	{`--config source=conf,target=/etc/conf`, `--config-rm conf --config-add source=conf,target=/etc/conf2`,
		`cat /etc/conf /etc/conf2 2>/dev/null`, "NAME on node1", "NAME on node1"},
	{``, ``, `cat /proc/sys/net/ipv4/ip_default_ttl`, "61", "61"},
}

// specFlags have effects in the swarm only: the service's spec shows them.
var specFlags = []serviceFlag{
	{`--mode replicated --replicas 1`, `--replicas 1`, `{{.Spec.Mode.Replicated.Replicas}}`, `1`, ``},
	{`--label a=1`, `--label-add b=2 --label-rm a`, `{{index .Spec.Labels "a"}},{{index .Spec.Labels "b"}}`, `1,`,
		`,2`},
	{`--constraint node.role==manager`, `--constraint-add node.hostname==node1 --constraint-rm node.role==manager`,
		`{{json .Spec.TaskTemplate.Placement.Constraints}}`, `["node.role==manager"]`, `["node.hostname==node1"]`},
	{`--placement-pref spread=node.labels.a`,
		`--placement-pref-add spread=node.labels.b --placement-pref-rm spread=node.labels.a`,
		`{{range .Spec.TaskTemplate.Placement.Preferences}}{{.Spread.SpreadDescriptor}}{{end}}`, `node.labels.a`,
		`node.labels.b`},
	{`--replicas-max-per-node 3`, `--replicas-max-per-node 4`, `{{.Spec.TaskTemplate.Placement.MaxReplicas}}`, `3`,
		`4`},
	{`--reserve-cpu 0.01 --reserve-memory 5m`, `--reserve-cpu 0.02 --reserve-memory 6m`,
		`{{with .Spec.TaskTemplate.Resources.Reservations}}{{.NanoCPUs}} {{.MemoryBytes}}{{end}}`, `10000000 5242880`,
		`20000000 6291456`},
	{`--generic-resource gpu=1`, `--generic-resource-add lamp=2 --generic-resource-rm gpu`,
		`{{range .Spec.TaskTemplate.Resources.Reservations.GenericResources}}` +
			`{{.DiscreteResourceSpec.Kind}}={{.DiscreteResourceSpec.Value}}{{end}}`, `gpu=1`, `lamp=2`},
	{`--dns 192.0.2.53`, `--dns-add 192.0.2.54 --dns-rm 192.0.2.53`,
		`{{json .Spec.TaskTemplate.ContainerSpec.DNSConfig.Nameservers}}`, `["192.0.2.53"]`, `["192.0.2.54"]`},
	{`--restart-condition on-failure --restart-delay 1s --restart-max-attempts 3 --restart-window 1m`,
		`--restart-condition any --restart-delay 2s --restart-max-attempts 4 --restart-window 2m`,
		`{{json .Spec.TaskTemplate.RestartPolicy}}`,
		`{"Condition":"on-failure","Delay":1000000000,"MaxAttempts":3,"Window":60000000000}`,
		`{"Condition":"any","Delay":2000000000,"MaxAttempts":4,"Window":120000000000}`},
	{`--update-parallelism 2 --update-delay 1ms --update-monitor 10ms --update-failure-action continue ` +
		`--update-max-failure-ratio 0.5 --update-order stop-first`,
		`--update-parallelism 3 --update-delay 2ms --update-monitor 11ms --update-failure-action rollback ` +
			`--update-max-failure-ratio 0.25 --update-order start-first`, `{{json .Spec.UpdateConfig}}`,
		`{"Parallelism":2,"Delay":1000000,"FailureAction":"continue","Monitor":10000000,"MaxFailureRatio":0.5,` +
			`"Order":"stop-first"}`,
		`{"Parallelism":3,"Delay":2000000,"FailureAction":"rollback","Monitor":11000000,"MaxFailureRatio":0.25,` +
			`"Order":"start-first"}`},
	{`--rollback-parallelism 2 --rollback-delay 1ms --rollback-monitor 10ms --rollback-failure-action continue ` +
		`--rollback-max-failure-ratio 0.5 --rollback-order start-first`,
		`--rollback-parallelism 3 --rollback-delay 2ms --rollback-monitor 11ms --rollback-failure-action pause ` +
			`--rollback-max-failure-ratio 0.25 --rollback-order stop-first`, `{{json .Spec.RollbackConfig}}`,
		`{"Parallelism":2,"Delay":1000000,"FailureAction":"continue","Monitor":10000000,"MaxFailureRatio":0.5,` +
			`"Order":"start-first"}`,
		`{"Parallelism":3,"Delay":2000000,"FailureAction":"pause","Monitor":11000000,"MaxFailureRatio":0.25,` +
			`"Order":"stop-first"}`},
	{`--endpoint-mode dnsrr --publish mode=host,target=80`,
		`--publish-add mode=host,target=81,protocol=udp --publish-rm mode=host,target=80`,
		`{{.Spec.EndpointSpec.Mode}}{{range .Spec.EndpointSpec.Ports}} {{.TargetPort}}/{{.Protocol}} ` +
			`{{.PublishMode}}{{end}}`, `dnsrr 80/tcp host`, `dnsrr 81/udp host`},
	{`--network name=front,alias=face`, `--network-add back --network-rm front`,
		`{{range .Spec.TaskTemplate.Networks}}{{json .Aliases}}{{end}}`, `["face"]`, `null`},
	{`--no-resolve-image --with-registry-auth --quiet`,
		`--no-resolve-image --with-registry-auth --quiet --image ` + images.Tools,
		`{{.Spec.TaskTemplate.ContainerSpec.Image}}`, images.Tools, images.Tools},
}

// TestServiceFlags: each flag of a service has the same effect as with Docker, in the engine that runs the task. The
// test uses both our command and Docker's.
func TestServiceFlags(t *testing.T) {
	skiptest.NotInCI(t)
	l := lab.New(t, 1, 1, "--generic-resource", "gpu=9", "--generic-resource", "lamp=9")
	lab.ExpectProblem(t, health.CodeTasksMissing) // many services are only there to be compared
	dir := t.TempDir()
	for name, text := range map[string]string{"env": "F=file\n", "key": "sesame",
		"conf": "{{.Service.Name}} on {{.Node.Hostname}}"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	l.On(t, 1, "secret", "create", "key", filepath.Join(dir, "key"))
	l.On(t, 1, "config", "create", "--template-driver", "golang", "conf", filepath.Join(dir, "conf"))
	l.On(t, 1, "network", "create", "front")
	l.On(t, 1, "network", "create", "back")
	t.Run("default log driver", func(t *testing.T) { defaultLog(t, l) })
	t.Run("networks of the machine", func(t *testing.T) { ownNetworks(t, l) })
	flags := containerFlags
	if strings.TrimSpace(l.OnEngine(t, "info", "--format", "{{.CgroupDriver}}")) == "none" {
		t.Log("this engine has no control groups, and rejects tasks with limits: these flags are left out")
		flags = slices.DeleteFunc(slices.Clone(flags),
			func(f serviceFlag) bool { return strings.HasPrefix(f.create, "--limit-") })
	}
	for name, run := range map[string]func(*testing.T, ...string){
		"ours":    func(t *testing.T, args ...string) { l.On(t, 1, args...) },
		"dockers": func(t *testing.T, args ...string) { l.Docker(t, 1, args...) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			fill := strings.NewReplacer("FILE", filepath.Join(dir, "env"), "DIR", dir, "NAME", name).Replace
			words := func(form func(serviceFlag) string) (out []string) {
				for _, f := range slices.Concat(flags, fileFlags, specFlags) {
					w, err := shlex.Split(fill(form(f)))
					if err != nil {
						t.Fatal(err)
					}
					out = append(out, w...)
				}
				return out
			}
			run(t, slices.Concat([]string{"service", "create", "--name", name},
				words(func(f serviceFlag) string { return f.create }), []string{images.Tools, "sleep 3600"})...)
			checkFlags(t, l, name, flags, fill, func(f serviceFlag) string { return f.created })
			job := name + "-job"
			run(t, "service", "create", "--detach", "--name", job, "--mode", "replicated-job", "--replicas", "3",
				"--max-concurrent", "2", images.Tools, "true")
			// The docker command accepts the flag, but ignores it.
			l.On(t, 1, "service", "update", "--detach", "--max-concurrent", "1", job)
			if got := l.Docker(t, 1, "service", "inspect",
				"--format", "{{json .Spec.Mode.ReplicatedJob}} {{json .PreviousSpec.Mode.ReplicatedJob}}",
				job); strings.TrimSpace(got) !=
				`{"MaxConcurrent":1,"TotalCompletions":3} {"MaxConcurrent":2,"TotalCompletions":3}` {
				t.Errorf("--max-concurrent: %s", got)
			}
			idle := name + "-idle" // without tasks, because older engines do not have this interval
			run(t, "service", "create", "--detach", "--name", idle, "--replicas", "0", "--health-cmd", "true",
				"--health-start-interval", "2s", images.Tools, "true")
			got := l.Docker(t, 1, "service", "inspect",
				"--format", "{{.Spec.TaskTemplate.ContainerSpec.Healthcheck.StartInterval}}", idle)
			if strings.TrimSpace(got) != "2s" {
				t.Errorf("--health-start-interval: %s", got)
			}
			run(t, slices.Concat([]string{"service", "update"}, words(func(f serviceFlag) string { return f.update }),
				[]string{name})...)
			checkFlags(t, l, name, flags, fill, func(f serviceFlag) string {
				if f.updated == "" {
					return f.created
				}
				return f.updated
			})
		})
	}
}

// defaultLog: tasks of a service without a log driver use the swarm's default.
func defaultLog(t *testing.T, l *lab.Lab) {
	l.On(t, 1, "swarm", "update", "--log-driver", "json-file", "--log-opt", "max-size=3m")
	l.On(t, 1, "service", "create", "--name", "talks", "--no-resolve-image", images.Tools, "sleep", "3600")
	l.On(t, 1, "swarm", "update", "--log-driver", "")
	got := l.OnEngine(t, "inspect", "--format",
		`{{.HostConfig.LogConfig.Type}} {{index .HostConfig.LogConfig.Config "max-size"}}`, l.AnyTask(t, "talks"))
	if strings.TrimSpace(got) != "json-file 3m" {
		t.Errorf("the swarm's log driver: %s", got)
	}
	got = l.Docker(t, 1, "info", "--format", "{{json .Swarm.Cluster.Spec.TaskDefaults}}")
	if strings.TrimSpace(got) != "{}" {
		t.Errorf("after the reset: %s", got)
	}
}

// ownNetworks: a service may use a network that exists in its node's engine.
func ownNetworks(t *testing.T, l *lab.Lab) {
	t.Parallel()
	rootless := strings.Contains(l.OnEngine(t, "info", "--format", "{{.SecurityOptions}}"), "name=rootless")
	for _, n := range []struct{ name, publish, at, ports string }{
		{"host", "mode=host,target=18080", "host map[]", "*:18080->18080/tcp"},
		{"bridge", "mode=host,target=80,published=18081", "bridge map[80/tcp:[{127.0.0.1 18081}]]", "*:18081->80/tcp"},
		{"none", "", "none map[]", ""},
	} {
		args := []string{"service", "create", "--name", n.name, "--no-resolve-image", "--network", n.name}
		if rootless && n.publish != "" { // its networks are not those of the machine
			l.Docker(t, 1, append(args, "--detach", "--publish", n.publish, images.Tools, "sleep", "3600")...)
			if n.name == "host" {
				l.PsShows(t, n.name, "this node's engine is rootless")
			}
			continue
		}
		if n.publish != "" {
			args = append(args, "--publish", n.publish)
		}
		l.Docker(t, 1, append(args, images.Tools, "sleep", "3600")...)
		container := l.AnyTask(t, n.name)
		got := strings.TrimSpace(l.OnEngine(t, "inspect",
			"--format", "{{.HostConfig.NetworkMode}} {{.HostConfig.PortBindings}}", container))
		if got != n.at {
			t.Errorf("--network %s: %s, want %s", n.name, got, n.at)
		}
		if got := l.On(t, 1, "service", "ps", "--format", "{{.Ports}}", n.name); strings.TrimSpace(got) != n.ports {
			t.Errorf("service ps %s shows ports %q, want %q", n.name, got, n.ports)
		}
	}
}

// parts ignores the order of a text's words: the docker command sends lists in random order.
func parts(text string) []string {
	words := strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(" \t\n,;[]{}", r) })
	slices.Sort(words)
	return words
}

// checkFlags compares the service, its container and the container's files with the expected values.
func checkFlags(t *testing.T, l *lab.Lab, service string, inContainer []serviceFlag, fill func(string) string,
	want func(serviceFlag) string) {
	t.Helper()
	const cut = "\n----\n"
	var container string
	lab.Eventually(t, time.Minute, "one task", func() error {
		found := l.Containers(t, service)
		if len(found) != 1 {
			return fmt.Errorf("containers %v", found)
		}
		container = found[0]
		return nil
	})
	for _, kind := range []struct {
		flags []serviceFlag
		ask   func(all string) string
	}{
		{inContainer, func(all string) string { return l.OnEngine(t, "inspect", "--format", all, container) }},
		{fileFlags, func(all string) string { return l.OnEngine(t, "exec", container, "sh", "-c", all) }},
		{specFlags, func(all string) string { return l.Docker(t, 1, "service", "inspect", "--format", all, service) }},
	} {
		var all strings.Builder
		for _, f := range kind.flags {
			all.WriteString(fill(f.at))
			if strings.Contains(f.at, "{{") {
				all.WriteString(cut)
			} else {
				all.WriteString("; printf '\\n----\\n'\n")
			}
		}
		got := strings.Split(kind.ask(all.String()), cut)
		for i, f := range kind.flags {
			if strings.Contains(f.at, "/proc/sys/net") && lab.UsesGVisor(t, l.Engine) {
				t.Log("the built-in engine sets a network's sysctls, but in gVisor programs cannot read them: not " +
					"tested")
				continue
			}
			if i >= len(got) || !slices.Equal(parts(got[i]), parts(fill(want(f)))) {
				t.Errorf("%s %s: %q, want %q", f.create, f.update, got[min(i, len(got)-1)], fill(want(f)))
			}
		}
	}
}
