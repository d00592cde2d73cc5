package clients

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// dockerGroups are docker's groups of commands for swarms.
var dockerGroups = []string{"swarm", "node", "service", "stack", "secret", "config", "network", "volume"}

// subcommandLine matches a line of docker's help.
var subcommandLine = regexp.MustCompile(`(?m)^  ([a-z-]+) +[A-Z]`)

// TestDockerCommands runs every subcommand that the docker command has for swarms, with its most common flags.
// TestSwarm has those that add and remove nodes (init, join, unlock, leave).
func TestDockerCommands(t *testing.T) {
	l := lab.Shared(t)
	dir := t.TempDir()
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	content := file("content", "hunter2")
	volume := fmt.Sprint("meshswarm-test-", os.Getpid()) // the engine may have volumes of others
	stack := file("stack.yaml",
		"version: '3.8'\nservices:\n  web: {image: '"+images.Probe+"', deploy: {replicas: 2}}\n")

	known := map[string]bool{}
	for _, group := range dockerGroups {
		for _, m := range subcommandLine.FindAllStringSubmatch(l.Docker(t, 1, group, "--help"), -1) {
			known[group+" "+m[1]] = false
		}
	}
	for _, name := range []string{"swarm init", "swarm join", "swarm leave", "swarm unlock"} {
		known[name] = true
	}

	for _, c := range []struct {
		args string
		want string // part of the output
		no   bool   // the command must fail
	}{
		{args: "swarm join-token -q worker", want: "SWMTKN-1-"},
		{args: "swarm join-token --rotate manager", want: "docker swarm join --token SWMTKN-1-"},
		{args: "swarm update --task-history-limit 2 --snapshot-interval 5000 --max-snapshots 1",
			want: "Swarm updated."},
		{args: "info --format {{.Swarm.Cluster.Spec.Raft.SnapshotInterval}}", want: "5000"},
		{args: "swarm unlock-key", want: "no unlock key is set", no: true},
		{args: "swarm ca", want: "-----BEGIN CERTIFICATE-----"},

		{args: "node update --label-add disk=ssd --availability active node2", want: "node2"},
		{args: "node ls --filter node.label=disk=ssd --format {{.Hostname}}:{{.Availability}}", want: "node2:Active"},
		{args: "node inspect self --format {{.Description.Hostname}}", want: "node1"},
		{args: "node inspect --pretty node2", want: "disk=ssd"},
		{args: "node rm node2", want: "is not down", no: true},
		{args: "node promote node2", want: "promoted to a manager"},
		{args: "node demote node2", want: "demoted in the swarm"},

		{args: "network create -d overlay --attachable --subnet 10.61.0.0/24 --opt encrypted --label tier=front front"},
		{args: "network ls --filter driver=overlay --filter label=tier=front --format {{.Name}}:{{.Scope}}",
			want: "front:swarm"},
		{args: "network inspect front --format {{.Attachable}}", want: "true"},
		{args: "network connect front nobody", want: "No such container", no: true},
		{args: "network disconnect front nobody", want: "No such container", no: true},
		{args: "network create -d overlay --label tier=unused unused"},
		{args: "network prune --force --filter label=tier=unused", want: "unused"},
		{args: "secret create -l a=b tls " + content},
		{args: "secret ls --filter label=a=b --format {{.Name}}", want: "tls"},
		{args: "secret inspect tls --format {{.Spec.Name}}", want: "tls"},
		{args: "config create motd " + content},
		{args: "config ls --filter name=motd --format {{.Name}}", want: "motd"},
		{args: "config inspect --pretty motd", want: "hunter2"},

		{args: "service create --name web --replicas 2 --network front --publish published=8095,target=8080 --env A=1" +
			" --label tier=web --mount type=tmpfs,target=/scratch --secret tls --config source=motd,target=/etc/motd" +
			" --constraint node.labels.disk==ssd --reserve-memory 8M --restart-condition on-failure" +
			" --update-parallelism 2 --update-delay 0s --update-order start-first" +
			" --update-failure-action rollback --cap-drop NET_RAW --log-opt max-size=1m --log-driver json-file" +
			" --stop-grace-period 1s" +
			" --user 0 --with-registry-auth --no-resolve-image " + images.Probe, want: "converged"},
		{args: "service ls --filter label=tier=web --format {{.Name}}:{{.Replicas}}:{{.Ports}}",
			want: "web:2/2:*:8095->8080/tcp"},
		{args: "service ps --filter desired-state=running --format {{.Node}} web", want: "node2\nnode2"},
		{args: "node ps --format {{.Name}} node2", want: "web.1"},
		{args: "service inspect --pretty web", want: "Secrets:"},
		{args: "service logs --tail 1 --timestamps web", want: "@node2"},
		{args: "secret rm tls", want: "is in use by", no: true},
		{args: "service scale web=1", want: "web scaled to 1"},
		{args: "service update --env-add B=2 --constraint-rm node.labels.disk==ssd --force --no-resolve-image web",
			want: "converged"},
		{args: "service rollback web", want: "rollback"},
		{args: "service inspect --format {{.Spec.TaskTemplate.ContainerSpec.Env}} web", want: "[A=1]"},

		{args: "stack deploy --with-registry-auth --resolve-image never -c " + stack + " shop",
			want: "Creating service shop_web"},
		{args: "stack config -c " + stack, want: "replicas: 2"},
		{args: "stack ls --format {{.Name}}:{{.Services}}", want: "shop:1"},
		{args: "stack services --format {{.Name}} shop", want: "shop_web"},
		{args: "stack ps --format {{.Name}} shop", want: "shop_web.2"},
		{args: "stack rm shop", want: "Removing service shop_web"},

		{args: "service rm web", want: "web"},
		{args: "secret rm tls", want: "tls"},
		{args: "config rm motd", want: "motd"},

		{args: "volume create --label meshswarm.test=commands " + volume, want: volume},
		{args: "volume ls --filter name=" + volume + " --quiet", want: volume},
		{args: "volume inspect " + volume + " --format {{.Driver}}", want: "local"},
		{args: "volume update --availability drain " + volume, want: "cluster volumes", no: true},
		{args: "volume rm " + volume, want: volume},
		{args: "volume prune --force --filter label=meshswarm.test=commands", want: "Total reclaimed space"},
	} {
		words := strings.Fields(c.args)
		name := strings.Join(words[:2], " ")
		if _, ok := known[name]; !ok && words[0] != "info" {
			continue // this docker command is too old for it
		}
		known[name] = true
		try := func() error {
			out, err := l.TryDocker(1, words...)
			if (err != nil) != c.no || !strings.Contains(out, c.want) {
				return fmt.Errorf("docker %s: %w, want %q\n%s", c.args, lab.ErrOr(err), c.want, out)
			}
			return nil
		}
		switch words[1] {
		case "ls", "ps", "services", "logs", "inspect": // the tasks need some time
			lab.Eventually(t, time.Minute, name, try)
		default:
			if err := try(); err != nil {
				t.Error(err)
			}
		}
	}
	lab.Eventually(t, time.Minute, "the network without tasks", func() error {
		out, err := l.TryDocker(1, "network", "rm", "front")
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	known["network rm"] = true
	for name, done := range known {
		if !done {
			t.Errorf("docker %s is not tested", name)
		}
	}
}
