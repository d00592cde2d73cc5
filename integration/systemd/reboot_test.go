package systemd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// background starts a script on the laptop. Its output is in the file NAME.log, and ends with a line "exit CODE".
func (s swarm) background(name, script string) {
	s.Helper()
	s.write(name+".sh", "echo $$ >"+name+".pid\n"+script)
	s.run(fmt.Sprintf("setsid sh -c 'sh %[1]s.sh; echo exit $?' >%[1]s.log 2>&1 </dev/null &", name))
}

func (s swarm) write(name, text string) {
	s.Helper()
	if err := os.WriteFile(filepath.Join(s.laptop.Home, name), []byte(text), 0o644); err != nil {
		s.Fatal(err)
	}
}

func (s swarm) log(name string) string {
	text, _ := os.ReadFile(filepath.Join(s.laptop.Home, name+".log")) // it may not exist yet
	return string(text)
}

// switchOnUntil boots each server that has gone down, until the output of a script has a text. It counts their boots.
func (s swarm) switchOnUntil(name, want string, boots map[*lab.SystemdHost]int) string {
	s.Helper()
	defer func() { s.Logf("%s:\n%s", name, s.log(name)) }()
	lab.Eventually(s, 15*time.Minute, want, func() error {
		for server := range boots {
			if server.IsOff() {
				boots[server]++
				server.SwitchOn(s)
			}
		}

		out := s.log(name)
		if !strings.Contains(out, want) && strings.Contains(out, "\nexit ") {
			s.Fatalf("%s has ended without %q", name, want)
		} else if !strings.Contains(out, want) {
			return fmt.Errorf("so far:\n%s", out)
		}
		return nil
	})
	return s.log(name)
}

// TestReboot reboots a worker with a service that cannot move, and one that can and is slow to stop.
func TestReboot(t *testing.T) {
	s := newSwarm(t)
	s.run("meshswarm node add --sudo " + s.server.URL())
	s.wantText(s.server.Root(s, "systemctl show user@23458 -p TimeoutStopUSec"), "=15min")
	s.run(`meshswarm node update --availability pause node1
		meshswarm service create --detach --name worker --stop-grace-period 10m \
			shell:1 /bin/sh -c 'trap "sleep 3; exit" TERM; sleep 100000 & wait'
		meshswarm service create --name db --mount source=data,target=/data --init \
			shell:1 /bin/sh -c 'echo >>/data/starts; exec sleep 100000'
		meshswarm node update --availability active node1`)
	task := s.run(runningTask)

	out, _ := s.laptop.Run("meshswarm node reboot --run 'echo no mirror; exit 100' server")
	s.wantText(out, "service db will be down while it reboots", "no mirror", "was not rebooted", "exit code 100")
	s.wantText(s.run("meshswarm node inspect --format '{{.Spec.Availability}}' server"), "active")
	s.wantText(s.run("meshswarm ps --format '{{.Node}} {{.CurrentState}}' worker"), "node1 Running")
	if now := s.run(runningTask); now != task {
		t.Errorf("the task that cannot move was %s and is %s", task, now)
	}

	boots := map[*lab.SystemdHost]int{s.server: 0}
	s.background("reboot", "exec meshswarm node reboot --run 'id -u >/var/updated' server")
	s.switchOnUntil("reboot", "exit 0", boots)
	s.wantText(s.run("meshswarm exec db /bin/sh -c 'echo starts: $(wc -l </data/starts)'"), "starts: 2")
	s.wantText(s.run("meshswarm node inspect --format '{{.Spec.Availability}} {{.Spec.Labels}}' server"),
		"active map[]")
	if user := s.server.ReadFile("var/updated"); boots[s.server] != 1 || user != "0\n" {
		t.Errorf("the server has booted %d times, and the command ran as %q", boots[s.server], user)
	}
}

// clusterProject has the manual's cluster of RabbitMQ, a mail server with a volume, and a site.
const clusterProject = `
x-member: &member
  image: rabbitmq:1
  command: [sh, -c, "mkdir -p /etc/rabbitmq; exec sh /rabbitmq rabbitmq-server"]
  environment: {RABBITMQ_ERLANG_COOKIE: sesame}
  configs: [{source: mq, target: /etc/rabbitmq/rabbitmq.conf}, {source: plugins, target: /etc/rabbitmq/enabled_plugins}]
  healthcheck: {test: [CMD, busybox, wget, -qO, /dev/null, "http://127.0.0.1:15672/"], interval: 3s, start_period: 5m}
  stop_grace_period: 1m
services:
  mq1:
    <<: *member
    hostname: mq1
    ports: ["15671:15672"]
    volumes: ["mq1:/var/lib/rabbitmq"]
    deploy: {placement: {constraints: [node.hostname==server1]}}
  mq2:
    <<: *member
    hostname: mq2
    ports: ["15672:15672"]
    volumes: ["mq2:/var/lib/rabbitmq"]
    deploy: {placement: {constraints: [node.hostname==server2]}}
    depends_on: {mq1: {condition: service_healthy}}
  mq3:
    <<: *member
    hostname: mq3
    ports: ["15673:15672"]
    volumes: ["mq3:/var/lib/rabbitmq"]
    deploy: {placement: {constraints: [node.hostname==server3]}}
    depends_on: {mq2: {condition: service_healthy}}
  mail:
    image: mail:1
    command: [sh, /postfix]
    volumes: ["spool:/var/spool/postfix"]
    stop_grace_period: 1s
  web:
    image: shell:1
    command: [httpd, -f, -p, "8080", -h, /etc]
    init: true
    x-web: shop.test:8080,http
volumes: {mq1: , mq2: , mq3: , spool: }
configs:
  plugins: {content: "[rabbitmq_management]."}
  mq:
    content: |
      loopback_users = none
      cluster_formation.peer_discovery_backend = classic_config
      cluster_formation.discovery_retry_limit = 1
      cluster_formation.classic_config.nodes.1 = rabbit@mq1
      cluster_formation.classic_config.nodes.2 = rabbit@mq2
      cluster_formation.classic_config.nodes.3 = rabbit@mq3
`

// clients has shell functions. Like a browser, curl tries the next address if one accepts no connection.
const clients = `
all=192.0.2.101,192.0.2.102,192.0.2.103
visit() { curl -fsS --connect-timeout 8 -o /dev/null --resolve shop.test:80:$all http://shop.test/passwd; }
mq() {
	port=$1 path=$2; shift 2
	curl -fsS -m 15 --connect-timeout 8 -u guest:guest --resolve mq:$port:$all "$@" http://mq:$port/api/$path
}
publish() {
	message='{"properties":{},"routing_key":"jobs","payload":"job","payload_encoding":"string"}'
	for port in 15671 15672 15673; do
		mq $port exchanges/%2f/amq.default/publish -d "$message" 2>&1 | grep -q '"routed":true' && return
	done
	return 1
}
`

// TestRebootAll reboots three managers with one command, which is interrupted while the first is down.
func TestRebootAll(t *testing.T) {
	skiptest.NotInCI(t)
	s, boots := newManagers(t)
	s.write("compose.yaml", clusterProject)
	s.write("clients", clients)
	s.background("deploy", "exec meshswarm deploy --resolve-image never shop")
	s.switchOnUntil("deploy", "exit 0", boots)
	s.run(`. ./clients; mq 15671 queues/%2f/jobs -X PUT -d '{"durable":true,"arguments":{"x-queue-type":"quorum"}}'`)

	const repeat = ". ./clients; until [ -e stop ]; do if %s; then echo served; else echo FAILED; fi; sleep %s; done"
	s.background("visits", fmt.Sprintf(repeat, "visit", "0.2"))
	s.background("messages", fmt.Sprintf(repeat, "publish", "1"))

	s.background("first", "exec meshswarm node reboot --all")
	s.switchOnUntil("first", "waiting for the machine to return", boots)
	s.run("kill -TERM $(cat first.pid)")
	s.switchOnUntil("first", "interrupted: run the same command again", boots)
	s.background("second", "exec meshswarm node reboot --all")
	s.switchOnUntil("second", "exit 0", boots)

	s.run("touch stop")
	for _, name := range []string{"visits", "messages"} {
		out := s.await("cat "+name+".log", "exit ")
		t.Logf("%d %s were served", strings.Count(out, "served"), name)
		if strings.Contains(out, "FAILED") || !strings.Contains(out, "served") {
			t.Errorf("%s have failed:\n%s", name, strings.ReplaceAll(out, "served\n", ""))
		}
	}
	for server, n := range boots {
		if n != 1 {
			t.Errorf("%s has booted %d times", server.Name, n)
		}
	}
	if out := s.run("meshswarm node ls"); strings.Contains(out, "Drain") {
		t.Errorf("a node is drained:\n%s", out)
	}
}

// newManagers returns a swarm of three managers with systemd, and with the images of clusterProject.
func newManagers(t *testing.T) (swarm, map[*lab.SystemdHost]int) {
	hosts := lab.NewHosts(t, 0)
	s, boots := swarm{T: t, laptop: hosts.Laptop}, map[*lab.SystemdHost]int{}
	s.run(`mkdir bin; cp dist/meshswarm-linux-* bin/meshswarm; export PATH=$HOME/bin:$PATH`)
	for i := 1; i <= 3; i++ {
		server := hosts.AddNamedSystemdHost(t, fmt.Sprint("server", i), 100+i)
		server.SwitchOn(t)
		s.run("meshswarm node add --sudo --role manager " + server.URL())
		boots[server] = 0
	}

	needed := map[string]string{"shell": images.Shell, "mail": images.Mail, "rabbitmq": images.RabbitMQ}
	for name, image := range needed {
		path, err := (&images.Builder{Dir: "bin/images"}).File(image)
		if err != nil {
			skiptest.Lacks(t, "%v", err)
		}
		files, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		s.write("image.tar", string(files))
		s.run("meshswarm image import image.tar " + name + ":1")
	}
	return s, boots
}
